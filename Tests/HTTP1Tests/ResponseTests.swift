import Testing

@testable import HTTP1

private let date = HTTPDate("Sun, 06 Nov 1994 08:49:37 GMT")

private func written(_ write: (inout OutputSpan<UInt8>) -> Void) -> String {
  String(decoding: [UInt8](capacity: 2048) { write(&$0) }, as: UTF8.self)
}

private func written(_ response: Response, _ context: ResponseContext) -> String {
  let server = Array("vault-redirector/1.2.3".utf8)
  return written { $0.append(response, server: server.span, context: context) }
}

@Test(
  "Every status that the parser or a route returns has a reason phrase",
  arguments: [200, 307, 400, 403, 404, 405, 408, 409, 414, 417, 421, 429, 431]
    + [500, 501, 503, 505, 508])
func reasonPhrases(status: Int) {
  #expect(!reasonPhrase(for: status).description.isEmpty)
}

@Test("A response has all fields and its body; the response to HEAD has no body")
func wholeResponse() {
  let response = Response(
    status: 503, contentType: "text/plain", fields: "Retry-After: 1\r\n", body: Array("ab".utf8))
  let whole = written(response, ResponseContext(keepsAlive: true, date: date))
  #expect(
    whole == """
      HTTP/1.1 503 Service Unavailable\r
      Date: Sun, 06 Nov 1994 08:49:37 GMT\r
      Server: vault-redirector/1.2.3\r
      Cache-Control: no-store\r
      Content-Type: text/plain\r
      Content-Length: 2\r
      Retry-After: 1\r
      \r
      ab
      """)
  let head = written(response, ResponseContext(keepsAlive: true, isHead: true, date: date))
  #expect(head + "ab" == whole)
}

@Test(
  "A response has a Connection field only if it needs one",
  arguments: [
    (true, HTTPVersion.http11, ""), (true, .http10, "Connection: keep-alive\r\n"),
    (false, .http11, "Connection: close\r\n"), (false, .http10, "Connection: close\r\n"),
  ])
func connectionField(_ keepsAlive: Bool, _ version: HTTPVersion, _ expected: String) {
  let context = ResponseContext(keepsAlive: keepsAlive, version: version, date: date)
  #expect(written { $0.appendEndOfHead(context) } == expected + "\r\n")
}

@Test("Numbers are written in decimal", arguments: [0, 7, 10, 4096, Int.max])
func numbers(_ number: Int) {
  #expect(written { $0.append(decimal: number) } == String(number))
}
