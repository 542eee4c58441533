import Glibc
import Sys
import TLS
import TestSupport

@testable import Configuration

/// Good and unusable files, made once. A command line names each as `{name}`.
enum Files {
  static let secret = "hvs.SECRET"

  private static let all = Result<[String: String], any Error> {
    let root = try Authority("Root")
    let intermediate = try Authority("Intermediate", issuer: root)
    let good = try intermediate.issue("localhost")
    let second = try root.issue("second")
    let rsa = try intermediate.issue("localhost", key: ["rsa:2048"])
    let weak = try root.issue("weak", key: ["rsa:1024"])
    let expiredCA = try root.issue(
      "Old", extensions: "basicConstraints=CA:TRUE", from: "20200101000000Z",
      until: "20210101000000Z")
    var files = [
      "chain": try Scratch.join(good.certificate, intermediate.pair.certificate), "key": good.key,
      "rsaChain": try Scratch.join(rsa.certificate, intermediate.pair.certificate),
      "rsaKey": rsa.key, "second": second.certificate, "secondKey": second.key,
      "weak": weak.certificate, "weakKey": weak.key, "ca": root.pair.certificate,
      "intermediate": intermediate.pair.certificate,
      "expiredCA": expiredCA.certificate, "directory": Scratch.directory, "device": "/dev/zero",
      "empty": try Scratch.write(" \n\n", "empty"),
      "large": try Scratch.write(String(repeating: "x", count: 2 << 20), "large"),
    ]
    for name in ["missing", "fifo", "encrypted", "hugeCRL", "longNames"] {
      files[name] = Scratch.file(name)
    }
    for (name, path) in [("halfChain", good.certificate), ("halfKey", good.key)] {
      let text = try Scratch.read(path)
      files[name] = try Scratch.write(String(text.prefix(text.count / 2)), name)
    }
    let blocks = ["CERTIFICATE", "PRIVATE KEY"].map {
      "-----BEGIN \($0)-----\n\(secret)\n-----END \($0)-----\n"
    }
    files["garbage"] = try Scratch.write(blocks.joined(), "garbage")
    let subject =
      "/CN=Many" + String(repeating: "/OU=" + String(repeating: "x", count: 64), count: 900)
    let script = """
      mkfifo {fifo}
      truncate -s \((64 << 20) + 1) {hugeCRL}
      openssl ec -in {key} -aes256 -passout pass:\(secret) -out {encrypted}
      openssl req -x509 -config /dev/null -key {key} -subj \(subject) -out {longNames}
      """
    try Subprocess.run("sh", "-ec", fill(script, with: files))
    return files
  }

  static func fill(_ text: String) throws -> String { fill(text, with: try all.get()) }

  private static func fill(_ text: String, with files: [String: String]) -> String {
    // Every second part is a name in braces.
    let parts = text.utf8.split(
      omittingEmptySubsequences: false, whereSeparator: "{}".utf8.contains)
    return parts.map { String(decoding: $0, as: UTF8.self) }.enumerated().map { index, part in
      index % 2 == 0 ? part : files[part] ?? part
    }.joined()
  }
}

/// Why the program would not start, up to the loading of its TLS files.
func startupFailure(_ line: String, _ environment: [String: String] = [:]) throws -> CommandError? {
  let arguments = try words(line).map(Files.fill)
  let environment = try environment.mapValues(Files.fill)
  let command: Command
  do { command = try Command(arguments: arguments, environment: environment) } catch {
    return error
  }
  guard case .serve(let configuration) = command, let tls = configuration.tls else { return nil }
  let tickets = try TicketKeyRing()
  do { _ = try tls.load(tickets: tickets) } catch {
    return configuration.settings.locate(CommandError(tls: error, in: tls))
  }
  return nil
}

/// What `--check-config` prints before its verdict.
func checkConfig(
  _ line: String, _ environment: [String: String] = [:]
) throws -> (exitCode: ExitCode, lines: [String]) {
  let settings = Settings(
    arguments: try words(line).map(Files.fill), environment: try environment.mapValues(Files.fill))
  let check = ConfigurationCheck(settings)
  return (check.exitCode, check.lines.dropLast())
}
