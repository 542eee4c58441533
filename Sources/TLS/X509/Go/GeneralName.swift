import Glibc

/// An alternative name or a name constraint (RFC 5280 §4.2.1.6), and what Go's syntax allows in it.
enum GeneralName {
  typealias Bytes = ArraySlice<UInt8>

  case email(Bytes)
  case dns(Bytes)
  case uri(Bytes)
  case address(Bytes)
  /// Go skips the other types, such as a directory name or a UPN.
  case other

  init(_ value: DERValue) {
    self =
      switch value.tag {
      case 0x81: .email(value.content)
      case 0x82: .dns(value.content)
      case 0x86: .uri(value.content)
      case 0x87: .address(value.content)
      default: .other
      }
  }

  var isOther: Bool { if case .other = self { true } else { false } }

  var isValidAsName: Bool {
    switch self {
    case .email(let text), .dns(let text): text.isASCII
    case .uri(let text): GoURI(text) != nil
    case .address(let bytes): bytes.count == 4 || bytes.count == 16
    case .other: true
    }
  }

  var isValidAsConstraint: Bool {
    switch self {
    case .email(let text) where text.contains(Self.at): Self.domain(ofMailbox: text) != nil
    case .uri(let text) where text.isIPAddress: false
    case .email(let text), .dns(let text), .uri(let text):
      text != [Self.dot] && text.trimmingPrefix([Self.dot]).isDomain
    case .address(let bytes): (bytes.count == 8 || bytes.count == 32) && Self.hasPrefixMask(bytes)
    case .other: true
    }
  }

  /// False for an email address, DNS name or URI without a valid domain. Go cannot check such a
  /// name against name constraints. So it rejects the name if a CA has any constraint that Go
  /// reads, even for another type of name.
  var canBeConstrained: Bool {
    switch self {
    case .email, .dns, .uri: domain != nil
    case .address, .other: true
    }
  }

  /// Whether Go finds this name excluded by `constraint`. An excluded domain also excludes its
  /// subdomains, even in URIs and email addresses, and any wildcard that could match it.
  func isExcluded(by constraint: GeneralName) -> Bool {
    switch (self, constraint) {
    case (.dns, .dns(let excluded)), (.uri, .uri(let excluded)), (.email, .email(let excluded)):
      guard let domain, !excluded.contains(Self.at) else { return false }
      let name = domain.text.lowercased()
      let base = excluded.text.lowercased()
      let suffix = base.hasPrefix(".") ? base : ".\(base)"
      if base.isEmpty || name == base || name.hasSuffix(suffix) { return true }
      let parent = name.drop { $0 != "." }
      return name.hasPrefix("*") && !parent.isEmpty && parent == base.drop { $0 != "." }
    default: return false
    }
  }

  private static let at = UInt8(ascii: "@")
  private static let dot = UInt8(ascii: ".")

  private var domain: Bytes? {
    switch self {
    case .dns(let text): text.isDomain ? text : nil
    case .email(let text): Self.domain(ofMailbox: text)
    case .uri(let text): GoURI(text)?.domain
    case .address, .other: nil
    }
  }

  /// The domain of an email address; nil if the address is invalid. A local part with quotes or
  /// escapes is not checked.
  private static func domain(ofMailbox text: Bytes) -> Bytes? {
    let isPlain = !text.contains { "\"\\".utf8.contains($0) }
    guard let index = isPlain ? text.firstIndex(of: at) : text.lastIndex(of: at) else { return nil }
    let local = text[..<index]
    let domain = text[index...].dropFirst()
    let isAtom =
      !local.isEmpty && local.isDomain && local.isAlphanumeric(or: "!#$%&'*+-/=?^_`{|}~.")
    return (isAtom || !isPlain) && domain.isDomain ? domain : nil
  }

  /// The second half of an address constraint is its mask, in which no 1 may follow a 0.
  private static func hasPrefixMask(_ bytes: Bytes) -> Bool {
    let rest = bytes.suffix(bytes.count / 2).drop { $0 == 0xFF }
    guard let edge = rest.first else { return true }
    return edge.nonzeroBitCount + edge.trailingZeroBitCount == 8
      && rest.dropFirst().allSatisfy { $0 == 0 }
  }
}

extension ArraySlice<UInt8> {
  var text: String { String(decoding: self, as: UTF8.self) }
  var isASCII: Bool { allSatisfy { $0 < 0x80 } }

  func isAlphanumeric(or others: String) -> Bool {
    allSatisfy { ($0 < 0x80 && isalnum(Int32($0)) != 0) || others.utf8.contains($0) }
  }

  /// Whether this is empty, or consists of non-empty labels of visible ASCII. A trailing dot is
  /// invalid.
  var isDomain: Bool {
    let labels = split(separator: UInt8(ascii: "."), omittingEmptySubsequences: false)
    return isEmpty || (allSatisfy { (0x21...0x7E).contains($0) } && !labels.contains([]))
  }

  var isIPAddress: Bool {
    var address = in6_addr()
    // Either family writes at most the 16 bytes of `address`.
    return [AF_INET, AF_INET6].contains { unsafe inet_pton($0, text, &address) == 1 }
  }
}
