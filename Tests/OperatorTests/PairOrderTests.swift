import Configuration
import TestSupport
import Testing

@testable import Operator

/// The order of two pairs in a command does not decide which copy is overwritten.
@Suite struct PairOrderTests: SiteWithSource {
  let host = FakeHost()
  let source: Authority.Pair
  let rsa: Authority.Pair
  let authority: Authority

  init() throws {
    authority = try Authority("root")
    source = try authority.issue("localhost", from: Self.date(-1))
    rsa = try authority.issue("localhost", key: ["rsa:2048"], from: Self.date(-1))
    #expect(setUp(flags(rsa)) == .success)
  }

  private func flags(_ pairs: Authority.Pair...) -> String {
    pairs.map { "-c \($0.certificate) -k \($0.key)" }.joined(separator: " ")
  }

  private func copy(_ number: Int) -> Authority.Pair {
    let slot = host.layout.slots[number]
    return Authority.Pair(certificate: slot.chain, key: slot.key)
  }

  @Test func aRenewedPairMayComeBeforeTheCopyThatStays() throws {
    let renewed = try authority.issue("localhost", existingKey: rsa.key)
    #expect(host.setUp("--update \(flags(renewed, copy(0)))") == .success)
    #expect(try isInstalled(source) && isInstalled(renewed, slot: 1))
    #expect(host.variables["REDIRECTOR_CERT_SOURCE"] == source.certificate)
  }

  @Test func aRenewedPairMayComeAfterTheCopyThatStays() throws {
    let renewed = try authority.issue("localhost")
    #expect(host.setUp("--update \(flags(copy(1), renewed))") == .success)
    #expect(try isInstalled(renewed) && isInstalled(rsa, slot: 1))
  }

  @Test func swappedSourcesChangeNothingAndKeepARenewal() throws {
    let renewed = try authority.issue("localhost")
    #expect(try host.renew(renewed) == .success)
    #expect(host.setUp("\(simplest) \(flags(rsa, source))") == .success && host.steps == 0)
    #expect(try isInstalled(renewed))
  }

  @Test func aCommandWithFewerPairsNeedsAnUpdateOrForce() throws {
    let files = host.files
    #expect(setUp() == .configuration && host.files == files)
    #expect(try run(commands(in: host.output.first)[0]) == .success)
    #expect(host["CERT_PATH"] == copy(0).certificate && setUp() == .success && host.steps == 0)

    #expect(setUp(flags(rsa)) == .success && setUp("--force") == .success)
    #expect(host["CERT_PATH"] == copy(0).certificate)
  }

  @Test func aPairThatIsAddedLeavesTheSecondCopy() throws {
    #expect(host.setUp("--update \(flags(copy(1)))") == .success)
    #expect(host.setUp("--update \(flags(copy(1), source))") == .success)
    #expect(try isInstalled(source) && isInstalled(rsa, slot: 1))
  }
}
