import Sys

/// Session ticket keys that several servers share, in HAProxy's format: one key on each line, 48 or
/// 80 bytes in base64, the newest one last.
struct TicketKeyFile {
  /// The second to last key of the file.
  let encrypting: TicketKey
  /// The last three keys of the file, the newest one first.
  let decrypting: [TicketKey]
  /// When the file was last written, in Unix time.
  let modified: Int64
  let permissionWarning: TLSWarning?

  /// - Throws: `.ticketKeys` if a line is not a key, or if there are fewer than three; otherwise
  ///   why the file cannot be read.
  init(path: String) throws(TLSError) {
    let file = try PEMFile.contents(path: path)
    let keys = try file.withUTF8 { text throws(TLSError) in
      if text.isBlank { throw .empty(path: path) }
      return try Self.keys(in: text, path: path)
    }
    if keys.count < 3 {
      throw .ticketKeys(path: path, reason: "holds \(keys.count) keys, and 3 are needed")
    }
    encrypting = keys[keys.count - 2]
    decrypting = keys.suffix(3).reversed()
    modified = file.modified
    permissionWarning = .worldAccess(to: path, mode: file.mode)
  }

  private static func keys(in text: Span<UInt8>, path: String) throws(TLSError) -> [TicketKey] {
    var keys: [TicketKey] = []
    var start = 0
    var lineNumber = 1
    while start <= text.count {
      start += text.byteOrderMarkLength(at: start)
      var end = start
      while end < text.count, !"\r\n".utf8.contains(text[end]) { end += 1 }
      if let key = try key(in: text.extracting(start..<end), path: path, lineNumber: lineNumber) {
        keys.append(key)
      }
      if end < text.count, text[end] == UInt8(ascii: "\n") { lineNumber += 1 }
      start = end + 1
    }
    return keys
  }

  /// The key on a line; nil for a blank line.
  private static func key(
    in line: Span<UInt8>, path: String, lineNumber: Int
  ) throws(TLSError) -> TicketKey? {
    var text = SecretBytes(capacity: line.count)
    for index in line.indices where line[index] > UInt8(ascii: " ") { text.append(line[index]) }
    if text.count == 0 { return nil }
    let ownLine = "; each key needs a line of its own"
    guard let bytes = text.withBytes({ SecretBytes.decoding(base64: $0) }) else {
      throw .ticketKeys(path: path, reason: "line \(lineNumber): not base64" + ownLine)
    }
    guard let key = bytes.withBytes({ TicketKey($0) }) else {
      let reason = "line \(lineNumber): \(bytes.count) bytes, and a key has 48 or 80"
      // The line may hold several keys. Keys of 48 bytes have no padding, so they are still valid
      // base64 when joined.
      if bytes.count > 80 { throw .ticketKeys(path: path, reason: reason + ownLine) }
      // A line of 40 or more characters may be part of a wrapped key: `openssl rand -base64` wraps
      // after 64 columns, base64(1) after 76, and no tool before 40.
      let hint = "; if the key is wrapped, write it on one line: `openssl rand 80 | base64 -w 108`"
      throw .ticketKeys(path: path, reason: reason + (text.count >= 40 ? hint : ""))
    }
    return key
  }
}
