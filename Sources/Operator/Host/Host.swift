import Configuration
import Sys
import TLS

/// The only way in which set-up and a renewal reach files, systemd and the network. The simulation
/// has a fake one.
protocol Host: AnyObject {
  var layout: Layout { get }

  /// Nil if there is no such file.
  func read(_ path: String) throws(StartupError) -> [UInt8]?
  /// The paths of all files in it; empty if there is no such directory.
  func files(in directory: String) -> [String]
  func isReadableByService(_ path: String) -> Bool
  /// Returns when the change is on the disk.
  func perform(_ operation: FileOperation) throws(StartupError)

  /// Those of these units that exist. Empty without systemd.
  func units(_ names: [String]) throws(StartupError) -> [SystemdUnit]
  func systemctl(_ words: [String]) throws(StartupError)
  /// What the service's next start would get.
  func serviceInvocation() throws(StartupError) -> Invocation
  /// Runs a command as the service, beside it.
  func runAsService(_ command: ServiceCommand) throws(StartupError) -> CommandResult
  /// Lets this service restart without a drain while `body` runs, although its settings have changed.
  func withVerifiedSettings(
    of service: SystemdUnit, _ body: () throws(StartupError) -> Void) throws(StartupError)

  func discover(_ configuration: DaemonConfiguration) -> ClusterFinding
  /// Empty if the name does not resolve.
  func addresses(of name: String) -> [SocketAddress]
  /// The users that listen on this address's port; nil if the address is free.
  func listeners(on address: SocketAddress) -> Set<UInt32>?
  func hasProgram(_ name: String) -> Bool

  /// Waits until no other command changes the host. The lock lasts as long as this process.
  func lock() throws(StartupError)
  /// From here on, only SIGKILL ends this process or its children.
  func ignoreSignals()
  /// These print a line, and cannot fail: the terminal may be gone.
  func say(_ line: String)
  func complain(_ line: String)
}

extension Host {
  func text(_ path: String) throws(StartupError) -> String? {
    try read(path).map { String(decoding: $0, as: UTF8.self) }
  }

  func checksum(_ path: String) throws(StartupError) -> String? { try read(path)?.checksum }

  func unit(_ name: String) throws(StartupError) -> SystemdUnit? { try units([name]).first }
}

enum FileOperation: Equatable {
  /// Also its directory. A file that is there is removed first.
  case create(String, FileContent)
  /// A hard link, which takes no space.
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
