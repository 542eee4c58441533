@testable import TLS

@c(LLVMFuzzerTestOneInput)
func fuzz(_ data: UnsafePointer<UInt8>?, _ count: Int) -> CInt {
  // libFuzzer owns `count` bytes at `data` during this call.
  let bytes = unsafe Array(UnsafeBufferPointer(start: data, count: count))
  guard let file = read(bytes) else { return 0 }
  let warnings = file.skipped(reading: [])
  let hasOnlyParameters = file.items.allSatisfy { $0.label == "EC PARAMETERS" }
  check(!warnings.isEmpty || hasOnlyParameters, "a skipped item causes a warning")
  for warning in warnings {
    check(warning.description.utf8.allSatisfy { $0 >= 0x20 }, "a warning has no control characters")
  }
  _ = try? file.privateKey()
  if let chain = try? file.certificates() {
    check(
      chain.certificates.count == file.items.count { $0.kind == .certificate },
      "no certificate is dropped")
    _ = try? file.revocationLists(of: chain)
  }
  if !bytes.span.isBinaryFormat {
    let indented = read(Array("\n  ".utf8) + bytes)
    check(
      indented?.items.map(\.label) == file.items.map(\.label),
      "leading white space changes nothing")
  }
  return 0
}

private func read(_ bytes: [UInt8]) -> PEMFile? {
  startOpenSSL()
  var scanner = PEMScanner()
  scanner.scan(binary: bytes.span)
  return try? PEMFile(path: "input", scanner)
}
