import Configuration
import Discovery
import Glibc
import Redirect
import Sys

/// The host that this process runs on.
final class LinuxHost: Host {
  static let signals = [SIGHUP, SIGINT, SIGQUIT, SIGTERM]
  /// The unit's `ProtectHome=` and `PrivateTmp=` hide these.
  private static let hiddenDirectories = ["/home/", "/root/", "/run/user/", "/tmp/", "/var/tmp/"]
  /// Where systemd looks for a command without a path.
  private static let programDirectories = ["/usr/local/sbin", "/usr/local/bin", "/usr/bin", "/bin"]
  /// Only root can open it, so nobody else can keep a renewal waiting.
  private static let lockPath = "/run/vault-redirector.lock"

  let layout: Layout
  /// The path of this program.
  let program = resolvedPath("/proc/self/exe") ?? "/usr/bin/vault-redirector"
  let isRoot = geteuid() == 0
  /// As sd_booted(3) tells.
  let hasSystemd = resolvedPath("/run/systemd/system") != nil
  /// Begins each error message.
  private let commandName: String
  private var isIgnoringSignals = false

  init(commandName: String) {
    self.commandName = commandName
    layout = Layout.installed(beside: program)
  }

  func requireRoot() throws(StartupError) {
    if !isRoot { throw StartupError(exitCode: .noPermission, message: "run this as root") }
  }

  /// The ID of the group for the service's files.
  @discardableResult
  func requireGroup() throws(StartupError) -> gid_t {
    let name = layout.group
    // getgrnam(3) returns null or static storage, which no other thread uses. It also knows the
    // groups of a directory service.
    if let id = unsafe groupID(of: name) ?? getgrnam(name)?.pointee.gr_gid { return id }
    throw StartupError(
      exitCode: .configuration,
      message: "the group \(name) is missing; run: groupadd --system \(name)")
  }

  // MARK: Files

  func read(_ path: String) throws(StartupError) -> [UInt8]? { try Disk.read(path) }

  func files(in directory: String) -> [String] {
    (try? Sys.files(below: directory, entriesMax: 4096)) ?? []
  }

  func isReadableByService(_ path: String) -> Bool {
    guard path.hasPrefix("/"), let resolved = resolvedPath(path) else { return false }
    return [path, resolved].allSatisfy { path in
      !Self.hiddenDirectories.contains(where: path.hasPrefix)
        && isReadable(path, byGroup: layout.group)
    }
  }

  func perform(_ operation: FileOperation) throws(StartupError) {
    try Disk(group: try requireGroup()).perform(operation)
  }

  // MARK: systemd

  func run(_ words: [String]) throws(StartupError) -> Subprocess {
    do { return try Subprocess(words, keepsSignalMask: isIgnoringSignals) } catch {
      throw StartupError(exitCode: .osError, message: "\(error)")
    }
  }

  /// What `systemctl` prints, if it succeeds.
  func query(_ words: [String]) throws(StartupError) -> String {
    let result = try run(["systemctl"] + words)
    if result.status == 0 { return result.output }
    throw StartupError(
      exitCode: .osError,
      message: "systemctl \(words.joined(separator: " ")) failed: \(result.errors)")
  }

  func units(_ names: [String]) throws(StartupError) -> [SystemdUnit] {
    guard hasSystemd, !names.isEmpty else { return [] }
    do { return SystemdUnit.all(shown: try query(["show", "--"] + names)) } catch {
      // Without D-Bus, systemd responds only to root.
      if isRoot { throw error }
      return []
    }
  }

  func systemctl(_ words: [String]) throws(StartupError) { _ = try query(words) }

  func serviceInvocation() throws(StartupError) -> Invocation {
    guard isRoot, try unit(SystemdUnit.service) != nil else {
      return Invocation(estimatedFrom: (try? text(layout.environmentFile)) ?? "")
    }
    return try Invocation(json: try runAsService(.printInvocation).output)
  }

  func runAsService(_ command: ServiceCommand) throws(StartupError) -> CommandResult {
    try TemporaryUnit(on: self).run(command)
  }

  func withVerifiedSettings(
    of service: SystemdUnit, _ body: () throws(StartupError) -> Void
  ) throws(StartupError) {
    let directory = service.words("RuntimeDirectory").first
    let handover = directory.map {
      RestartHandover(directory: "/run/\($0)", invocationID: service.invocationID)
    }
    // Without the marker, the restart only drains.
    try? handover?.leave(.verified)
    defer { handover?.remove(.verified) }
    try body()
  }

  // MARK: The network

  func discover(_ configuration: DaemonConfiguration) -> ClusterFinding {
    ClusterFinding(discoverOnce(configuration), configuration)
  }

  func addresses(of name: String) -> [SocketAddress] {
    guard let target = RedirectTarget(scheme: .http, host: name, port: 1) else { return [] }
    return (try? LocationProbe(target: target, security: OutboundSecurity()).resolve().get()) ?? []
  }

  func listeners(on address: SocketAddress) -> Set<UInt32>? {
    guard address.isInUse else { return nil }
    // As in `0: 00000000:1F90 00000000:0000 0A … … … UID …`, where 0A is LISTEN. A busy host has more
    // lines than `FileContents` reads of the kernel's files.
    let tables = ["/proc/net/tcp", "/proc/net/tcp6"].flatMap { (try? Disk.readStream($0)) ?? [] }
    var users: Set<UInt32> = []
    for line in String(decoding: tables, as: UTF8.self).split(separator: "\n") {
      let fields = line.split(separator: " ")
      guard fields.count > 7, fields[3] == "0A",
        UInt16(fields[1].suffix(4), radix: 16) == address.port, let user = UInt32(fields[7])
      else { continue }
      users.insert(user)
    }
    return users
  }

  func hasProgram(_ name: String) -> Bool {
    Self.programDirectories.contains { resolvedPath("\($0)/\(name)") != nil }
  }

  // MARK: This process

  func lock() throws(StartupError) {
    // open(2) only reads the string. The descriptor stays open until the process ends.
    let file = unsafe open(Self.lockPath, O_RDWR | O_CREAT | O_CLOEXEC, 0o600)
    // Another user, or a chroot without /run, runs no set-up that a renewal could disturb.
    if file < 0, !isRoot || !hasSystemd { return }
    if file >= 0, flock(file, LOCK_EX | LOCK_NB) == 0 { return }
    say("waiting for another set-up or renewal: a few seconds, or as long as its drain")
    do {
      _ = try systemCall("flock") { flock(file, LOCK_EX) }
    } catch {
      throw StartupError(exitCode: .osError, message: "\(Self.lockPath): \(error)")
    }
  }

  func ignoreSignals() {
    SignalReader.block(Self.signals)
    isIgnoringSignals = true
  }

  /// A signal ends a child of `body` at once, and this process only after `body` has cleaned up.
  func deferringSignals<Result>(_ body: () throws(StartupError) -> Result) throws(StartupError)
    -> Result
  {
    SignalReader.block(Self.signals)
    defer { if !isIgnoringSignals { SignalReader.unblock(Self.signals) } }
    return try body()
  }

  func say(_ line: String) { try? writeToStandardOutput(line + "\n") }

  func complain(_ line: String) { writeToStandardError("\(commandName): \(line)\n") }
}
