import Configuration
import Sys
import TestSupport
import Testing

@testable import Operator

/// A host on which set-up copies a pair from `source`.
protocol SiteWithSource {
  var host: FakeHost { get }
  var source: Authority.Pair { get }
}

extension SiteWithSource {
  static func date(_ days: Double) -> String { Authority.date(inDays: days) }

  @discardableResult
  func setUp(_ flags: String = "", environment: [String: String] = [:]) -> ExitCode {
    host.setUp(
      "\(simplest) -c \(source.certificate) -k \(source.key) \(flags)", environment: environment)
  }

  /// Adds a line to the environment file.
  func add(_ line: String) { host[file: host.layout.environmentFile]? += line + "\n" }

  func overwrite(_ files: Authority.Pair? = nil, with pair: Authority.Pair) throws {
    try Scratch.write(try Scratch.read(pair.certificate), to: (files ?? source).certificate)
    try Scratch.write(try Scratch.read(pair.key), to: (files ?? source).key)
  }

  func isInstalled(_ pair: Authority.Pair, slot number: Int = 0) throws -> Bool {
    let slot = host.layout.slots[number]
    return try host[file: slot.chain] == Scratch.read(pair.certificate)
      && host[file: slot.key] == Scratch.read(pair.key)
  }

  /// Whether this pair is live after a start.
  func starts(with pair: Authority.Pair) throws -> Bool {
    #expect(host.syncSources() == .success && host.systemctlCalls.isEmpty)
    return try isInstalled(pair)
  }

  /// Whether this pair is live after a tick.
  func ticks(with pair: Authority.Pair) throws -> Bool {
    #expect(host.tick() == .success && host.systemctlCalls.isEmpty)
    return try isInstalled(pair)
  }

  /// The commands that a remedy has between backticks.
  func commands(in line: String?) throws -> [String] {
    let remedy = try #require(line?.split(separator: "Remedy: ").last)
    let parts = remedy.split(separator: "`", omittingEmptySubsequences: false)
    return stride(from: 1, to: parts.count, by: 2).map { String(parts[$0]) }
  }

  /// Runs a printed set-up or install command, whose words need no quotes.
  func run(_ command: String) throws -> ExitCode {
    let words = command.split(separator: " ").map(String.init)
    if words[0] == "vault-redirector-install-certificate" {
      return try host.renew(Authority.Pair(certificate: words[1], key: words[2]))
    }
    let program = try #require(words.firstIndex(of: "vault-redirector-setup"))
    return host.setUp(
      words[(program + 1)...].joined(separator: " "),
      environment: environmentVariables(in: words[..<program].joined(separator: "\n")))
  }

  func check() throws -> SourceCheck {
    SourceCheck(
      service: try #require(try host.unit(SystemdUnit.service)),
      invocation: try host.serviceInvocation(), host: host)
  }

  func diagnosis() throws -> [CheckResult] { try check().results }

  func statuses() throws -> [CheckResult.Status] { try diagnosis().map(\.status) }
}
