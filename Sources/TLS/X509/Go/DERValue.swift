import COpenSSL

/// An ASN.1 value exactly as it is encoded. OpenSSL's own types hide or normalise the tags.
struct DERValue {
  /// The first octet of a value (X.690 §8.1.2).
  enum Tag {
    static let boolean: UInt8 = 0x01
    static let integer: UInt8 = 0x02
    static let bitString: UInt8 = 0x03
    static let octetString: UInt8 = 0x04
    static let null: UInt8 = 0x05
    static let objectIdentifier: UInt8 = 0x06
    static let sequence: UInt8 = 0x30

    /// The context-specific tag `[number]` of a value that contains other values.
    static func constructed(_ number: UInt8) -> UInt8 { 0xA0 | number }
  }

  private static let depthMax = 16

  /// The whole encoding: tag, length and content.
  let bytes: ArraySlice<UInt8>
  let content: ArraySlice<UInt8>
  /// Empty unless the value is constructed.
  private(set) var children: [DERValue] = []

  /// The value at the start of `input`; nil unless all its lengths are definite and minimal, as DER
  /// requires. OpenSSL is more lenient.
  init?(_ input: ArraySlice<UInt8>, depth: Int = 0) {
    guard !input.isEmpty, depth < Self.depthMax else { return nil }
    var length = 0
    var number: Int32 = 0
    var tagClass: Int32 = 0
    ERR_set_mark()
    defer { ERR_pop_to_mark() }
    // OpenSSL reads only within the buffer, and moves the pointer past the header.
    let (flags, headerLength) = unsafe input.withUnsafeBufferPointer { buffer in
      var next = buffer.baseAddress
      let flags = unsafe ASN1_get_object(&next, &length, &number, &tagClass, buffer.count)
      return (flags, Int(bitPattern: next) - Int(bitPattern: buffer.baseAddress))
    }
    // Other bits mean an error, or an indefinite length.
    guard flags == 0 || flags == V_ASN1_CONSTRUCTED,
      headerLength + length == ASN1_object_size(0, Int32(clamping: length), number)
    else { return nil }
    bytes = input.prefix(headerLength + length)
    content = bytes.suffix(length)
    var rest = flags == V_ASN1_CONSTRUCTED ? content : []
    while !rest.isEmpty {
      guard let child = DERValue(rest, depth: depth + 1) else { return nil }
      children.append(child)
      rest = rest.dropFirst(child.bytes.count)
    }
  }

  var tag: UInt8 { bytes[bytes.startIndex] }

  subscript(index: Int) -> DERValue? { children.dropFirst(index).first }

  func child(tagged tag: UInt8) -> DERValue? { children.first { $0.tag == tag } }

  /// OpenSSL's number for an object identifier; `NID_undef` for anything else.
  var nid: Int32 {
    ERR_set_mark()
    defer { ERR_pop_to_mark() }
    // OpenSSL reads only within the buffer. The new object is freed here; both calls accept null.
    return unsafe bytes.withUnsafeBufferPointer { buffer in
      var start = buffer.baseAddress
      let object = unsafe d2i_ASN1_OBJECT(nil, &start, buffer.count)
      defer { unsafe ASN1_OBJECT_free(object) }
      return unsafe OBJ_obj2nid(object)
    }
  }

  /// Whether an object identifier has an arc of 2^31 or more. Each byte has 7 bits of an arc, and its
  /// high bit says that another byte follows (X.690 §8.19.2).
  var hasLargeArc: Bool {
    var arc = 0
    for byte in content {
      arc = arc << 7 | Int(byte & 0x7F)
      if arc > Int32.max { return true }
      if byte < 0x80 { arc = 0 }
    }
    return false
  }

  var isNegative: Bool { content.first.map { $0 >= 0x80 } ?? false }

  /// The value of an integer; nil if it is negative, or does not fit.
  var integer: Int? {
    guard !isNegative, content.count <= MemoryLayout<Int>.size else { return nil }
    return content.reduce(0) { $0 << 8 | Int($1) }
  }

  /// Whether this is a boolean with an encoding that DER forbids: neither 0x00 nor 0xFF.
  var isLaxBoolean: Bool { tag == Tag.boolean && content != [0] && content != [0xFF] }
}
