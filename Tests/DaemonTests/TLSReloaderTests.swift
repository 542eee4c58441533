import Configuration
@testable import Daemon
import Glibc
import Sys
import TLS
import Telemetry
import TestSupport
import Testing

struct TLSReloaderTests {
  private struct NotServing: Error {}

  private let authority: Authority
  private let path: String
  private let reloader: TLSReloader

  init() throws {
    authority = try Authority("Root")
    let pair = try authority.issue("old")
    path = try Scratch.join(pair.certificate, pair.key)
    let arguments = ["-c", path, "--cert-watch", "off", "-S", "127.0.0.1:1"]
    guard case .serve(let configuration) = try Command(arguments: arguments, environment: [:])
    else {
      throw NotServing()
    }
    let style = LogWriter.styleOfStandardError(journalStream: nil)
    let writer = try LogWriter(
      descriptor: STDERR_FILENO, style: style, format: configuration.logFormat)
    let loaded = try TLSReloader(
      configuration, log: .silent, logWriter: writer, metrics: MetricsRegistry())
    reloader = try #require(loaded)
    try reloader.start()
  }

  private var servedName: String? { reloader.contexts?.load().facts.first?.commonName }

  private func reload(with pair: Authority.Pair) throws {
    try Scratch.write(Scratch.read(pair.certificate) + Scratch.read(pair.key), to: path)
    try reloader.reloadAndWait()
  }

  @Test func aReloadPublishesTheNewCertificate() throws {
    try reload(with: authority.issue("new"))
    #expect(servedName == "new")
    #expect(reloader.status.load().successes == 1)
  }

  @Test func aRejectedCertificateIsAFailureUntilAGoodOneFollows() throws {
    try reload(with: authority.issue("nameless", extensions: "basicConstraints=CA:FALSE"))
    #expect(servedName == "old")
    #expect(reloader.status.load().hasFailedReload)
    try reload(with: authority.issue("new"))
    #expect(servedName == "new")
    #expect(!reloader.status.load().hasFailedReload)
  }
}

extension TLSReloader {
  func reloadAndWait() throws {
    let poller = try Poller()
    try poller.add(reloaded.fileDescriptor, .read, token: 0)
    reload()
    while isReloading {
      _ = try poller.wait(milliseconds: 60_000)
      reloaded.clear()
    }
  }
}
