import Configuration
import Testing

@testable import Operator

@Suite struct OrderingCycleTests {
  private func unit(_ name: String, after: String) -> SystemdUnit {
    SystemdUnit(properties: ["Id": [name], "LoadState": ["loaded"], "After": [after]])
  }

  /// Searches from the unit `a`. The values are each unit's `After=`.
  private func search(_ graph: [String: String]) throws -> (cycle: String?, queries: [[String]]) {
    var queries: [[String]] = []
    let cycle = try OrderingCycle.shortest(through: unit("a", after: graph["a"] ?? "")) { names in
      queries.append(names)
      return names.compactMap { name in graph[name].map { unit(name, after: $0) } }
    }
    return (cycle?.description, queries)
  }

  @Test func theShortestCycleIsFoundWithOneQueryForEachLevel() throws {
    let result = try search(["a": "c b", "b": "d", "c": "d e", "d": "f", "e": "a", "f": "a"])
    #expect(result.cycle == "a after c after e after a")
    #expect(result.queries == [["b", "c"], ["d", "e"]])
  }

  @Test func aCycleOfOtherUnitsEndsTheSearch() throws {
    let result = try search(["a": "b missing", "b": "c", "c": "b"])
    #expect(result.cycle == nil)
    #expect(result.queries == [["b", "missing"], ["c"]])
  }

  @Test func aQuotedNameIsFollowed() throws {
    let result = try search(["a": #""b\\x2dc.mount""#, #"b\x2dc.mount"#: "a"])
    #expect(result.cycle == #"a after b\x2dc.mount after a"#)
  }

  @Test(arguments: [false, true])
  func setupWarnsUnlessAQueryFails(queryFails: Bool) {
    let host = FakeHost()
    host.systemd.serviceProperties = ["After": ["consul.service"]]
    host.systemd.otherUnits = [
      unit("consul.service", after: "multi-user.target"),
      unit("multi-user.target", after: SystemdUnit.service),
    ]
    host.unitWhoseQueryFails = queryFails ? "multi-user.target" : nil
    #expect(host.setUp(simplest) == .success)
    #expect(host.hasPrinted("WARN  ordering_cycle") == !queryFails)
    #expect(!host.hasPrinted("has failed"))
  }
}
