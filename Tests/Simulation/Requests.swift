/// The kinds of requests that a client sends, valid and invalid.
enum RequestKind: UInt8, CaseIterable {
  case get, head, post, chunked, bigPost, healthGet, healthHead, close, http10, http10KeepAlive
  case expect, longBody, longChunks, badChunk, healthPost, absolute, longTarget, loopHost
  case method, asterisk, fragment, targetByte, version, version2, bareLineFeed, folded, noHost
  case twoHosts, twoLengths, unknownCoding, unknownExpectation, manyFields, longHead, endless

  /// The first ten kinds are more likely than the others, most of which end the connection.
  init(_ byte: UInt8) {
    let all = Self.allCases
    self = byte < 128 ? all[Int(byte) % 10] : all[Int(byte) % all.count]
  }
}

/// The correct response to a request.
enum Outcome: Equatable {
  /// 307 to a node that has been active since the request was sent, or 503 if for a time there was
  /// none.
  case redirect
  /// 508 if this node is active, else as `redirect`.
  case loop(UInt8)
  case health
  /// 405, and the connection stays open.
  case healthRefused
  /// 200 with the target in its body.
  case echo
  /// An error that closes the connection.
  case refused(Int)
}

/// A request and its correct response.
struct Expectation {
  var target: [UInt8] = []
  var outcome = Outcome.redirect
  var isHead = false
  var keepsAlive = true
  /// Where the request begins in the client's bytes before encryption.
  var start = 0
  /// Where its head ends in the client's bytes before encryption.
  var headEnd = 0
  /// Where its head ends on the wire; nil until it is encrypted.
  var wireEnd: Int?
  /// The index of the latest publication when the end of the head was sent; nil until then.
  var generation: Int?
  /// The server had already decided to end the connection when the end of the head was sent.
  var cameTooLate = false

  /// The whole head was sent before the server decided to end the connection.
  var wasSentInTime: Bool { generation != nil && !cameTooLate }

  var summary: String { "\(outcome) " + String(decoding: target.prefix(80), as: UTF8.self) }
}

/// Writes requests, each with its own target.
struct RequestWriter {
  let settings: Settings
  /// The listener uses `EchoResponder`.
  let isAdmin: Bool

  /// - Parameter serial: part of the target, and unique in this world.
  func write(
    _ kind: RequestKind, serial: String, size: UInt8, into bytes: inout [UInt8]
  ) -> (expectation: Expectation, isLast: Bool) {
    var request = Request(kind, serial: serial, size: size, settings: settings)
    request.expectation.start = bytes.count
    request.expectation.headEnd = bytes.count + request.head.count
    bytes += request.head
    bytes += request.body
    if isAdmin { request.expectation.adaptToAdmin() }
    return (request.expectation, request.isLast)
  }
}

extension Expectation {
  fileprivate mutating func adaptToAdmin() {
    switch outcome {
    case .refused: break
    default: outcome = .echo
    }
  }
}

/// A request while it is being built.
private struct Request {
  var head: [UInt8] = []
  var body: [UInt8] = []
  var expectation = Expectation()
  /// The server responds to no request after this one.
  var isLast = false

  private var line = ""
  private var fields = "Host: vault.example\r\n"

  init(_ kind: RequestKind, serial: String, size: UInt8, settings: Settings) {
    let path = "/v1/\(serial)"
    expectation.target = Array(path.utf8)
    line = "GET \(path) HTTP/1.1"
    switch kind {
    case .get, .head, .close, .http10, .http10KeepAlive, .absolute, .longTarget, .loopHost:
      makeBodiless(kind, path, size, settings)
    case .healthGet, .healthHead, .healthPost: makeHealthCheck(kind)
    case .post, .chunked, .bigPost, .expect, .longBody, .longChunks, .badChunk:
      addBody(kind, path, size, settings)
    default: makeInvalid(kind, path, settings)
    }
    head = Array("\(line)\r\n\(fields)\r\n".utf8)
    if case .bareLineFeed = kind { head = Array("\(line)\n\(fields)\r\n".utf8) }
    if case .endless = kind { head = Array("\(line)\r\n\(fields)".utf8) + head }
    if !expectation.keepsAlive { isLast = true }
  }

  private mutating func makeBodiless(
    _ kind: RequestKind, _ path: String, _ size: UInt8, _ settings: Settings
  ) {
    switch kind {
    case .head:
      line = "HEAD \(path) HTTP/1.1"
      expectation.isHead = true
    case .close:
      fields += "Connection: close\r\n"
      expectation.keepsAlive = false
    case .http10:
      line = "GET \(path) HTTP/1.0"
      expectation.keepsAlive = false
    case .http10KeepAlive:
      line = "GET \(path) HTTP/1.0"
      fields += "Connection: keep-alive\r\n"
    case .absolute:
      line = "GET http://other.example\(path) HTTP/1.1"
    case .longTarget:
      let long = path + "?q=" + String(repeating: "a", count: 200 + Int(size) * 40)
      expectation.target = Array(long.utf8)
      line = "GET \(long) HTTP/1.1"
      if settings.hasShortHeads { refuse(414) }
    case .loopHost:
      let node = size % 4
      fields = "Host: node-\(node).example:8200\r\n"
      expectation.outcome = .loop(node)
    default: break
    }
  }

  private mutating func makeHealthCheck(_ kind: RequestKind) {
    let method =
      switch kind {
      case .healthGet: "GET"
      case .healthHead: "HEAD"
      default: "POST"
      }
    let path = "/vault-redirector-health"
    line = "\(method) \(path) HTTP/1.1"
    expectation.target = Array(path.utf8)
    expectation.isHead = kind == .healthHead
    expectation.outcome = kind == .healthPost ? .healthRefused : .health
  }

  private mutating func addBody(
    _ kind: RequestKind, _ path: String, _ size: UInt8, _ settings: Settings
  ) {
    line = "PUT \(path) HTTP/1.1"
    let bodyBytesMax = Int(settings.discardBytesMax)
    let length: Int
    switch kind {
    case .post: length = Int(size) * 8
    case .expect: length = 10
    case .bigPost: length = min(bodyBytesMax, 2048 * (Int(size) + 1))
    case .longBody, .longChunks: length = bodyBytesMax + 1 + Int(size) * 16
    default: length = Int(size & 31) + 1
    }
    let data = [UInt8](repeating: UInt8(ascii: "x"), count: length)
    switch kind {
    case .post, .bigPost, .longBody, .expect:
      fields += "Content-Length: \(length)\r\n"
      body = data
      expectation.keepsAlive = UInt64(length) <= settings.discardBytesMax
      guard kind == .expect, length > 0 else { return }
      fields += "Expect: 100-continue\r\n"
      expectation.keepsAlive = false
      body = []
    default:
      fields += "Transfer-Encoding: chunked\r\n"
      let sizeLine = String(length, radix: 16) + "\r\n"
      let chunkEnd = kind == .badChunk ? "X" : "\r\n"
      body = Array(sizeLine.utf8) + data + Array("\(chunkEnd)0\r\n\r\n".utf8)
      isLast = kind != .chunked
    }
  }

  private mutating func refuse(_ status: Int) {
    expectation.outcome = .refused(status)
    isLast = true
  }

  private mutating func makeInvalid(_ kind: RequestKind, _ path: String, _ settings: Settings) {
    refuse(400)
    switch kind {
    case .method:
      line = "CONNECT \(path) HTTP/1.1"
      refuse(405)
    case .asterisk: line = "OPTIONS * HTTP/1.1"
    case .fragment: line = "GET \(path)#a HTTP/1.1"
    case .targetByte: line = "GET \(path)\u{7F} HTTP/1.1"
    case .version: line = "GET \(path) HTTQ/1.1"
    case .version2:
      line = "GET \(path) HTTP/2.0"
      refuse(505)
    case .folded: fields += " folded\r\n"
    case .noHost: fields = "Accept: */*\r\n"
    case .twoHosts: fields += "Host: vault.example\r\n"
    case .twoLengths: fields += "Content-Length: 1\r\nTransfer-Encoding: chunked\r\n"
    case .unknownCoding:
      fields += "Transfer-Encoding: gzip\r\n"
      refuse(501)
    case .unknownExpectation:
      fields += "Expect: the-unexpected\r\n"
      refuse(417)
    case .manyFields:
      fields += String(repeating: "A: b\r\n", count: settings.limits.message.fieldsMax)
      refuse(431)
    case .longHead, .endless:
      let limit = settings.limits.message.headBytesMax
      fields += "A: \(String(repeating: "a", count: limit))\r\n"
      refuse(431)
    default: break
    }
  }
}
