import Configuration
import Handover
import Sys
import TLS

/// The only way in which set-up, a renewal, the diagnosis and the stop commands reach files, systemd
/// and the network. Tests have a fake host. Three things go around it:
///
/// - `Disk`, `SourceReader`, `HostLock`, `TCPListeners`, `UserDatabase`, `Subprocess` and
///   `TemporaryUnit` are parts of `LinuxHost`.
/// - The daemon's own loaders judge the settings, and so read the files that those name:
///   `Settings`, `DaemonConfiguration`, `HostCheck` and the TLS loader. OpenSSL reads the trusted
///   CAs.
/// - `--diagnose`, `--print-target` and the other checks run in a process of their own, and change
///   nothing.
///
/// The refusals and a restart's markers are written outside any `Transaction`, since they are in
/// /run, and a boot discards them.
protocol Host: AnyObject {
  var layout: Layout { get }

  /// Nil if there is no such file.
  func file(at path: String) throws(CommandError) -> ExistingFile?
  /// Whether only root or this process's user can have written the file: it is theirs, private, and
  /// no link. Both results are of the same file, even if someone replaces it meanwhile.
  func readCheckingOwner(_ path: String) throws(CommandError) -> (bytes: [UInt8], isTrusted: Bool)?
  /// Unlike `read`, this also takes a pipe, such as bash's `<(…)`.
  func readStream(_ path: String) throws(CommandError) -> [UInt8]
  /// Waits 2 s at most.
  func read(_ sources: [Source]) -> [SourceReader.Outcome]
  var refusals: Refusals { get }
  /// Replaces `refusals` in one step.
  func publish(_ refusals: Refusals) throws(CommandError)
  /// Without symbolic links; nil if there is no such file.
  func resolvedPath(_ path: String) -> String?
  /// The paths of all files in the directory; empty if there is no such directory.
  func files(in directory: String) -> [String]
  /// False for a link to a directory.
  func isDirectory(_ path: String) -> Bool
  func isLink(_ path: String) -> Bool
  func isReadableByService(_ path: String) -> Bool
  /// The directory above this absolute path, or its target, that the unit's sandbox hides; else nil.
  func hiddenDirectory(above path: String) -> String?
  /// Returns when the change is on the disk.
  func perform(_ operation: FileOperation) throws(CommandError)
  /// Returns when what others have written is on the disk.
  func flush(_ scope: FlushScope, at path: String) throws(CommandError)

  /// A user or a group is a name or a number, as in a unit. Nil if the name is unknown.
  func userID(of user: String) -> UInt32?
  func groupID(of group: String) -> UInt32?
  /// Nil for an unknown user.
  func homeDirectory(ofUser user: String) -> String?
  /// The groups that the user database gives to a process of this user, the primary group first; none
  /// for an unknown user.
  ///
  /// - Parameter primaryGroup: replaces the user's own, as `Group=` does.
  func groups(ofUser user: String, primaryGroup: UInt32?) -> [UInt32]

  /// The named units that exist. Empty without systemd.
  func units(_ names: [String]) throws(CommandError) -> [SystemdUnit]
  func systemctl(_ words: [String]) throws(CommandError)
  /// What the service's next start would get; nil if this process cannot have systemd expand it.
  func expandedInvocation() throws(CommandError) -> Invocation?
  /// Runs a command as the service, which may be running.
  func runAsService(_ command: ServiceCommand) throws(CommandError) -> CommandResult
  /// Opens files as the service, which may be running.
  ///
  /// - Returns: for each file, 0 or an errno. Nil if this process cannot have systemd run a unit.
  func openAsService(_ paths: [String]) throws(CommandError) -> [Int32]?
  func jobs() throws(CommandError) -> Jobs
  func leave(_ marker: RestartHandover.Marker, text: String, in handover: RestartHandover)
    throws(SystemError)
  /// - Returns: whether the marker was there.
  func remove(_ marker: RestartHandover.Marker, from handover: RestartHandover) -> Bool

  func discover(_ configuration: DaemonConfiguration, timeLimit: Duration) -> ClusterFinding
  /// Empty if the name does not resolve.
  func addresses(of name: String) -> [SocketAddress]
  /// The users that listen on this address's port; nil if the address is free.
  func listeners(on address: SocketAddress) -> Set<UInt32>?
  /// The TCP ports on which a process listens; nil if the kernel does not show them.
  func listeningPorts(ofProcess pid: Int32) -> Set<UInt16>?
  /// Whether a socket on `::` refuses IPv4 unless it asks for both: `net.ipv6.bindv6only`.
  var isIPv6OnlyByDefault: Bool { get }
  func hasProgram(_ name: String) -> Bool

  /// Sets these variables, which OpenSSL reads when it starts. This process must have one thread.
  func startOpenSSL(with variables: [String: String]) throws(CommandError)

  var isRoot: Bool { get }
  /// Whether this process is a command of the service's unit, such as its `ExecStartPre=`.
  var isInsideService: Bool { get }
  /// Keeps other commands from changing the host, for as long as this process lasts.
  ///
  /// - Returns: false if another command has the lock, and `waits` is false.
  func lock(waits: Bool) throws(CommandError) -> Bool
  /// Whether this command or another holds the lock.
  var isLocked: Bool { get }
  /// From here on, only SIGKILL ends this process or its children.
  func ignoreSignals()
  func sleep(seconds: UInt32)
  /// `say` and `complain` print a line, and cannot fail: the terminal may be gone.
  func say(_ line: String)
  func complain(_ line: String)
}

extension Host {
  /// Nil if there is no such file.
  func read(_ path: String) throws(CommandError) -> [UInt8]? { try file(at: path)?.bytes }

  func text(_ path: String) throws(CommandError) -> String? {
    try read(path).map { String(decoding: $0, as: UTF8.self) }
  }

  /// Also if this process may not read the file.
  func exists(_ path: String) -> Bool { resolvedPath(path) != nil }

  func checksum(_ path: String) throws(CommandError) -> String? { try read(path)?.checksum }

  /// Nil if that file has no certificate, or cannot be read.
  func keyType(ofChainAt path: String) -> String? {
    (try? read(path)).flatMap(CertificateFacts.ofLeaf)?.keyType
  }

  /// Nil if there is no such file, or it cannot be read.
  func namedBytes(at path: String) -> NamedBytes? {
    (try? read(path)).map { NamedBytes(name: path, bytes: $0) }
  }

  /// Whether both files exist, are intact, and belong together.
  func canLoad(_ slot: CertificateSlot) -> Bool {
    guard let chain = namedBytes(at: slot.chain), let key = namedBytes(at: slot.key) else {
      return false
    }
    return loadErrors(chain: chain, key: key).isEmpty
  }

  func unit(_ name: String) throws(CommandError) -> SystemdUnit? { try units([name]).first }

  /// The TCP ports of a service's main process; nil without one, or if the kernel does not show them.
  func listeningPorts(of service: SystemdUnit) -> Set<UInt16>? {
    guard let pid = Int32(service["MainPID"]), pid > 0 else { return nil }
    return listeningPorts(ofProcess: pid)
  }

  /// What the service's next start would get, or else an estimate of it.
  func serviceInvocation() throws(CommandError) -> Invocation {
    try expandedInvocation() ?? (try? Invocation(estimatedOn: self)) ?? Invocation()
  }

  /// Lets this service restart without a drain while `body` runs, although its settings have changed.
  func withVerifiedSettings(
    of service: SystemdUnit, _ body: () throws(CommandError) -> Void
  ) throws(CommandError) {
    guard let directory = service.words("RuntimeDirectory").first else { return try body() }
    let handover = RestartHandover(
      directory: "/run/\(directory)", invocationID: service.invocationID)
    // Without the marker, the restart only drains.
    try? leave(.verified, text: "", in: handover)
    defer { _ = remove(.verified, from: handover) }
    try body()
  }
}

/// The two paths of an operation are in one directory.
enum FileOperation: Equatable {
  /// Also its directory. A file that is there is removed first.
  case create(String, FileContent)
  /// A hard link, which takes no space, or a copy where a link is forbidden.
  case link(String, to: String)
  case rename(String, to: String)
  /// Also the directory of drop-ins that it leaves empty. A missing file is no error.
  case remove(String)

  /// The file that changes.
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

/// What `OperatorCommand` does in a copy of the service's unit.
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
