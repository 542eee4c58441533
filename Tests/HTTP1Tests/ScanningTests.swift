import Testing

@testable import HTTP1

/// Eight bytes are tested at once, so each byte is tried at each offset of a word and of the rest.
@Test(arguments: 0..<19) func `scanning ends at the first byte that does not belong`(offset: Int) {
  let tokenMarks = Array("!#$%&'*+-.^_`|~".utf8)
  for byte in UInt8.min ... .max {
    var bytes = Array("az-AZ.az-AZ.az-AZ.a".utf8)
    bytes[offset] = byte
    let isAlphanumeric = [0x30...0x39, 0x41...0x5A, 0x61...0x7A].contains { $0.contains(Int(byte)) }
    let belongs = [
      isAlphanumeric || tokenMarks.contains(byte),
      byte == 9 || byte >= 0x20 && byte != 0x7F,
      (0x21...0x7E).contains(byte) && !"?#".utf8.contains(byte),
    ]
    let span = bytes.span
    let ends = [
      span.endOfToken(from: 0), span.endOfFieldValue(from: 0), span.endOfTargetPart(from: 0),
    ]
    #expect(ends == belongs.map { $0 ? 19 : offset }, "byte \(byte)")
  }
}
