import Configuration
import Glibc
import Sys
import TLS
import Telemetry
import TestSupport
import Testing

@testable import Daemon

/// A file for Consul or the nodes that becomes unusable.
struct OutboundFileTests {
  private static let variables = [
    "CONSUL_CACERT", "CONSUL_CLIENT_CERT", "CONSUL_CLIENT_KEY", "CONSUL_HTTP_TOKEN_FILE",
    "VAULT_CACERT", "VAULT_CLIENT_CERT", "VAULT_CLIENT_KEY",
  ]

  /// By variable.
  private var paths: [String: String] = [:]

  init() throws {
    let authority = try Authority("Root")
    let pair = try authority.issue("client")
    for name in Self.variables {
      let text =
        switch name.suffix(6) {
        case "CACERT": try Scratch.read(authority.pair.certificate)
        case "T_CERT": try Scratch.read(pair.certificate)
        case "NT_KEY": try Scratch.read(pair.key)
        default: "token"
        }
      paths[name] = try Scratch.write(text, name)
    }
  }

  private func configuration(_ line: String, _ variables: [String: String]) throws
    -> DaemonConfiguration
  {
    let arguments = line.split(separator: " ").map(String.init)
    return try DaemonConfiguration(Settings(arguments: arguments, environment: variables))
  }

  private func reloader(_ line: String, _ variables: [String: String], log: Log = .silent) throws
    -> TLSReloader
  {
    let style = LogWriter.styleOfStandardError(journalStream: nil)
    let writer = try LogWriter(descriptor: STDERR_FILENO, style: style, format: .logfmt)
    let loaded = try TLSReloader(
      configuration(line, variables), log: log, logWriter: writer, metrics: MetricsRegistry())
    let reloader = try #require(loaded)
    try reloader.start()
    return reloader
  }

  private func failures(of reloader: TLSReloader) -> [Double]? {
    let families = reloader.status.load().families
    return families.first { $0.name.hasSuffix("consecutive_failures") }?.samples.map(\.value)
  }

  @Test(arguments: [
    "https://127.0.0.1:8501 -S --verify-target", "127.0.0.1:8500 -S", "--vault-seed https://a:8200",
  ])
  func aFileIsReportedIfAndOnlyIfAStartFailsWithoutIt(line: String) throws {
    let reloader = try reloader(line, paths)
    for path in paths.values {
      let text = try Scratch.read(path)
      #expect(unsafe unlink(path) == 0)
      let starts = (try? configuration(line, paths)) != nil
      try reloader.reloadAndWait()
      let problems = reloader.status.load().fileProblems
      #expect(problems.map { $0.contains(path) } == (starts ? [] : [true]), "\(path)")
      #expect(starts || failures(of: reloader) == [1])
      try Scratch.write(text, to: path)
    }
    try reloader.reloadAndWait()
    #expect(reloader.status.load().fileProblems == [] && failures(of: reloader) == [0])
  }

  @Test func eachFileIsNamed() throws {
    let reloader = try reloader("https://127.0.0.1:8501 -S --verify-target", paths)
    for path in paths.values { try Scratch.write("", to: path) }
    try reloader.reloadAndWait()
    #expect(failures(of: reloader) == [Double(paths.count)])
  }

  @Test(arguments: [
    ("https://127.0.0.1:8501 -S", "CONSUL", true), ("127.0.0.1:8500 -S", "CONSUL", false),
    ("--vault-addr https://a:8200", "VAULT", true),
  ])
  func aKeyOfAnotherCertificateIsReportedIfAnAddressUsesTLS(
    line: String, program: String, isReported: Bool
  ) throws {
    let reloader = try reloader(line, paths)
    let key = try #require(paths["\(program)_CLIENT_KEY"])
    try Scratch.write(Scratch.read(Authority("Other").pair.key), to: key)
    try reloader.reloadAndWait()
    let problems = reloader.status.load().fileProblems
    let expected = "A file is unusable: \(program)_CLIENT_KEY: \(key): is not the key of"
    #expect(problems.map { $0.hasPrefix(expected) } == (isReported ? [true] : []))
    #expect(failures(of: reloader) == (isReported ? [1] : nil))
    #expect(try configuration(line, paths).warnings.contains { $0.contains("is not the key of") })
  }

  @Test(arguments: variables)
  func theStatusSaysThatEarlierContentIsInUse(variable: String) throws {
    let reloader = try reloader("https://127.0.0.1:8501 -S --verify-target", paths)
    try Scratch.write("", to: #require(paths[variable]))
    try reloader.reloadAndWait()
    let problems = reloader.status.load().fileProblems
    #expect(problems.map { $0.hasSuffix(". The earlier content is still in use") } == [true])
  }

  @Test func aPairThatNeverWorkedHasNoEarlierContentAndNoDates() throws {
    let key = try #require(paths["VAULT_CLIENT_KEY"])
    try Scratch.write(Scratch.read(Authority("Other").pair.key), to: key)
    let reloader = try reloader("--vault-addr https://a:8200", paths)
    try reloader.reloadAndWait()
    let status = reloader.status.load()
    #expect(status.fileProblems.map { $0.contains("still in use") } == [false])
    #expect(presentedNames(in: status) == [])
  }

  private func presentedNames(in status: TLSStatus) -> [String?] {
    status.expiring.compactMap(\.certificate).filter { $0.0 == .outbound }.map(\.1.commonName)
  }

  @Test func theDatesAreThoseOfThePresentedCertificate() throws {
    let reloader = try reloader("--vault-addr https://a:8200", paths)
    let renewed = try Authority("Root").issue("renewed")
    for (variable, file, name) in [
      ("VAULT_CLIENT_CERT", renewed.certificate, "client"),
      ("VAULT_CLIENT_KEY", renewed.key, "renewed"),
    ] {
      try Scratch.write(Scratch.read(file), to: #require(paths[variable]))
      try reloader.reloadAndWait()
      #expect(presentedNames(in: reloader.status.load()) == [name])
    }
  }

  @Test func theLogSaysWhatAKeyOfAnotherCertificateMeansForTheNextProcess() throws {
    let capture = LogCapture()
    let reloader = try reloader("--vault-addr https://a:8200", paths, log: capture.log)
    try Scratch.write(
      Scratch.read(Authority("Other").pair.key), to: #require(paths["VAULT_CLIENT_KEY"]))
    try reloader.reloadAndWait()
    #expect(
      capture.lines.contains { $0.contains("the next process could not connect to that service") })
  }

  @Test func aTokenAloneIsWatched() throws {
    let token = try #require(paths["CONSUL_HTTP_TOKEN_FILE"])
    let reloader = try reloader("127.0.0.1:8500", ["CONSUL_HTTP_TOKEN_FILE": token])
    #expect(unsafe unlink(token) == 0)
    try reloader.reloadAndWait()
    #expect(failures(of: reloader) == [1])
  }
}
