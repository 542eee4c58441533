import Discovery
import Sys
package import TLS

/// Why the daemon does not start, or another command fails: one line for the operator, and an
/// exit code.
package struct CommandError: Error, Equatable, CustomStringConvertible {
  /// The kinds of error that can be described without quoting a value, which may be a secret.
  /// `JoinedArgument` uses them.
  enum Cause: Equatable {
    case unreadableFile(errno: Int32)
    case rejectedByOpenSSL
    case unknownOption(String)
  }

  package let exitCode: ExitCode
  /// Never contains a token, a password or a key.
  package var message: String
  /// The options that the error is about, by their long names.
  let flags: [String]
  /// The list item that the error is about, by which `Settings.locate` finds where it was set. It
  /// may be a secret, so do not print it.
  let value: String?
  var origin: Origin?
  /// The kind of the error; nil if no `Cause` fits, as for most errors.
  var cause: Cause?
  /// Whether settings conflict, so that the operator may have to remove one.
  package private(set) var isConflict = false
  /// The short help, for someone who has evidently not configured anything yet.
  package internal(set) var usage: String?

  package init(exitCode: ExitCode, message: String, flags: [String] = [], value: String? = nil) {
    self.exitCode = exitCode
    self.message = message
    self.flags = flags
    self.value = value
  }

  package static func usage(_ flag: String, _ reason: String, value: String? = nil) -> CommandError
  {
    CommandError(exitCode: .usage, message: "\(flag): \(reason)", flags: [flag], value: value)
  }

  package static func usage(_ key: OptionKey, _ reason: String) -> CommandError {
    usage(key.name, reason)
  }

  package static func conflict(_ flag: String, _ reason: String) -> CommandError {
    var error = usage(flag, reason)
    error.isConflict = true
    return error
  }

  static func unknownOption(_ name: String, advice: String) -> CommandError {
    var error = usage(name, "unknown option; \(advice)")
    error.cause = .unknownOption(name)
    return error
  }

  func at(_ origin: Origin) -> CommandError {
    var error = self
    error.origin = origin
    return error
  }

  package var description: String { (origin?.prefix ?? "") + message }
}

extension CommandError {
  package init(tls error: TLSError, in tls: TLSConfiguration) {
    let path = error.path
    if case .notPEM(_, let expected, _) = error, expected.hasSuffix("key"),
      tls.credentials.contains(where: { $0.isKeyImplied && $0.key == path })
    {
      self = .usage(.certPath, "needs --key-path as well: \(error)")
      return
    }
    let files: [(flag: String, paths: [String?])] = [
      ("--cert-path", tls.credentials.map(\.certificate)),
      ("--key-path", tls.credentials.map(\.key)),
      ("--client-ca", [tls.clients?.authoritiesPath]),
      ("--client-crl", [tls.clients?.revocationListsPath]),
      ("--ticket-key-file", [tls.ticketKeyPath]),
    ]
    // Several flags can name one file, such as a certificate with its key.
    var flags = files.filter { path != nil && $0.paths.contains(path) }.map(\.flag)
    let prefix = flags.isEmpty ? "" : flags.joined(separator: ", ") + ": "
    switch error {
    case .policy(let flag, _), .weakPolicy(let flag, _): flags = [flag]
    default: break
    }
    self.init(
      exitCode: error.isFileUnreadable ? .noInput : .configuration, message: "\(prefix)\(error)",
      flags: flags, value: path)
    cause = Cause(error)
  }

  init(optionsFile path: String, _ failure: FileContents.Failure) {
    self.init(exitCode: .noInput, message: "\(redacted(path)): \(failure)")
    cause = Cause(failure)
  }

  init(discovery error: DiscoveryError, value: String? = nil) {
    let (exitCode, flag): (ExitCode, String) =
      switch error {
      case .invalid(let flag, _), .conflict(let flag, _): (.usage, flag)
      case .unreadable(let flag, _, _): (.noInput, flag)
      case .invalidContent(let flag, _, _): (.configuration, flag)
      case .credentials(let flag, let error):
        (error.isFileUnreadable ? .noInput : .configuration, flag)
      }
    self.init(exitCode: exitCode, message: error.message, flags: [flag], value: value)
    if case .credentials(_, let error) = error { cause = Cause(error) }
    if case .conflict = error { isConflict = true }
  }

  /// Runs `body`, and converts its error. `value` is the list item that `body` reads, if any.
  static func catching<Result>(
    value: String? = nil, _ body: () throws(DiscoveryError) -> Result
  ) throws(CommandError) -> Result {
    do { return try body() } catch { throw CommandError(discovery: error, value: value) }
  }
}

extension CommandError.Cause {
  fileprivate init?(_ error: TLSError) {
    switch error {
    case .file(_, let failure): self.init(failure)
    case .policy: self = .rejectedByOpenSSL
    default: return nil
    }
  }

  fileprivate init?(_ failure: FileContents.Failure) {
    guard case .unreadable(let code, _) = failure else { return nil }
    self = .unreadableFile(errno: code)
  }
}

/// The exit codes of the process, as in sysexits.h.
package enum ExitCode: Int32, Sendable {
  case success = 0
  /// Requests were still in flight after `--shutdown-timeout`.
  case requestsDropped = 1
  /// An option is unknown, has an invalid value, or conflicts with another one.
  case usage = 64
  /// A new certificate lacks a name that a current certificate has. `--check-replacement` gives
  /// this code only if it finds no other fault.
  case lostName = 65
  /// A file that an option names cannot be read.
  case noInput = 66
  /// `--print-target` found no active node, a check of `--diagnose` failed, or
  /// `--check-replacement` found that clients reject the certificate.
  case unavailable = 69
  /// A system call failed: binding an address, starting a thread, or writing the output.
  case osError = 71
  /// The command must be run again. There are two causes:
  ///
  /// - The setup command has installed the service, but the service has no target or no pin yet.
  /// - A certificate's files changed during the run.
  case temporaryFailure = 75
  /// A command that changes the host does not run as root.
  case noPermission = 77
  /// A file can be read but not used, or the settings are refused, as for a TLS port that redirects
  /// to http. Options that conflict give `usage`.
  case configuration = 78
}
