import COpenSSL
import Glibc

/// One part of a file: a PEM block, a DER object, or data that is neither.
struct PEMItem {
  enum Content {
    case der(DERBytes)
    /// A block with RFC 1421's header for encryption.
    case encrypted
    /// A block that cannot be decoded, and why.
    case damaged(String)
    /// A block with text before its BEGIN line, which may be meant to disable it.
    case misplaced
    /// Data outside any block, and what it seems to be.
    case stray(String)
  }

  /// The PEM label, also for a DER object; empty for stray data.
  let label: String
  let line: Int
  let content: Content
}

/// The bytes of a DER object. They are wiped after use, because the object may be a key.
final class DERBytes {
  private let bytes: SecretBytes

  init(_ bytes: consuming SecretBytes) { self.bytes = bytes }

  /// A copy that is not wiped. Do not use it for a key.
  var copiedBytes: [UInt8] { bytes.withBytes { der in der.indices.map { der[$0] } } }

  var hasTrailingData: Bool {
    bytes.withBytes { der in
      guard let element = der.element(at: 0) else { return false }
      return element.upperBound < der.count
    }
  }

  var isPKCS7: Bool {
    bytes.withBytes { der in
      guard let element = der.element(at: 0) else { return false }
      return der.label(ofDER: element) == "PKCS7"
    }
  }

  /// Calls `body` with a pointer to the bytes, and their count. `body` must not keep the pointer.
  func decode<Result>(_ body: (UnsafePointer<UInt8>?, Int) -> Result) -> Result {
    // The buffer is valid during the call.
    bytes.withBytes { unsafe $0.withUnsafeBufferPointer { unsafe body($0.baseAddress, $0.count) } }
  }
}

/// Splits a file into items, and drops only comments and explanatory text (RFC 7468 §5.2).
///
/// OpenSSL's own reader silently skips a block unless its BEGIN and END markers have lines of their
/// own. This scanner accepts white space anywhere (RFC 7468 §3, "lax"). It also accepts the
/// brackets and quotes in which `vault read -field` and `jq` print lists.
struct PEMScanner {
  /// Scanning stops above this number of items, which no valid file reaches.
  static let itemsMax = 16_384
  /// Outside a block, a run of this many base64 characters is reported as stray data, even across
  /// line breaks. The number is the length of a PEM line (RFC 7468 §2). A run of only hexadecimal
  /// digits is ignored, because explanatory text has fingerprints.
  private static let dataBytesMin = 64

  /// What precedes the scan position on its line. A complete PEM block does not count.
  ///
  /// - `blank`: only white space, or a list's punctuation.
  /// - `hash`: a `#`.
  /// - `comment`: a `#`, and then text.
  /// - `text`: other text.
  private enum Prefix { case blank, hash, comment, text }

  private(set) var items: [PEMItem] = []
  private var line = 1
  private var prefix = Prefix.blank
  /// Suppresses reports of stray data until the next BEGIN or END line, because that data is
  /// commented out or already reported.
  private var isAccountedFor = false

  /// Scans DER objects, and any text after them.
  mutating func scan(binary bytes: Span<UInt8>) {
    if bytes.isJavaKeystore {
      return reportStray(
        "a Java keystore: convert it with `keytool -importkeystore -deststoretype PKCS12`, "
          + "then `openssl pkcs12 -in FILE -nodes`")
    }
    var rest = bytes
    while rest.beginsWithDER, items.count <= Self.itemsMax, let object = rest.element(at: 0) {
      var copy = SecretBytes(capacity: object.upperBound)
      for index in 0..<object.upperBound { copy.append(rest[index]) }
      items.append(
        PEMItem(label: rest.label(ofDER: object), line: 1, content: .der(DERBytes(copy))))
      rest = rest.extracting(droppingFirst: object.upperBound)
    }
    scan(text: rest)
  }

  mutating func scan(text: Span<UInt8>) {
    var index = 0
    var dataBytes = 0
    var isHexadecimal = true
    while index < text.count, items.count <= Self.itemsMax {
      let byte = text[index]
      if byte == UInt8(ascii: "-"), let end = boundary(in: text, at: index) {
        index = end
        dataBytes = 0
        isHexadecimal = true
        continue
      }
      let markLength = text.byteOrderMarkLength(at: index)
      index += max(1, markLength)
      if markLength > 0 { continue }
      switch Unicode.Scalar(byte) {
      case "\n", "\r":
        if byte == UInt8(ascii: "\n") { line = line + 1 }
        prefix = .blank
        if !isHexadecimal, dataBytes < Self.dataBytesMin { continue }
      case " ", "\t"..."\u{C}", "[", "\"", "'", ",": break
      case "#" where prefix != .text: prefix = prefix == .comment ? .comment : .hash
      case "\0"..<" ":
        reportStray(
          "binary data: truncated DER, UTF-16 without a byte order mark, or another format appended "
            + "to PEM")
      case "A"..."Z", "a"..."z", "0"..."9", "+", "/":
        noteText()
        dataBytes += 1
        isHexadecimal = isHexadecimal && isxdigit(Int32(byte)) != 0
        if dataBytes >= Self.dataBytesMin, !isHexadecimal {
          reportStray(
            "base64 without a BEGIN line: if it is a whole file, or from Vault's `format=der`, "
              + "decode it with `base64 -d`")
        }
        continue
      default: noteText()
      }
      dataBytes = 0
      isHexadecimal = true
    }
  }

  private mutating func noteText() {
    prefix = prefix == .blank || prefix == .text ? .text : .comment
  }

  private mutating func reportStray(_ what: String) {
    if isAccountedFor || prefix == .hash || prefix == .comment { return }
    items.append(PEMItem(label: "", line: line, content: .stray(what)))
    isAccountedFor = true
  }

  /// Consumes the BEGIN or END marker at `index`. After a BEGIN marker, it also reads the block.
  ///
  /// - Returns: where to continue; nil if there is no marker.
  private mutating func boundary(in text: Span<UInt8>, at index: Int) -> Int? {
    if text.has("-----END", at: index) {
      reportStray("an END line without a BEGIN line")
      isAccountedFor = false
      noteText()
      return index + "-----END".utf8.count
    }
    guard text.has("-----BEGIN", at: index) else { return nil }
    guard let label = text.label(at: index + "-----BEGIN ".utf8.count) else {
      reportStray("an incomplete BEGIN line")
      return nil
    }
    let start = index + "-----BEGIN \(label)-----".utf8.count
    func item(_ content: PEMItem.Content) -> PEMItem {
      // Microsoft's CA (AD CS) labels its PKCS#7 file, certnew.p7b, as a certificate.
      if label == "CERTIFICATE", case .der(let der) = content, der.isPKCS7 {
        return PEMItem(label: "PKCS7", line: line, content: content)
      }
      return PEMItem(label: label, line: line, content: content)
    }
    let endLine = "-----END \(label)-----"
    if prefix == .blank, let end = text.find("-----", from: start), text.has(endLine, at: end) {
      let body = text.extracting(start..<end)
      let content = Self.content(of: body)
      items.append(item(content))
      isAccountedFor = false
      if case .der(let der) = content, der.hasTrailingData,
        ["CERTIFICATE", "X509 CRL"].contains(label)
      {
        reportStray("data after the first object of the block")
      }
      var next = 0
      while let newline = body.find("\n", from: next) {
        line = line + 1
        next = newline + 1
      }
      isAccountedFor = false
      return end + endLine.utf8.count
    }
    if prefix != .hash {
      items.append(item(prefix == .blank ? .damaged("no END line") : .misplaced))
    }
    isAccountedFor = true
    noteText()
    return start
  }

  private static func content(of body: Span<UInt8>) -> PEMItem.Content {
    if body.find("Proc-Type: 4,ENCRYPTED") != nil { return .encrypted }
    if body.find("\\n") != nil {
      return .damaged("`\\n` in place of line breaks: convert it with `jq -r` or `printf %b`")
    }
    guard let der = SecretBytes.decoding(base64: body) else { return .damaged("invalid base64") }
    return .der(DERBytes(der))
  }
}

extension Span<UInt8> {
  /// The length of UTF-8's byte order mark at `index`, or 0. `cat` can leave one in mid-file.
  func byteOrderMarkLength(at index: Int) -> Int {
    index < count && self[index] == 0xEF && has("\u{FEFF}", at: index) ? 3 : 0
  }

  var isBinaryFormat: Bool { beginsWithDER || isJavaKeystore }

  /// Whether the bytes begin with the magic number of JKS or JCEKS.
  fileprivate var isJavaKeystore: Bool {
    count >= 4
      && [[0xFE, 0xED, 0xFE, 0xED], [0xCE, 0xCE, 0xCE, 0xCE]].contains((0..<4).map { self[$0] })
  }

  /// Whether the bytes begin with a DER SEQUENCE. Its tag, 0x30, is also the character "0". To rule
  /// out text, the length after the tag must have the long form (128 bytes or more), whose first
  /// byte is not ASCII. A shorter SEQUENCE counts if it begins with an INTEGER, as a key does.
  fileprivate var beginsWithDER: Bool {
    count > 2 && self[0] == 0x30 && ((0x80...0x84).contains(self[1]) || self[2] == 0x02)
  }

  /// The content of the ASN.1 element at `index` (X.690 §8.1); nil if it is truncated. An
  /// indefinite length, which PKCS#12 files may have, reaches to the end.
  fileprivate func element(at index: Int) -> Range<Int>? {
    guard index + 2 <= count else { return nil }
    let first = Int(self[index + 1])
    let start = index + 2 + Swift.max(0, first - 0x80)
    guard first <= 0x84, start <= count else { return nil }
    var length =
      switch first {
      case ..<0x80: first  // The short form.
      case 0x80: count - start  // The indefinite form.
      default: 0  // The long form, whose digits follow.
      }
    for digit in index + 2..<start { length = length << 8 | Int(self[digit]) }
    return start + length <= count ? start..<start + length : nil
  }

  private func tags(in content: Range<Int>) -> [UInt8] {
    var tags = [UInt8]()
    var index = content.lowerBound
    while index < content.upperBound, tags.count < 5, let child = element(at: index) {
      tags.append(self[index])
      index = child.upperBound
    }
    return tags
  }

  /// The PEM label for a DER object, by its structure.
  fileprivate func label(ofDER content: Range<Int>) -> String {
    let integer: UInt8 = 2
    let oid: UInt8 = 6
    let sequence: UInt8 = 0x30
    let times: [UInt8] = [23, 24]
    let outer = tags(in: content)
    guard let first = element(at: content.lowerBound) else { return "DER" }
    if outer.first == oid { return "PKCS7" }
    if outer.first == integer {
      return first.count == 1 && self[first.lowerBound] == 3 ? "PKCS12" : "PRIVATE KEY"
    }
    let inner = tags(in: first)
    if inner.first == oid { return outer.last == 4 ? "ENCRYPTED PRIVATE KEY" : "PUBLIC KEY" }
    if inner.contains(where: times.contains) { return "X509 CRL" }
    return inner == [integer, sequence, sequence, 0xA0] ? "CERTIFICATE REQUEST" : "CERTIFICATE"
  }

  /// The label from `start` to the five dashes. Nil unless it is short and printable, because
  /// messages show it.
  fileprivate func label(at start: Int) -> String? {
    var label = ""
    for index in start..<start + 40 where index < count {
      if has("-----", at: index) { return label.isEmpty ? nil : label }
      guard (0x20...0x5A).contains(self[index]) else { return nil }
      label.unicodeScalars.append(Unicode.Scalar(self[index]))
    }
    return nil
  }

  fileprivate func has(_ text: String, at start: Int) -> Bool {
    var index = start
    for byte in text.utf8 {
      guard index < count, self[index] == byte else { return false }
      index += 1
    }
    return true
  }

  /// The first index of `text`, which must not be empty. It uses memchr(3) for speed, because a CRL
  /// can have 64 MiB.
  func find(_ text: String, from start: Int = 0) -> Int? {
    var index = start
    while index < count {
      // memchr reads within the span, and returns null or a pointer into it.
      let found: Int? = unsafe withUnsafeBytes { bytes in
        guard let base = bytes.baseAddress,
          let hit = unsafe memchr(base + index, Int32(text.utf8.first ?? 0), bytes.count - index)
        else { return nil }
        return unsafe UnsafeRawPointer(hit) - base
      }
      guard let found else { return nil }
      if has(text, at: found) { return found }
      index = found + 1
    }
    return nil
  }
}
