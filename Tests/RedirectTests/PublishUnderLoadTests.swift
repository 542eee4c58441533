import HTTP1
import Redirect
import Testing

@Suite("Publishing under load")
struct PublishUnderLoadTests {
  @Test("During 10,000 changes, every Location is exactly that of a published node")
  func locations() async throws {
    let fixture = Fixture()
    let nodes = try (1...4).map { number in
      try node(String(repeating: "n", count: number * 40), port: UInt16(number))
    }
    let valid = Set(nodes.map { "\($0.target.origin)/v1/secret" })
    let cell = fixture.cell
    let clock = fixture.clock
    cell.publish(nodes[0])
    let publications = Counter()
    await withTaskGroup(of: Int.self) { group in
      for _ in 0..<2 {
        group.addTask {
          // Each worker has its own responder.
          let worker = Fixture(cell: cell, clock: clock)
          var responses = 0
          repeat {
            let text = worker.send().text
            let field = text.split(separator: "\r\n").first { $0.hasPrefix("Location: ") }
            let location = field.map { String($0.dropFirst("Location: ".count)) }
            #expect(location.map(valid.contains) == true)
            responses += 1
          } while publications.value < 10_000
          return responses
        }
      }
      for index in 1...10_000 {
        cell.publish(nodes[index % 4])
        publications.add()
      }
      for await responses in group { #expect(responses > 0) }
    }
    #expect(cell.load().node == nodes[0])
  }
}
