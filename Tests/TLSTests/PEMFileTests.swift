import TestSupport
import Sys
import Testing

@testable import TLS

/// Files as operators' tools write them.
@Suite struct PEMFileTests {
  private let fixtures: Fixtures
  private let leaf, issuer, key: String
  private var now: Int64 { WallClock.now() }

  init() throws {
    fixtures = try Fixtures.shared.get()
    leaf = try Scratch.read(fixtures.ecdsaLeaf)
    issuer = try Scratch.read(fixtures.intermediate)
    key = try Scratch.read(fixtures.ecdsaKey)
  }

  private func write(_ bytes: some Sequence<UInt8>) throws -> String {
    let path = Scratch.file("variant")
    let bytes = Array(bytes)
    try replaceFile(at: path, with: bytes.span)
    return path
  }

  /// Runs a shell command with the leaf as `$1` and its key as `$2`, and returns its output's file.
  private func output(of command: String) throws -> String {
    let path = Scratch.file("output")
    let script = "umask 077; (\(command)) >\"$0\""
    try Subprocess.run("sh", "-c", script, path, fixtures.ecdsaLeaf, fixtures.ecdsaKey)
    return path
  }

  private func expectClean(_ certificate: String, _ key: String) throws {
    let pair = try TLSCredentials(certificatePath: certificate, keyPath: key)
    let clean = try PEMFile(path: fixtures.ecdsaChain).certificates()
    #expect(pair.chain.certificates.map(\.der) == clean.certificates.map(\.der))
    #expect(pair.warnings(at: now) == [])
  }

  private static let spellings: [String: @Sendable ([String]) -> [UInt8]] = [
    "no final newlines": { Array($0.map { $0.dropLast() }.joined().utf8) },
    "ca_chain": { Array("[\($0.map { $0.dropLast() }.joined(separator: " "))]".utf8) },
    "indented": { Array(("  " + $0.joined().replacing("\n", with: "\n  ")).utf8) },
    "one line": { Array($0.joined().replacing("\n", with: " ").utf8) },
    "CR": { Array($0.joined().replacing("\n", with: "\r").utf8) },
    "BOMs": { Array($0.map { "\u{FEFF}" + $0 }.joined().utf8) },
    "UTF-16": {
      ("\u{FEFF}" + $0.joined().replacing("\n", with: "\r\n")).utf16.flatMap {
        [UInt8($0 & 255), UInt8($0 >> 8)]
      }
    },
    "comments": {
      Array($0.map { "# é\nBag Attributes\n  localKeyID: 01\nsubject=CN = a\n" + $0 }.joined().utf8)
    },
    "certtool": {
      let digest = String(repeating: "0a1b2c3d", count: 8)
      let text =
        "Public Key ID:\n\tsha256:\(digest)\nSeed: \(digest)\(digest)\nSubject: CN="
        + String(repeating: "金", count: 30) + "\n\n"
      return Array($0.map { text + $0 }.joined().utf8)
    },
    "reversed": { Array($0.reversed().joined().utf8) },
  ]

  @Test(arguments: spellings.keys.sorted())
  func `reads a pair like the clean one`(name: String) throws {
    let spell = try #require(Self.spellings[name])
    try expectClean(write(spell([leaf, issuer])), write(spell([key])))
    let both = try write(spell([key, leaf, issuer]))
    try expectClean(both, both)
  }

  @Test(arguments: 1...200 as ClosedRange<UInt64>)
  func `white space changes nothing, and damage is never silent`(seed: UInt64) throws {
    var random = SplitMix(state: seed)
    func space() -> String {
      ["", "", " ", "\t", "\n", "\r\n", "\r", "\n\n  "].randomElement(using: &random) ?? ""
    }
    let lines = [leaf, issuer, key].shuffled(using: &random).joined().split(separator: "\n")
    var bytes = Array(lines.map { space() + $0 + space() }.joined().utf8)
    let path = try write(bytes)
    try expectClean(path, path)
    // The gap is shorter than any PEM block, so no block can disappear without a trace.
    let start = Int.random(in: 0..<bytes.count, using: &random)
    let length = Int.random(in: 1...80, using: &random)
    bytes.removeSubrange(start..<min(bytes.count, start + length))
    let damaged = try write(bytes)
    guard let pair = try? TLSCredentials(certificatePath: damaged, keyPath: damaged) else { return }
    #expect(pair.chain.certificates.count == 2 || !pair.skipped.isEmpty)
  }

  @Test(arguments: ["pkey", "pkcs8 -topk8 -nocrypt"])
  func `reads DER`(keyCommand: String) throws {
    let chain = "for f in $1 \(fixtures.intermediate); do openssl x509 -in $f -outform DER; done"
    try expectClean(output(of: chain), output(of: "openssl \(keyCommand) -in $2 -outform DER"))
  }

  @Test func `reads a client CA and a CRL in DER, or in one file`() throws {
    let authority = fixtures.clientAuthority.pair.certificate
    let list = try fixtures.clientAuthority.revocationList()
    let both = try Scratch.join(authority, list)
    let der = (
      try output(of: "openssl x509 -in \(authority) -outform DER"),
      try output(of: "openssl crl -in \(list) -outform DER")
    )
    for (authority, list) in [der, (both, both)] {
      let context = try fixtures.context(
        clients: .init(mode: .required, authoritiesPath: authority, revocationListsPath: list))
      #expect(context.expiring.count == 4)
      #expect(context.warnings(at: now) == [])
    }
  }

  @Test func `reads a trusted certificate as a second CA`() throws {
    let path = try output(
      of: "cat $1; openssl x509 -trustout -addtrust clientAuth -in \(fixtures.root)")
    #expect(try PEMFile(path: path).certificates().facts.last?.subject == "CN=Root")
  }

  @Test(arguments: [
    ("openssl pkcs12 -export -in $1 -inkey $2 -passout pass:", "PKCS#12", "binary data"),
    ("openssl crl2pkcs7 -nocrl -certfile $1", "PKCS#7", "PKCS#7"),
    ("openssl crl2pkcs7 -nocrl -certfile $1 -outform DER", "PKCS#7", "binary data"),
    ("openssl req -new -key $2 -subj /CN=a", "(CSR)", "(CSR)"),
    ("openssl req -new -key $2 -subj /CN=a -outform DER", "(CSR)", "binary data"),
    ("base64 $1", "base64 -d", "base64 -d"),
    ("base64 -w 40 $1", "base64 -d", "base64 -d"),
    ("openssl x509 -in $1 -outform DER | base64 -w 0", "base64 -d", "base64 -d"),
    ("openssl pkey -in $2 -outform DER | base64 -w 60", "base64 -d", "base64 -d"),
    (#"printf '\376\355\376\355\0\0\0\2'"#, "keytool -importkeystore", "binary data"),
    ("sed 1d $1", "without a BEGIN line", "without a BEGIN line"),
    ("cat $2", "but a private key", "skipped a private key"),
    ("printf '{\"certificate\": \"'; cat $1", "jq -r", "jq -r"),
    ("sed 's/$/\\\\n/' $1 | tr -d '\\n'", "line breaks", "line breaks"),
  ])
  func `says what another format is, alone or appended`(
    command: String, alone: String, appended: String
  ) throws {
    func message(_ command: String) throws -> String {
      let path = try output(of: command)
      do {
        let clients = ClientVerification(mode: .required, authoritiesPath: path)
        return "\(try fixtures.context(clients: clients).warnings(at: now).map(\.description))"
      } catch {
        return "\(error)"
      }
    }
    #expect(try message(command).contains(alone))
    #expect(try message("cat \(fixtures.root); \(command)").contains(appended))
  }

  @Test(arguments: [("#", 0), ("# ", 0), ("// ", 1), ("x", 1)])
  func `does not trust a disabled CA`(prefix: String, warnings: Int) throws {
    let file = try PEMFile(path: write((prefix + issuer + leaf).utf8))
    #expect(try file.certificates(skipsMisplaced: true).facts.map(\.commonName) == ["localhost"])
    #expect(file.skipped(reading: [.certificate]).count == warnings)
  }

  @Test func `names the line of a second key`() throws {
    let path = try write((key + key).utf8)
    let line = key.count { $0 == "\n" } + 1
    #expect(
      try TLSCredentials(certificatePath: fixtures.ecdsaChain, keyPath: path).skipped
        == [.skipped(path: path, line: line, what: "a private key")])
  }

  @Test func `names a second certificate within one block`() throws {
    let twice = "for i in 1 2; do openssl x509 -in $1 -outform DER; done | base64"
    let file = try PEMFile(path: output(of: "head -n 1 $1; \(twice); tail -n 1 $1"))
    #expect(try file.certificates().certificates.count == 1)
    #expect(file.skipped(reading: [.certificate]).count == 1)
  }

  @Test func `limits the number of blocks`() throws {
    let path = try write(String(repeating: "-----BEGIN A-----\n", count: 20_000).utf8)
    let error = try #require(throws: TLSError.self) { try PEMFile(path: path) }
    guard case .unusable(path, let reason) = error else { throw error }
    #expect(reason.contains("16384"))
  }

  @Test func `warns of explicit curve parameters`() throws {
    let pair = try fixtures.intermediateAuthority.issue(
      "explicit", key: Authority.p256 + ["-pkeyopt", "ec_param_enc:explicit"])
    let warnings = try TLSCredentials(certificatePath: pair.certificate, keyPath: pair.key)
      .warnings(at: now)
    #expect(
      warnings.contains(
        .rejectedByGo(path: pair.certificate, subject: "CN=explicit,O=Example", rule: .curve)))
  }

  @Test func `reads ticket keys in UTF-16, and names wrapped ones`() throws {
    let line = String(repeating: "A", count: 64) + "\r\n"
    let path = try write(
      ("\u{FEFF}" + line + line + line).utf16.flatMap { [UInt8($0 >> 8), UInt8($0 & 255)] })
    #expect(try TicketKeyFile(path: path).decrypting.count == 3)
    for command in ["openssl rand -base64 80", "openssl rand 80 | base64"] {
      let wrapped = try output(of: "for i in 1 2 3; do \(command); done")
      let error = #expect(throws: TLSError.self) { try TicketKeyFile(path: wrapped) }
      #expect(error?.description.contains("one line") == true)
    }
  }

  @Test(arguments: ["\n", "\r\n", "\r"])
  func `ends a ticket key at CR too, and numbers lines by LF`(end: String) throws {
    let key = "\u{FEFF}" + String(repeating: "A", count: 64) + end
    #expect(try TicketKeyFile(path: write(Array((key + key + key).utf8))).decrypting.count == 3)
    // Without its check, a dash would end a longer key after 48 bytes.
    let path = try write(Array((key + key.dropLast() + "-AAA" + end).utf8))
    let error = #expect(throws: TLSError.self) { try TicketKeyFile(path: path) }
    #expect(error?.description.contains("line \(end == "\r" ? 1 : 2): not base64") == true)
  }

  @Test(arguments: [String(repeating: "A", count: 64), String(repeating: "A", count: 107) + "="])
  func `says that appended ticket keys need their own lines`(key: String) throws {
    let path = try write(Array((key + key + key).utf8))
    let error = #expect(throws: TLSError.self) { try TicketKeyFile(path: path) }
    #expect(error?.description.hasSuffix("each key needs a line of its own") == true)
  }

  @Test func `names what a directory of CAs lacks`() throws {
    let directory = Scratch.file("authorities")
    try Subprocess.run("mkdir", directory)
    let tree = OutboundCredentials(authorities: .tree(directory))
    #expect(tree.checkAuthorities(at: now).warnings == [.noAuthorities(path: directory)])
    try Scratch.write(issuer, to: directory + "/ca")
    try Scratch.write("text", to: directory + "/README")
    try Subprocess.run("ln", "-s", ".", directory + "/loop")
    let warnings = tree.checkAuthorities(at: now).warnings
    guard warnings.count == 1, case .skippedFile(let reason) = warnings[0] else {
      Issue.record("expected one skipped file, got \(warnings)")
      return
    }
    #expect(reason.hasPrefix("\(directory)/README: "))
  }
}

/// SplitMix64, so that a seed reproduces a failure.
private struct SplitMix: RandomNumberGenerator {
  var state: UInt64

  mutating func next() -> UInt64 {
    state &+= 0x9E37_79B9_7F4A_7C15
    var value = (state ^ state >> 30) &* 0xBF58_476D_1CE4_E5B9
    value = (value ^ value >> 27) &* 0x94D0_49BB_1331_11EB
    return value ^ value >> 31
  }
}
