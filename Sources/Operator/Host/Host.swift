import Configuration
import Sys
import TLS

/// The only way in which set-up and a renewal reach files, systemd and the network. The simulation
/// has a fake one.
protocol Host: AnyObject {
  var layout: Layout { get }

  /// Nil if there is no such file.
  func read(_ path: String) throws(CommandError) -> [UInt8]?
  /// Whether only root or this process's user can have written the file: it is theirs, private, and
  /// no link. Both results are of the same file, even if someone replaces it meanwhile.
  func readCheckingOwner(_ path: String) throws(CommandError) -> (bytes: [UInt8], isTrusted: Bool)?
  /// Also if this process may not read it.
  func exists(_ path: String) -> Bool
  /// The paths of all files in it; empty if there is no such directory.
  func files(in directory: String) -> [String]
  func isReadableByService(_ path: String) -> Bool
  /// Returns when the change is on the disk.
  func perform(_ operation: FileOperation) throws(CommandError)

  /// Those of these units that exist. Empty without systemd.
  func units(_ names: [String]) throws(CommandError) -> [SystemdUnit]
  func systemctl(_ words: [String]) throws(CommandError)
  /// What the service's next start would get; nil if this process cannot have systemd expand it.
  func expandedInvocation() throws(CommandError) -> Invocation?
  /// Runs a command as the service, beside it.
  func runAsService(_ command: ServiceCommand) throws(CommandError) -> CommandResult
  /// Lets this service restart without a drain while `body` runs, although its settings have changed.
  func withVerifiedSettings(
    of service: SystemdUnit, _ body: () throws(CommandError) -> Void) throws(CommandError)

  func discover(_ configuration: DaemonConfiguration) -> ClusterFinding
  /// Empty if the name does not resolve.
  func addresses(of name: String) -> [SocketAddress]
  /// The users that listen on this address's port; nil if the address is free.
  func listeners(on address: SocketAddress) -> Set<UInt32>?
  /// The TCP ports on which a process listens; nil if the kernel does not show them.
  func listeningPorts(ofProcess pid: Int32) -> Set<UInt16>?
  func hasProgram(_ name: String) -> Bool

  /// Whether this process is a command of the service's unit, such as its `ExecStartPre=`.
  var isInsideService: Bool { get }
  /// Keeps other commands from changing the host, for as long as this process lasts.
  ///
  /// - Returns: false if another command has the lock, and `waits` is false.
  func lock(waits: Bool) throws(CommandError) -> Bool
  /// Whether a command has the lock, which may be this one.
  var isLocked: Bool { get }
  /// From here on, only SIGKILL ends this process or its children.
  func ignoreSignals()
  /// These print a line, and cannot fail: the terminal may be gone.
  func say(_ line: String)
  func complain(_ line: String)
}

extension Host {
  func text(_ path: String) throws(CommandError) -> String? {
    try read(path).map { String(decoding: $0, as: UTF8.self) }
  }

  func checksum(_ path: String) throws(CommandError) -> String? { try read(path)?.checksum }

  func unit(_ name: String) throws(CommandError) -> SystemdUnit? { try units([name]).first }

  /// What the service's next start would get, or else an estimate of it.
  func serviceInvocation() throws(CommandError) -> Invocation {
    try expandedInvocation() ?? Invocation(estimatedOn: self)
  }
}

enum FileOperation: Equatable {
  /// Also its directory. A file that is there is removed first.
  case create(String, FileContent)
  /// A hard link, which takes no space, or a copy where a link is forbidden.
  case link(String, to: String)
  case rename(String, to: String)
  /// Also the directory of drop-ins that it leaves empty. A missing file is no error.
  case remove(String)
}

struct FileContent: Equatable {
  enum Access: Equatable {
    case everyone, service, root
    /// The owner, group and mode of this file.
    case like(String)
  }

  let bytes: [UInt8]
  let access: Access
}

/// What `OperatorCommand` does in a copy of the service's unit.
enum ServiceCommand: String {
  case tryStart = "try-start"
  case tryStartAndDiscovery = "try-start-and-discovery"
  case diagnose = "diagnose-service"
  case printInvocation = "print-invocation"
}

struct CommandResult {
  var status: Int32 = 0
  var output = ""
  var errors = ""
}

extension [UInt8] {
  var checksum: String { sha256Text(span) }
}
