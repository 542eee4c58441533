import Configuration
import Handover
import Sys
import TLS

/// The machine that a command runs on: its files, users, systemd and network. The setup command,
/// the install command, a sync, the diagnosis and the stop commands work through this protocol, so
/// that tests can give them a fake host. `LinuxHost` and its helpers in this folder are the real
/// host.
///
/// - The *service's directory* is /etc/vault-redirector. An operator may let a non-root user write
///   it, to renew certificates. Root's commands must not give that user access to anything else.
/// - The *key's group* is `Layout.group`, through which the service reads its files.
///
/// Some reads bypass this protocol:
///
/// - The daemon's own loaders (`Settings`, `DaemonConfiguration`, `HostCheck` and the TLS loader)
///   read the files that the settings name. OpenSSL reads the trusted CAs.
/// - `--diagnose`, `--print-target` and the other checks run in their own process, and change
///   nothing.
protocol Host: AnyObject {
  var layout: Layout { get }

  /// Reads a file and its permissions. Returns nil if the file is missing.
  func file(at path: String) throws(CommandError) -> ExistingFile?
  /// Reads a file without following a symbolic link. Returns nil if it is missing.
  ///
  /// `isTrusted` is true if the file has mode 600 and belongs to root or this process's user, so
  /// that nobody else can have written it. Both results describe the same file, even if someone
  /// replaces it meanwhile.
  func readCheckingOwner(_ path: String) throws(CommandError) -> (bytes: [UInt8], isTrusted: Bool)?
  /// Reads a file or a pipe, such as bash's `<(…)`, to its end.
  func readStream(_ path: String) throws(CommandError) -> [UInt8]
  /// Reads the files of each source, and waits at most 2 s in total.
  func read(_ sources: [Source]) -> [SourceReader.Outcome]
  var refusals: Refusals { get }
  /// Replaces the refusals file atomically.
  func publish(_ refusals: Refusals) throws(CommandError)
  /// The path with its symbolic links resolved. Nil if the file is missing or out of this user's
  /// reach.
  func resolvedPath(_ path: String) -> String?
  /// The paths of the files in and below a directory. Empty if the directory cannot be listed, or
  /// has more than 4,096 entries in all.
  func files(in directory: String) -> [String]
  /// Whether the path is a directory. A symbolic link to a directory does not count.
  func isDirectory(_ path: String) -> Bool
  func isLink(_ path: String) -> Bool
  /// Estimates from the file modes whether the service can read this path through `layout.group`.
  /// False if the service's sandbox hides the path.
  func isReadableByService(_ path: String) -> Bool
  /// The packaged unit's sandbox hides some directories, such as /home. Returns the one that
  /// contains this absolute path or the file that it links to, or nil if none does.
  func hiddenDirectory(above path: String) -> String?
  /// Changes a file, and returns once the change is on the disk.
  func perform(_ operation: FileOperation) throws(CommandError)
  /// Flushes to the disk what other programs have written at this path.
  func flush(_ scope: FlushScope, at path: String) throws(CommandError)

  /// `userID` and `groupID` accept a name or a number, as a unit does. They return nil for an
  /// unknown name.
  func userID(of user: String) -> UInt32?
  func groupID(of group: String) -> UInt32?
  /// The user's home directory, or nil if the user is unknown.
  func homeDirectory(ofUser user: String) -> String?
  /// The user's groups according to the user database, with the primary group first. Empty for an
  /// unknown user.
  ///
  /// - Parameter primaryGroup: Replaces the user's primary group, as `Group=` does.
  func groups(ofUser user: String, primaryGroup: UInt32?) -> [UInt32]

  /// The named units that exist. Empty without systemd, or if a non-root user cannot query it.
  func units(_ names: [String]) throws(CommandError) -> [SystemdUnit]
  func systemctl(_ words: [String]) throws(CommandError)
  /// The arguments and environment of the service's next start, as systemd expands them. Nil if the
  /// service has no unit, or this process cannot run a `TemporaryUnit`.
  func expandedInvocation() throws(CommandError) -> Invocation?
  /// Runs a command with the service's user, settings and sandbox. A running service is not
  /// disturbed.
  func runAsService(_ command: ServiceCommand) throws(CommandError) -> CommandResult
  /// Tries to open files with the service's rights. A running service is not disturbed.
  ///
  /// - Returns: For each file, 0 or an errno. Nil if this process cannot run a `TemporaryUnit`.
  func openAsService(_ paths: [String]) throws(CommandError) -> [Int32]?
  func jobs() throws(CommandError) -> Jobs
  func leave(_ marker: RestartHandover.Marker, text: String, in handover: RestartHandover)
    throws(SystemError)
  /// - Returns: Whether the marker existed.
  func remove(_ marker: RestartHandover.Marker, from handover: RestartHandover) -> Bool

  func discover(_ configuration: DaemonConfiguration, timeLimit: Duration) -> ClusterFinding
  /// Resolves a host name. The result is empty if that fails.
  func addresses(of name: String) -> [SocketAddress]
  /// The IDs of the users that listen on this address's port. Nil if the address is free.
  func listeners(on address: SocketAddress) -> Set<UInt32>?
  /// The TCP ports on which a process listens. Nil if /proc does not show them.
  func listeningPorts(ofProcess pid: Int32) -> Set<UInt16>?
  /// Whether a socket on `::` accepts only IPv6 by default (`net.ipv6.bindv6only`).
  var isIPv6OnlyByDefault: Bool { get }
  func hasProgram(_ name: String) -> Bool

  /// Sets environment variables for OpenSSL, and then initialises it. Call this while the process
  /// has only one thread.
  func startOpenSSL(with variables: [String: String]) throws(CommandError)

  var isRoot: Bool { get }
  /// Whether this process is a command of the service's unit, such as its `ExecStartPre=`.
  var isInsideService: Bool { get }
  /// Takes the lock that keeps other commands from changing the host, until this process exits.
  ///
  /// - Returns: False if another command has the lock and `waits` is false. The result can also be
  ///   true without the lock, if the lock file is missing or a non-root user cannot open it.
  func lock(waits: Bool) throws(CommandError) -> Bool
  /// Whether this command or another holds the lock.
  var isLocked: Bool { get }
  /// Blocks SIGHUP, SIGINT, SIGQUIT and SIGTERM for this process and its later children, so that
  /// Ctrl-C or a closed terminal cannot interrupt a change.
  func ignoreSignals()
  func sleep(seconds: UInt32)
  /// `say` prints a line to standard output, and `complain` to standard error. Both ignore write
  /// errors, because the terminal may be gone.
  func say(_ line: String)
  func complain(_ line: String)
}

extension Host {
  /// The bytes of a file, or nil if it is missing.
  func read(_ path: String) throws(CommandError) -> [UInt8]? { try file(at: path)?.bytes }

  func text(_ path: String) throws(CommandError) -> String? {
    try read(path).map { String(decoding: $0, as: UTF8.self) }
  }

  /// Whether the file exists, even if this process may not read its content.
  func exists(_ path: String) -> Bool { resolvedPath(path) != nil }

  func checksum(_ path: String) throws(CommandError) -> String? { try read(path)?.checksum }

  /// The key type of the chain's first certificate. Nil if the file is unreadable or has no
  /// certificate.
  func keyType(ofChainAt path: String) -> String? {
    (try? read(path)).flatMap(CertificateFacts.ofLeaf)?.keyType
  }

  /// A file's bytes, with its path as their name. Nil if the file is missing or unreadable.
  func namedBytes(at path: String) -> NamedBytes? {
    (try? read(path)).map { NamedBytes(name: path, bytes: $0) }
  }

  /// Whether the slot's chain and key both exist, can be parsed, and match.
  func canLoad(_ slot: CertificateSlot) -> Bool {
    guard let chain = namedBytes(at: slot.chain), let key = namedBytes(at: slot.key) else {
      return false
    }
    return loadErrors(chain: chain, key: key).isEmpty
  }

  func unit(_ name: String) throws(CommandError) -> SystemdUnit? { try units([name]).first }

  /// The TCP ports on which a service's main process listens. Nil if there is no such process, or
  /// /proc does not show its ports.
  func listeningPorts(of service: SystemdUnit) -> Set<UInt16>? {
    guard let pid = Int32(service["MainPID"]), pid > 0 else { return nil }
    return listeningPorts(ofProcess: pid)
  }

  /// The arguments and environment of the service's next start. If `expandedInvocation` returns
  /// nil, they are estimated. If the estimate fails too, the result is empty.
  func serviceInvocation() throws(CommandError) -> Invocation {
    try expandedInvocation() ?? (try? Invocation(estimatedOn: self)) ?? Invocation()
  }

  /// Runs `body` with a marker file in place, which says that the setup command has tested the new
  /// settings. A restart in `body` can then be quick. Without the marker, changed settings make the
  /// service drain.
  func withVerifiedSettings(
    of service: SystemdUnit, _ body: () throws(CommandError) -> Void
  ) throws(CommandError) {
    guard let directory = service.words("RuntimeDirectory").first else { return try body() }
    let handover = RestartHandover(
      directory: "/run/\(directory)", invocationID: service.invocationID)
    // A failure is harmless: without the marker, the service drains before it restarts.
    try? leave(.verified, text: "", in: handover)
    defer { _ = remove(.verified, from: handover) }
    try body()
  }
}

/// One change to a file. Where an operation has two paths, they must be in the same directory.
enum FileOperation: Equatable {
  /// Creates a file, and its directory if necessary. An existing file is removed first.
  case create(String, FileContent)
  /// Makes a hard link, which needs no disk space, or a copy if the kernel forbids the link.
  case link(String, to: String)
  case rename(String, to: String)
  /// Removes a file if it exists. A `.d` directory that becomes empty is removed too.
  case remove(String)

  var path: String {
    switch self {
    case .create(let path, _), .link(_, to: let path), .rename(_, to: let path), .remove(let path):
      path
    }
  }
}

enum FlushScope {
  /// One file or directory: fsync(2).
  case file
  /// The whole file system that a path is on: syncfs(2).
  case fileSystem
}

/// The internal commands that `OperatorCommand` runs in a temporary copy of the service's unit.
enum ServiceCommand: String {
  case tryStart = "try-start"
  case tryStartAndDiscovery = "try-start-and-discovery"
  case diagnose = "diagnose-service"
  case printInvocation = "print-invocation"
  case openFiles = "open-files"
}

struct CommandResult {
  var status: Int32 = 0
  var output = ""
  var errors = ""
}

extension [UInt8] {
  var checksum: String { sha256Text(span) }
}
