import HTTP1

/// The fields of a request as text. Text is slow to work with, so only the start of each is kept.
struct RequestFields {
  /// More than any path, name of a host or `Accept` that matters here.
  private static let textBytesMax = 512

  private var lines: [String] = []

  init(_ head: RequestHead, _ bytes: Span<UInt8>) {
    var start = head.target.range.upperBound
    for end in start..<head.headBytes where bytes[end] == UInt8(ascii: "\n") {
      lines.append(Self.text(bytes, start..<end))
      start = end + 1
    }
  }

  /// The first visible ASCII characters in `range`, without white space; `?` for other bytes.
  static func text(_ bytes: Span<UInt8>, _ range: Range<Int>) -> String {
    var text: [UInt8] = []
    for index in range where bytes[index] > 0x20 && text.count < textBytesMax {
      text.append(bytes[index] < 0x80 ? bytes[index] : UInt8(ascii: "?"))
    }
    return String(decoding: text, as: UTF8.self)
  }

  /// The values of all fields with this name, which is in lower case.
  func values(of name: String) -> [Substring] {
    lines.filter { $0.prefix(name.count + 1).lowercased() == name + ":" }
      .map { $0.dropFirst(name.count + 1) }
  }
}
