/// An HTTP/1.1 request or response.
struct Message: Sendable {
  var startLine: String
  /// The header fields, by their names in lower case.
  var fields: [String: String] = [:]
  var body = ""

  static func request(_ method: String, _ target: String, body: String = "") -> Message {
    Message(startLine: "\(method) \(target) HTTP/1.1", fields: ["host": "localhost"], body: body)
  }

  static func response(_ status: Int, fields: [String: String] = [:], body: String) -> Message {
    Message(startLine: "HTTP/1.1 \(status) Status", fields: fields, body: body)
  }

  /// The path and query of a request.
  var target: String { secondWord }

  var status: Int? { Int(secondWord) }

  var bytes: [UInt8] {
    var lines = [startLine, "content-length: \(body.utf8.count)"]
    lines += fields.map { "\($0.key): \($0.value)" }
    lines += ["", body]
    return Array(lines.joined(separator: "\r\n").utf8)
  }

  private var secondWord: String {
    String(startLine.split(separator: " ").dropFirst().first ?? "")
  }
}
