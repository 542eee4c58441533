import HTTP1
import Telemetry
import Testing

@testable import Frontend

struct FrontendMetricsTests {
  @Test(arguments: [(307, "307"), (503, "503"), (299, "other")])
  func aResponseIsCountedUnderItsCodeAndMethod(status: Int, code: String) throws {
    let counts = FrontendCounts()
    counts.countResponse(status: status, method: .list)
    let writer = try LogWriter(descriptor: 2, style: .plain)
    let families = [counts, FrontendCounts()].families(listeners: [.public], log: writer)
    let requests = try #require(families.first { $0.name == "http_requests_total" })
    let sample = try #require(requests.samples.first { $0.value == 1 })
    #expect(sample.labels.map(\.value) == [code, "LIST"])
    #expect(requests.samples.reduce(0) { $0 + $1.value } == 1)
  }

  @Test(arguments: [
    "GET", "HEAD", "POST", "PUT", "PATCH", "DELETE", "OPTIONS", "LIST", "SCAN", "other",
  ])
  func aMethodIsItsOwnLabel(method: String) {
    let bytes = Array("\(method) / HTTP/1.0\r\n\r\n".utf8)
    var parser = RequestParser()
    var label: MethodLabel?
    if case .complete(let head) = parser.parse(bytes.span) { label = MethodLabel(head, bytes.span) }
    #expect(label?.token == method)
  }

  @Test func onlyConfiguredListenersAreReported() throws {
    let writer = try LogWriter(descriptor: 2, style: .plain)
    let families = [FrontendCounts()].families(listeners: [.public], log: writer)
    let accepted = try #require(families.first { $0.name == "connections_accepted_total" })
    #expect(accepted.samples.map { $0.labels[0].value } == ["public"])
  }
}
