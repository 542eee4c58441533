import Sys
import TestSupport
import Testing

@testable import TLS

/// Which content of its files a new connection to Consul or a node gets.
@Suite struct OutboundCredentialsTests {
  private let directory = Scratch.file("authorities")
  private let first: Authority
  private let second: Authority
  private var firstFile: String { directory + "/first.pem" }
  private var secondFile: String { directory + "/second.pem" }

  init() throws {
    first = try Authority("first")
    second = try Authority("second")
    try Subprocess.run("mkdir", directory)
    try Scratch.write(Scratch.read(first.pair.certificate), to: firstFile)
    try Scratch.write(Scratch.read(second.pair.certificate), to: secondFile)
  }

  /// The names of the CAs, after what a new connection does.
  private func trusted(by credentials: OutboundCredentials) -> Set<String?> {
    _ = credentials.checkChangedAuthorities()
    return Set(credentials.trustedAuthorities.map(\.commonName))
  }

  @Test(arguments: ["rm first.pem", ": >first.pem", "sed -i 's/^/#/' first.pem"])
  func aCAIsWithdrawnFromARehashedDirectory(command: String) throws {
    try Subprocess.run("openssl", "rehash", directory)
    let credentials = OutboundCredentials(authorities: .tree(directory))
    #expect(trusted(by: credentials) == ["first", "second"])
    try Subprocess.run("sh", "-c", "cd \"$0\" && \(command)", directory)
    #expect(trusted(by: credentials) == ["second"])
    #expect(credentials.checkAuthorities(at: WallClock.now()).lesserErrors == [])
  }

  @Test func aDirectoryWithoutACAKeepsItsLastGoodContent() throws {
    let credentials = OutboundCredentials(authorities: .tree(directory))
    #expect(trusted(by: credentials) == ["first", "second"])
    try Subprocess.run("rm", firstFile, secondFile)
    #expect(trusted(by: credentials) == ["first", "second"])
    #expect(credentials.checkAuthorities(at: WallClock.now()).lesserErrors.count == 1)
  }

  @Test func connectionsParseADamagedFileOnceAndTheCheckEachTime() throws {
    let credentials = OutboundCredentials(authorities: .file(firstFile))
    #expect(trusted(by: credentials) == ["first"])
    try Scratch.write(String(Scratch.read(secondFile).dropLast(40)), to: firstFile)
    #expect(credentials.checkChangedAuthorities()?.errors.count == 1)
    #expect(credentials.checkChangedAuthorities() == nil)
    #expect(credentials.checkAuthorities(at: WallClock.now()).errors.count == 1)
    #expect(trusted(by: credentials) == ["first"])
    try Scratch.write(Scratch.read(secondFile), to: firstFile)
    #expect(trusted(by: credentials) == ["second"])
  }

  @Test func aRenewedCertificateIsPresentedOnlyWithItsKey() throws {
    let old = try first.issue("old")
    let new = try first.issue("new")
    let credentials = OutboundCredentials(client: .init(certificate: old.certificate, key: old.key))
    func presented() -> [String?] {
      _ = credentials.checkClient(at: WallClock.now())
      return credentials.presentedChain.map(\.commonName)
    }
    #expect(presented() == ["old"])
    try Scratch.write(Scratch.read(new.certificate), to: old.certificate)
    #expect(presented() == ["old"])
    try Scratch.write(Scratch.read(new.key), to: old.key)
    #expect(presented() == ["new"])
  }
}
