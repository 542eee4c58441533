import FoundationEssentials
import Glibc
import Sys
import TestSupport
import Testing

/// The executable of this build, running as a subprocess and observed as an operator would.
final class Redirector {
  private struct LogLine: Decodable {
    let event: String
    let listener: String?
    let address: String?
  }

  let process: Subprocess

  init(options: [String]) throws {
    // SwiftPM puts the executable beside the test runner, whatever the scratch path.
    let runner = try FileManager.default.destinationOfSymbolicLink(atPath: "/proc/self/exe")
    let directory = URL(filePath: runner).deletingLastPathComponent().path
    var command = ["\(directory)/vault-redirector", "-v", "--log-format", "json"]
    command += ["--bind", "127.0.0.1", "--port", "0", "--admin", "127.0.0.1:0"]
    command += ["--passthrough-listen", "127.0.0.1:0", "--passthrough-proxy-protocol", "off"]
    process = try Subprocess(command + options)
  }

  func connect(to listener: String, _ transport: Connection.Transport) throws -> Connection {
    var address: String?
    try waitWhileRunning(for: "the \(listener) listener") {
      address = try logLines("listening").first { $0.listener == listener }?.address
      return address != nil
    }
    let digits = try #require(address?.split(separator: ":").last)
    let port = try #require(UInt16(digits))
    return try Connection(to: SocketAddress(ipv4: 0x7F00_0001, port: port), transport)
  }

  func waitForEvent(_ event: String) throws {
    try waitWhileRunning(for: event) { try !logLines(event).isEmpty }
  }

  /// - Parameter sample: a line of `/metrics` without the common prefix.
  func waitForMetric(_ sample: String) throws {
    try waitForAdminPage("/metrics") { $0.contains("\nvault_redirector_\(sample)\n") }
  }

  /// With nil, waits until no node is active.
  func waitForActiveNode(_ address: SocketAddress?) throws {
    struct Status: Decodable {
      let activeAddress: String?
    }
    let decoder = JSONDecoder()
    decoder.keyDecodingStrategy = .convertFromSnakeCase
    try waitForAdminPage("/status") {
      try decoder.decode(Status.self, from: Data($0.utf8)).activeAddress == address?.description
    }
  }

  func waitForExit() throws {
    try waitUntil("the exit") { try process.hasExited() }
  }

  func requireCleanExit() throws {
    try waitForExit()
    let (status, _) = try process.wait()
    try #require(status == 0)
  }

  func kill() {
    process.send(signal: SIGKILL)
    _ = try? process.wait()
  }

  private func waitForAdminPage(_ path: String, _ condition: (String) throws -> Bool) throws {
    try waitWhileRunning(for: "a change of \(path)") {
      try condition(connect(to: "admin", .plain).get(path).body)
    }
  }

  private func waitWhileRunning(for description: String, _ condition: () throws -> Bool) throws {
    try waitUntil(description) {
      let hadExited = try process.hasExited()
      if try condition() { return true }
      try #require(!hadExited, "exited before \(description)")
      return false
    }
  }

  private func logLines(_ event: String) throws -> [LogLine] {
    try process.output().split(separator: "\n")
      .compactMap { try? JSONDecoder().decode(LogLine.self, from: Data($0.utf8)) }
      .filter { $0.event == event }
  }
}
