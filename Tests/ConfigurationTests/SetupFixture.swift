import Redirect
import Sys
import TLS
import TestSupport

@testable import Configuration

/// A host with the package freshly installed, on which set-up can run again and again. Its files are
/// in memory; only those that a command line names are real.
final class FakeHost {
  static let environmentFile = "/etc/default/vault-redirector"
  static let up = ClusterFinding(
    target: "https://vault-a:8200", clusters: ["blue"], states: [.active, .standby])
  static let down = ClusterFinding(reason: "all nodes are sealed", states: [.sealed])

  var files: [String: String] = [:]
  var units = [SystemdUnit(name: SystemdUnit.service), SystemdUnit(name: SystemdUnit.socket)]
  var listeners: [UInt16: Set<UInt32>] = [:]
  /// Real files that the service may read where they are.
  var readable: Set<String> = []
  var hasCurl = true

  /// The environment file's variables, as written.
  var variables: [String: String] {
    let lines = EnvironmentFile.assignments(in: files[Self.environmentFile] ?? "")
    return Dictionary(
      uniqueKeysWithValues: lines.map { line in
        let name = line.prefix { $0 != "=" }
        return (String(name), String(line.dropFirst(name.count + 1)))
      })
  }

  /// The variable of a flag, such as `DRAIN_DELAY`.
  subscript(name: String) -> String? { variables["VAULT_REDIRECTOR_" + name] }

  /// The lines of a file that are no comments.
  func settings(in path: String) -> [String] { EnvironmentFile.assignments(in: files[path] ?? "") }

  func plan(
    _ line: String, _ finding: ClusterFinding = up, environment: [String: String] = [:]
  ) throws(StartupError) -> SetupPlan {
    let host = SetupHost(
      environmentFile: Self.environmentFile, units: units, listeners: listeners,
      text: { self.read($0) },
      checksum: { path in self.read(path).map { Array($0.utf8) }.map { sha256Text($0.span) } },
      isReadableByService: { self.files[$0] != nil || self.readable.contains($0) },
      isInUse: { self.listeners[$0.port] != nil }, hasProgram: { _ in self.hasCurl })
    let request = try SetupRequest(
      SetupArguments(words(line)), environment: environment, host: host)
    return try SetupPlan(request, finding)
  }

  /// Plans, and does the steps.
  @discardableResult
  func run(
    _ line: String, _ finding: ClusterFinding = up, environment: [String: String] = [:]
  ) throws(StartupError) -> SetupPlan {
    let plan = try plan(line, finding, environment: environment)
    plan.steps.forEach(perform)
    return plan
  }

  /// Nil if set-up would go ahead.
  func refusal(_ line: String, _ finding: ClusterFinding = up) -> StartupError? {
    do {
      _ = try plan(line, finding)
      return nil
    } catch {
      return error
    }
  }

  private func read(_ path: String) -> String? {
    path.hasPrefix(Scratch.directory) ? try? Scratch.read(path) : files[path]
  }

  private func perform(_ step: SetupStep) {
    switch step {
    case .installCertificate(let chain, let key):
      files[FilePlacement.chainPath] = read(chain)
      files[FilePlacement.keyPath] = read(key)
    case .write(let file):
      switch file.content {
      case .text(let text, _): files[file.path] = text
      case .copy(let source): files[file.path] = read(source)
      }
    case .backUp(let path): files[path + "~"] = files[path]
    case .remove(let path): files[path] = nil
    case .markVerified: break
    case .systemctl(let words):
      for name in words.dropFirst() { systemctl(words[0], name) }
    }
  }

  private func systemctl(_ verb: String, _ name: String) {
    var unit = units.first { $0.name == name } ?? SystemdUnit(name: name)
    switch verb {
    case "enable", "disable": unit.isEnabled = verb == "enable"
    default: unit.isActive = verb != "stop"
    }
    units = units.filter { $0.name != name } + [unit]
  }
}

extension SetupPlan {
  /// The arguments of each `systemctl`.
  var systemctlCalls: [String] {
    steps.compactMap { step in
      guard case .systemctl(let words) = step else { return nil }
      return words.joined(separator: " ")
    }
  }
}
