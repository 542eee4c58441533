import Configuration
import Discovery
import Glibc
import Handover
import Redirect
import Sys

/// The real `Host`: the machine that this process runs on.
final class LinuxHost: Host {
  static let signals = [SIGHUP, SIGINT, SIGQUIT, SIGTERM]
  /// The directories that the unit's `ProtectHome=` and `PrivateTmp=` hide from the service.
  private static let hiddenDirectories = ["/home", "/root", "/run/user", "/tmp", "/var/tmp"]
  /// Where systemd looks for a command without a path.
  private static let programDirectories = ["/usr/local/sbin", "/usr/local/bin", "/usr/bin", "/bin"]

  let layout: Layout
  let program = Sys.resolvedPath("/proc/self/exe") ?? "/usr/bin/vault-redirector"
  let isRoot = geteuid() == 0
  /// Whether systemd runs on this host, by the same test as sd_booted(3).
  let hasSystemd = Sys.resolvedPath("/run/systemd/system") != nil
  /// The prefix of each error message.
  private let commandName: String
  private var isIgnoringSignals = false
  private var heldLock: HostLock?

  init(commandName: String) {
    self.commandName = commandName
    layout = Layout.installed(beside: program)
    // A non-root user who renews certificates may have write access to /etc/vault-redirector. Keep
    // root from following that user's symbolic links to files that the user cannot reach.
    if isRoot {
      LinkGuard(directory: layout.directory, groupName: layout.group, groupID: serviceGroupID)
        .install()
    }
  }

  func requireRoot() throws(CommandError) {
    if !isRoot { throw CommandError(exitCode: .noPermission, message: "run this as root") }
  }

  func requireWritableDirectory() throws(CommandError) {
    let directory = layout.directory
    guard exists(directory) else {
      throw CommandError(exitCode: .configuration, message: "\(directory) is missing; create it")
    }
    // access(2) only reads the C string, which lives for the call.
    guard unsafe access(directory, W_OK) == 0 else {
      throw CommandError(
        exitCode: .noPermission, message: "cannot write to \(directory); run this as root")
    }
  }

  private var serviceGroupID: gid_t? { groupID(of: layout.group) }

  @discardableResult
  func requireGroup() throws(CommandError) -> gid_t {
    if let serviceGroupID { return serviceGroupID }
    let name = layout.group
    throw CommandError(
      exitCode: .configuration,
      message: "the group \(name) is missing; run: groupadd --system \(name)")
  }

  // MARK: Files

  func file(at path: String) throws(CommandError) -> ExistingFile? { try Disk.file(at: path) }

  func readCheckingOwner(_ path: String) throws(CommandError) -> (bytes: [UInt8], isTrusted: Bool)?
  {
    try Disk.readCheckingOwner(path)
  }

  func readStream(_ path: String) throws(CommandError) -> [UInt8] { try Disk.readStream(path) }

  func read(_ sources: [Source]) -> [SourceReader.Outcome] {
    SourceReader.read(sources) { path throws(PathWalk.Failure) in
      try PathWalk.read(path, bytesMax: SourceReader.bytesMax)
    }
  }

  func startOpenSSL(with variables: [String: String]) throws(CommandError) {
    // setenv(3) copies both strings, and no other thread reads the environment.
    for (name, value) in variables { unsafe setenv(name, value, 1) }
    try requireOpenSSL()
  }

  var refusals: Refusals { Refusals(readFrom: Refusals.path) }

  func publish(_ refusals: Refusals) throws(CommandError) {
    let disk = Disk(group: 0, isDurable: false)
    if refusals.lines.isEmpty { return try disk.perform(.remove(Refusals.path)) }
    let staged = Journal.File.stagedPath(of: Refusals.path)
    try disk.perform(
      .create(staged, FileContent(bytes: Array(refusals.text.utf8), access: .everyone)))
    try disk.perform(.rename(staged, to: Refusals.path))
  }

  func resolvedPath(_ path: String) -> String? { Sys.resolvedPath(path) }

  func files(in directory: String) -> [String] {
    (try? Sys.files(below: directory, entriesMax: 4096)) ?? []
  }

  func isDirectory(_ path: String) -> Bool { Sys.isDirectory(path) }

  func isLink(_ path: String) -> Bool { Sys.isLink(path) }

  func isReadableByService(_ path: String) -> Bool {
    guard path.hasPrefix("/"), let resolved = resolvedPath(path) else { return false }
    return hiddenDirectory(above: path) == nil
      && [path, resolved].allSatisfy { isReadable($0, byGroup: layout.group) }
  }

  func hiddenDirectory(above path: String) -> String? {
    let paths = [path, resolvedPath(path) ?? path]
    return Self.hiddenDirectories.first { hidden in paths.contains { $0.hasPrefix(hidden + "/") } }
  }

  func perform(_ operation: FileOperation) throws(CommandError) {
    try Disk(group: try requireGroup()).perform(operation)
  }

  func flush(_ scope: FlushScope, at path: String) throws(CommandError) {
    try Disk.flush(scope, at: path)
  }

  // MARK: Users and groups

  func userID(of user: String) -> UInt32? { UserDatabase.userID(of: user) }

  func groupID(of group: String) -> UInt32? { UserDatabase.groupID(of: group) }

  func homeDirectory(ofUser user: String) -> String? { UserDatabase.homeDirectory(ofUser: user) }

  func groups(ofUser user: String, primaryGroup: UInt32?) -> [UInt32] {
    UserDatabase.groups(ofUser: user, primaryGroup: primaryGroup)
  }

  // MARK: systemd

  func run(_ words: [String]) throws(CommandError) -> Subprocess {
    // Drop the `SYSTEMD_*` variables. SYSTEMD_COLORS, for example, changes what systemctl prints,
    // and SYSTEMD_OFFLINE changes what it does.
    let environment = processEnvironment().filter { !$0.key.hasPrefix("SYSTEMD_") }
    do {
      return try Subprocess(words, environment: environment, keepsSignalMask: isIgnoringSignals)
    } catch {
      throw CommandError(exitCode: .osError, message: "\(error)")
    }
  }

  func query(_ words: [String]) throws(CommandError) -> String {
    let result = try run(["systemctl"] + words)
    if result.status == 0 { return result.output }
    throw CommandError(
      exitCode: .osError,
      message: "systemctl \(words.joined(separator: " ")) failed: \(result.errors)")
  }

  func units(_ names: [String]) throws(CommandError) -> [SystemdUnit] {
    guard hasSystemd, !names.isEmpty else { return [] }
    do { return SystemdUnit.all(shown: try query(["show", "--"] + names)) } catch {
      // For a non-root user a failure is normal, because without D-Bus only root can query systemd.
      if isRoot { throw error }
      return []
    }
  }

  func systemctl(_ words: [String]) throws(CommandError) { _ = try query(words) }

  func expandedInvocation() throws(CommandError) -> Invocation? {
    guard TemporaryUnit.isPossible, try unit(SystemdUnit.service) != nil else { return nil }
    return try TemporaryUnit(on: self).invocation()
  }

  func runAsService(_ command: ServiceCommand) throws(CommandError) -> CommandResult {
    try TemporaryUnit(on: self).run(command)
  }

  func openAsService(_ paths: [String]) throws(CommandError) -> [Int32]? {
    guard TemporaryUnit.isPossible else { return nil }
    return try TemporaryUnit(on: self).open(paths)
  }

  func jobs() throws(CommandError) -> Jobs {
    Jobs(listed: try query(["list-jobs", "--no-legend", "--full"]))
  }

  func leave(_ marker: RestartHandover.Marker, text: String, in handover: RestartHandover)
    throws(SystemError)
  {
    try handover.leave(marker, text: text)
  }

  func remove(_ marker: RestartHandover.Marker, from handover: RestartHandover) -> Bool {
    handover.remove(marker)
  }

  // MARK: The network

  func discover(_ configuration: DaemonConfiguration, timeLimit: Duration) -> ClusterFinding {
    ClusterFinding(discoverOnce(configuration, timeLimit: timeLimit), configuration)
  }

  func addresses(of name: String) -> [SocketAddress] {
    guard let target = RedirectTarget(scheme: .http, host: name, port: 1) else { return [] }
    return (try? LocationProbe(target: target, security: OutboundSecurity()).resolve().get()) ?? []
  }

  func listeners(on address: SocketAddress) -> Set<UInt32>? {
    guard address.isInUse else { return nil }
    let sockets = TCPListeners()?.sockets ?? []
    return Set(sockets.filter { $0.port == address.port }.map(\.user))
  }

  func listeningPorts(ofProcess pid: Int32) -> Set<UInt16>? { TCPListeners.ports(ofProcess: pid) }

  /// False on a kernel without IPv6, where the /proc file is missing.
  var isIPv6OnlyByDefault: Bool { kernelNumbers(in: "/proc/sys/net/ipv6/bindv6only") == [1] }

  func hasProgram(_ name: String) -> Bool {
    Self.programDirectories.contains { resolvedPath("\($0)/\(name)") != nil }
  }

  // MARK: This process

  var isInsideService: Bool {
    // Look for the unit in the control group, as in `0::/system.slice/vault-redirector.service`.
    // INVOCATION_ID is unreliable, because a wrapper script may clear it.
    let groups = (try? text("/proc/self/cgroup")) ?? ""
    return groups.split { $0 == "/" || $0 == "\n" }.contains(SystemdUnit.service[...])
  }

  func lock(waits: Bool) throws(CommandError) -> Bool {
    let group = try requireGroup()
    do throws(SystemError) {
      let lock = try HostLock(creatingFor: group)
      if !lock.tryLock() {
        guard waits else { return false }
        say("waiting for another set-up or renewal: a few seconds, or as long as its drain")
        try lock.lock()
      }
      heldLock = consume lock
    } catch {
      // Go on without the lock in two cases, rather than let a certificate expire:
      // - A non-root user cannot open the lock file, as when that user is outside `layout.group`.
      // - The lock file is missing and cannot be created, as without the packages' tmpfiles.d
      //   entry.
      if !isRoot || !exists(HostLock.path) { return true }
      throw CommandError(exitCode: .osError, message: "\(HostLock.path): \(error)")
    }
    return true
  }

  var isLocked: Bool {
    do { return !(try HostLock(creatingFor: nil).tryLock()) } catch { return false }
  }

  func ignoreSignals() {
    SignalReader.block(Self.signals)
    isIgnoringSignals = true
  }

  /// Runs `body` with `signals` blocked, so that `body` can clean up before a signal ends this
  /// process. Child processes still get the signals at once, unless `ignoreSignals` was called.
  func deferringSignals<Result>(_ body: () throws(CommandError) -> Result) throws(CommandError)
    -> Result
  {
    SignalReader.block(Self.signals)
    defer { if !isIgnoringSignals { SignalReader.unblock(Self.signals) } }
    return try body()
  }

  func sleep(seconds: UInt32) { Glibc.sleep(seconds) }

  func say(_ line: String) { try? writeToStandardOutput(line + "\n") }

  func complain(_ line: String) { writeToStandardError("\(commandName): \(line)\n") }
}
