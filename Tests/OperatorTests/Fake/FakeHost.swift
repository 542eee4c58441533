import Configuration
import Discovery
import FoundationEssentials
import Glibc
import Handover
import Redirect
import Sys
import TLS
import TestSupport

@testable import Operator

/// A host with the package freshly installed. Its files are in a directory of their own, where OpenSSL
/// can read them, and each step that changes it can fail.
final class FakeHost: Host {
  enum Fault: CaseIterable {
    /// This one step fails.
    case error
    /// From this step on, no file can be created.
    case fullDisk
    /// The process dies in this step, so nothing that follows has an effect.
    case kill
  }

  enum RenewalMode { case byHand, forced, hook }

  /// All that a command can change.
  struct Snapshot {
    let files: [String: String]
    let systemd: FakeSystemd
    let refusals: Refusals
  }

  /// A trial finds the first, and only a start the second.
  static let forbiddenSetting = "VAULT_REDIRECTOR_HEALTH_LISTEN=:80"
  static let fatalSetting = "VAULT_REDIRECTOR_HOLD=13"
  static let up = ClusterFinding(
    target: "https://vault-a:8200", clusters: ["blue"], nodes: [node(.active), node(.standby)])
  static let down = ClusterFinding(reason: "all nodes are sealed", nodes: [node(.sealed)])

  let root = Scratch.file("host")
  let layout: Layout
  var systemd = FakeSystemd()
  /// The unit's own variables, which the environment file overrides.
  var unitVariables: [String: String] = [:]
  var vaultUnits: [SystemdUnit] = []
  var unitWhoseQueryFails: String?
  /// What another drop-in of the socket makes of its addresses.
  var overridingAddresses: [String]?
  var finding = FakeHost.up
  var listeners: [UInt16: Set<UInt32>] = [:]
  /// Files outside `root` that the service may read where they are.
  var readable: Set<String> = []
  /// What the unit's sandbox hides.
  var hiddenDirectories: [String] = []
  /// What every source gives in place of its content.
  var sourceFailure: SourceFailure?
  /// Why root must not copy any source.
  var sourceDistrust: PathWriters.Rejection?
  /// Who beside root may write a source, by its path.
  var sourceWriters: [String: FileWriters] = [:]
  /// What the last tick has started OpenSSL with.
  private(set) var openSSLVariables: [String: String] = [:]
  var refusals = Refusals()
  var canPublish = true
  /// Whether the last command has asked for the lock.
  private(set) var hasAskedForLock = false
  var hasCurl = true
  var isIPv6OnlyByDefault = false
  /// What the checks report in a copy of the service.
  var diagnosis: [CheckResult] = []
  /// After so many seconds of sleep, the service finds its target.
  var secondsUntilTarget: UInt32?
  private(set) var sleptSeconds: UInt32 = 0

  /// What discovery finds with the service's present settings, if that differs from `finding`.
  var presentFinding: ClusterFinding?
  /// What another tool does while set-up looks for the active node, after it has read the files.
  var duringDiscovery: (() -> Void)?
  /// Whether systemd can expand the service's settings; not for a caller with few rights.
  var canRunUnits = true
  /// What a copy of the unit finds in `ExecStart=`.
  var hasWrapper = false
  /// The errno that a copy of the unit gets, by the beginning of a path; nil if the copy fails.
  var openErrors: [String: Int32]? = [:]
  var isRoot = true
  var isInsideService = false
  /// Another command has the lock.
  var isLocked = false
  /// The files that a user other than root has written.
  var foreignFiles: Set<String> = []

  /// The user database. The first of a user's groups is the primary group.
  var users: [String: (id: UInt32, groups: [UInt32])] = ["root": (0, [0])]
  var homes: [UInt32: String] = [:]
  var groupIDs: [String: UInt32] = ["root": 0, "ssl-cert": 101]

  /// The beginnings of the paths that the caller may not read.
  var unreadable: Set<String> = []
  var canFlush = true

  /// Contents that only this host knows, in place of those on the disk.
  var shadowed: [String: String] = [:]
  /// A renewal's inputs, which are on no disk.
  private var streams: [String: [UInt8]] = [:]
  /// The output of `systemctl list-jobs`; nil if that fails.
  var listedJobs: String? = ""
  /// The files of the runtime directory; nil if it is read-only.
  var markers: [RestartHandover.Marker: String]? = [:]

  var fault: (kind: Fault, step: Int)?
  /// A later step that fails too, such as one of the rollback.
  var secondErrorStep: Int?
  /// These are about the last command.
  private(set) var steps = 0
  private(set) var systemctlCalls: [String] = []
  /// Each `systemctl VERB`, `rename TO`, `fsync PATH`, `syncfs PATH` and `publish`.
  private(set) var operations: [String] = []
  /// The contents of the files that a copy of the unit has tried, by path.
  private(set) var triedFiles: [String: String] = [:]
  private(set) var output: [String] = []
  private(set) var discoveredWith: [DaemonConfiguration] = []
  /// By settings and files. The simulation tries the same ones many times.
  private var loadResults: [[String]: CommandResult] = [:]
  private let disk = Disk(group: getegid(), isDurable: false)

  init() {
    layout = Layout(
      directory: "\(root)/vault-redirector", unitDirectory: "\(root)/system",
      environmentFile: "\(root)/default")
    for directory in [root, layout.directory] { mkdir(directory) }
    systemd.environmentFile = layout.environmentFile
  }

  private func mkdir(_ path: String) {
    // mkdir(2) only reads the string.
    unsafe Glibc.mkdir(path, 0o755)
  }

  static func node(
    _ state: NodeState, _ name: String = "https://vault-a:8200", reason: String? = nil
  )
    -> NodeReport
  {
    NodeReport(name: name, address: String(name.dropFirst(8)), state: state, reason: reason)
  }

  static func failure(_ message: String) -> CommandError {
    CommandError(exitCode: .osError, message: message)
  }

  // MARK: Commands

  @discardableResult
  func setUp(_ line: String, environment: [String: String] = [:], plan: SetupPlan? = nil)
    -> ExitCode
  {
    setUp(words: line.split(separator: " ").map(String.init), environment: environment, plan: plan)
  }

  @discardableResult
  func setUp(words: [String], environment: [String: String] = [:], plan: SetupPlan? = nil)
    -> ExitCode
  {
    begin()
    return Setup(arguments: words, environment: environment, host: self).run(plan: plan)
  }

  @discardableResult
  func renew(_ pair: Authority.Pair, as mode: RenewalMode = .byHand) throws -> ExitCode {
    begin()
    streams = [
      "/renewal/chain": Array(try Scratch.read(pair.certificate).utf8),
      "/renewal/key": Array(try Scratch.read(pair.key).utf8),
    ]
    let arguments: [String] =
      switch mode {
      case .byHand: ["/renewal/chain", "/renewal/key"]
      case .forced: ["--force", "/renewal/chain", "/renewal/key"]
      case .hook: []
      }
    let request = try RenewalRequest(
      arguments: arguments,
      environment: ["LEGO_CERT_PATH": "/renewal/chain", "LEGO_CERT_KEY_PATH": "/renewal/key"])
    return InstallCertificate(request: request, host: self).run()
  }

  /// The unit's command before a start, a reload or a stop.
  @discardableResult
  func syncSources() -> ExitCode {
    run { () throws(CommandError) in
      try SourceSync(expandedInvocation() ?? Invocation(), on: self).run()
    }
  }

  /// The timer's command.
  @discardableResult
  func tick() -> ExitCode {
    run { () throws(CommandError) in try SourceSync(tickOn: self).run() }
  }

  /// The unit's `ExecReload=` lines.
  ///
  /// - Returns: whether `systemctl reload` succeeds.
  func reload() -> Bool {
    guard systemd.process != nil else { return false }
    syncSources()
    return refusals.lines.isEmpty
  }

  /// With the unit's `ExecStop=` and `ExecStartPre=`.
  ///
  /// - Returns: whether `systemctl restart` succeeds.
  @discardableResult
  func restart() -> Bool {
    if systemd.process != nil { syncSources() }
    syncSources()
    return (try? systemctl(["restart", SystemdUnit.service])) != nil
  }

  /// `systemctl start vault-redirector-recover`
  @discardableResult
  func recover() -> ExitCode {
    defer { changeSystemd { $0.runQueuedJobs(self) } }
    return run { () throws(CommandError) in _ = try Transaction(withoutWaitingOn: self) }
  }

  /// The checks of `vault-redirector-diagnose` that fail.
  func failedChecks() throws -> [CheckResult] {
    begin()
    _ = try ServiceDiagnosis(host: self).run(asJSON: true)
    let report = try? JSONDecoder().decode(
      DiagnosticReport.self, from: Data((output.last ?? "").utf8))
    return report?.checks.filter { $0.status == .fail } ?? []
  }

  private func run(_ command: () throws(CommandError) -> Void) -> ExitCode {
    begin()
    do { try command() } catch {
      complain("\(error)")
      return error.exitCode
    }
    return .success
  }

  func begin() {
    hasAskedForLock = false
    steps = 0
    systemctlCalls = []
    operations = []
    triedFiles = [:]
    output = []
    discoveredWith = []
  }

  /// A power loss, and the boot with the packages' recovery unit.
  func powerCycle() {
    refusals = Refusals()
    changeSystemd { $0.beginBoot(self) }
    recover()
  }

  /// `change` may read this host.
  func changeSystemd<Failure>(_ change: (inout FakeSystemd) throws(Failure) -> Void) throws(Failure)
  {
    var next = systemd
    defer { systemd = next }
    try change(&next)
  }

  var warnings: [String] { output.filter { $0.hasPrefix("warning: ") } }

  func hasPrinted(_ text: String) -> Bool { output.contains { $0.contains(text) } }

  // MARK: Files, as the operator sees them

  subscript(file path: String) -> String? {
    get { try? text(path) }
    set {
      let content = newValue.map { FileContent(bytes: Array($0.utf8), access: .service) }
      try? disk.perform(content.map { .create(path, $0) } ?? .remove(path))
    }
  }

  /// By path.
  var files: [String: String] {
    get {
      Dictionary(uniqueKeysWithValues: files(in: root).map { ($0, self[file: $0] ?? "") })
    }
    set {
      let old = files
      for path in Set(old.keys).union(newValue.keys) where old[path] != newValue[path] {
        self[file: path] = newValue[path]
      }
    }
  }

  var snapshot: Snapshot {
    get { Snapshot(files: files, systemd: systemd, refusals: refusals) }
    set {
      files = newValue.files
      systemd = newValue.systemd
      refusals = newValue.refusals
    }
  }

  /// Those that are no comments.
  func lines(in path: String) -> [String] {
    EnvironmentFile.assignments(in: self[file: path] ?? "")
  }

  var variables: [String: String] {
    unitVariables.merging(environmentVariables(in: self[file: layout.environmentFile] ?? "")) { $1 }
  }

  /// The paths of each chain and its key, for the next start.
  var configuredPairs: [[String]] {
    let variables = variables
    let options = (variables["OPTIONS"] ?? "").split(separator: " ")
    func paths(of flag: String, or variable: String) -> [String] {
      let given = zip(options, options.dropFirst()).filter { $0.0 == flag }.map(\.1)
      let listed = (variables["VAULT_REDIRECTOR_" + variable] ?? "").split(separator: ",")
      return (given.isEmpty ? listed : given).map(String.init)
    }
    return zip(paths(of: "-c", or: "CERT_PATH"), paths(of: "-k", or: "KEY_PATH")).map { [$0, $1] }
  }

  /// What the running process's paths lead to: the text of each chain and its key.
  var served: [[String?]] { (systemd.process?.pairs ?? []).map { $0.map { self[file: $0] } } }

  /// The variable of a flag, such as `DRAIN_DELAY`.
  subscript(name: String) -> String? { variables["VAULT_REDIRECTOR_" + name] }

  /// As systemd would load them.
  func configuredAddresses(of socket: String) -> [String] {
    let isRelay = socket == SystemdUnit.passthroughSocket
    if !isRelay, let overridingAddresses { return overridingAddresses }
    let values = lines(in: isRelay ? layout.passthroughUnit : layout.portDropIn)
      .filter { $0.hasPrefix("ListenStream=") }.map { $0.dropFirst("ListenStream=".count) }
    let addresses = values.filter { !$0.isEmpty }.map { UInt16($0) == nil ? "\($0)" : "[::]:\($0)" }
    return addresses.isEmpty && !isRelay ? ["[::]:8080"] : addresses
  }

  // MARK: Host

  func file(at path: String) throws(CommandError) -> ExistingFile? {
    if unreadable.contains(where: path.hasPrefix) {
      throw CommandError(exitCode: .noInput, message: "\(path): Permission denied")
    }
    if let text = shadowed[path] { return ExistingFile(bytes: Array(text.utf8), permissions: nil) }
    return try Disk.file(at: path)
  }

  func readCheckingOwner(_ path: String) throws(CommandError) -> (bytes: [UInt8], isTrusted: Bool)?
  {
    try read(path).map { ($0, !foreignFiles.contains(path)) }
  }

  func readStream(_ path: String) throws(CommandError) -> [UInt8] {
    guard let bytes = streams[path] else { throw Self.failure("no such stream: \(path)") }
    return bytes
  }

  func read(_ sources: [Source]) -> [SourceReader.Outcome] {
    sources.map { source in
      if let sourceFailure { return .failure(sourceFailure) }
      let outcome = SourceReader.read(source) { path throws(PathWalk.Failure) in
        try PathWalk.read(path, bytesMax: SourceReader.bytesMax)
      }
      // The tests' files are below /tmp.
      return outcome.map { reading in
        SourceReading(
          content: reading.content, distrust: sourceDistrust,
          writers: sourceWriters[source.paths[0]] ?? FileWriters(), lacksKey: reading.lacksKey)
      }
    }
  }

  func startOpenSSL(with variables: [String: String]) { openSSLVariables = variables }

  func publish(_ refusals: Refusals) throws(CommandError) {
    guard canPublish else { throw Self.failure("Read-only file system") }
    self.refusals = refusals
    operations.append("publish")
  }

  func hiddenDirectory(above path: String) -> String? {
    hiddenDirectories.first { path.hasPrefix($0 + "/") }
  }

  func resolvedPath(_ path: String) -> String? {
    let isInClosedDirectory = unreadable.contains { $0.hasSuffix("/") && path.hasPrefix($0) }
    return isInClosedDirectory ? nil : Sys.resolvedPath(path)
  }

  func isDirectory(_ path: String) -> Bool { Sys.isDirectory(path) }

  func isLink(_ path: String) -> Bool { Sys.isLink(path) }

  func files(in directory: String) -> [String] {
    (try? Sys.files(below: directory, entriesMax: 4096)) ?? []
  }

  func isReadableByService(_ path: String) -> Bool {
    let mode = (try? FileContents(path: path, bytesMax: 1 << 20))?.mode ?? 0
    return readable.contains(path) || (path.hasPrefix(root + "/") && mode & 0o040 != 0)
  }

  /// The fault that strikes this step.
  private func step() -> Fault? {
    steps += 1
    if steps == secondErrorStep { return .error }
    guard let fault, steps >= fault.step else { return nil }
    return fault.kind != .error || steps == fault.step ? fault.kind : nil
  }

  func perform(_ operation: FileOperation) throws(CommandError) {
    switch (step(), operation) {
    case (.some(let kind), .create(let path, let content)):
      if kind != .kill || steps == fault?.step {
        let half = Array(content.bytes.prefix(content.bytes.count / 2))
        try disk.perform(.create(path, FileContent(bytes: half, access: content.access)))
      }
      throw Self.failure("cannot write \(path)")
    case (.error, _), (.kill, _): throw Self.failure("cannot change a file")
    case (.fullDisk, _), (nil, _): try disk.perform(operation)
    }
    if case .rename(_, let path) = operation { operations.append("rename \(path)") }
  }

  func flush(_ scope: FlushScope, at path: String) throws(CommandError) {
    guard canFlush else { throw Self.failure("Input/output error") }
    operations.append("\(scope == .file ? "fsync" : "syncfs") \(path)")
  }

  func userID(of user: String) -> UInt32? { UInt32(user) ?? users[user]?.id }
  func groupID(of group: String) -> UInt32? { UInt32(group) ?? groupIDs[group] }

  func homeDirectory(ofUser user: String) -> String? { userID(of: user).flatMap { homes[$0] } }

  func groups(ofUser user: String, primaryGroup: UInt32?) -> [UInt32] {
    guard let entry = users.values.first(where: { $0.id == userID(of: user) }) else { return [] }
    return [primaryGroup ?? entry.groups[0]] + entry.groups.dropFirst()
  }

  func units(_ names: [String]) throws(CommandError) -> [SystemdUnit] {
    if let unitWhoseQueryFails, names.contains(unitWhoseQueryFails) {
      throw Self.failure("systemctl has failed")
    }
    return names == SystemdUnit.vaultServices
      ? vaultUnits : names.compactMap(systemd.show).filter(\.exists)
  }

  func systemctl(_ words: [String]) throws(CommandError) {
    let fault = step()
    if fault == .kill { throw Self.failure("killed") }
    systemctlCalls.append(words.joined(separator: " "))
    operations.append("systemctl \(words[0])")
    if fault == .error {
      if words[0] == "restart" { systemd.stop(SystemdUnit.service) }
      throw Self.failure("systemctl has failed")
    }
    try changeSystemd { systemd throws(CommandError) in try systemd.run(words, on: self) }
  }

  func expandedInvocation() -> Invocation? {
    guard canRunUnits else { return nil }
    let variables = variables
    let words = variables["OPTIONS"]?.split(separator: " ") ?? []
    return Invocation(
      arguments: words.map(String.init), environment: variables,
      workingDirectory: systemd.show(SystemdUnit.service).map(workingDirectory) ?? "/",
      hasWrapper: hasWrapper)
  }

  func openAsService(_ paths: [String]) throws(CommandError) -> [Int32]? {
    guard canRunUnits else { return nil }
    triedFiles = Dictionary(uniqueKeysWithValues: paths.map { ($0, self[file: $0] ?? "") })
    guard let openErrors else { throw Self.failure("systemd could not run a copy of the service") }
    return paths.map { path in openErrors.first { path.hasPrefix($0.key) }?.value ?? 0 }
  }

  func runAsService(_ command: ServiceCommand) throws(CommandError) -> CommandResult {
    if command == .diagnose {
      // As the real one, which needs the files for Consul and the nodes to begin.
      let needed = [FileKind.vaultAuthorities, .consulAuthorities, .consulToken].flatMap {
        $0.paths(in: layout)
      }
      if let path = needed.first(where: { variables.values.contains($0) && !exists($0) }) {
        return CommandResult(status: 66, errors: "\(path): cannot be read")
      }
      return CommandResult(output: jsonLine(DiagnosticReport(checks: diagnosis)))
    }
    let fault = step()
    if fault == .error || fault == .kill { throw Self.failure("systemd has failed") }
    if variables.values.contains(where: { openErrors?[$0] != nil }) {
      return CommandResult(status: 66, errors: "cannot be read")
    }
    let isForbidden = lines(in: layout.environmentFile).contains(Self.forbiddenSetting)
    return isForbidden ? CommandResult(status: 71, errors: "Permission denied") : loadSettings()
  }

  /// As a start does, with the files as they are now.
  func loadSettings() -> CommandResult {
    let variables = variables
    let values = variables.values.flatMap { listItems($0, splitsWords: false) }
    let paths = Set(values + configuredPairs.joined()).filter { $0.hasPrefix("/") }.sorted()
    let input = lines(in: layout.environmentFile) + paths.map { self[file: $0] ?? "missing" }
    if let known = loadResults[input] { return known }
    var result = CommandResult()
    let arguments = shellWords(in: variables["OPTIONS"] ?? "") ?? []
    do {
      let settings = Settings(arguments: arguments, environment: variables)
      _ = try DaemonConfiguration(settings).tls?.load(tickets: TicketKeyRing())
    } catch {
      result = CommandResult(status: 78, errors: "\(error)")
    }
    loadResults[input] = result
    return result
  }

  func jobs() throws(CommandError) -> Jobs {
    guard let listedJobs else { throw Self.failure("no connection") }
    return Jobs(listed: listedJobs)
  }

  func leave(_ marker: RestartHandover.Marker, text: String, in handover: RestartHandover)
    throws(SystemError)
  {
    guard markers != nil else { throw SystemError("open", code: EROFS) }
    markers?[marker] = text
  }

  func remove(_ marker: RestartHandover.Marker, from handover: RestartHandover) -> Bool {
    markers?.removeValue(forKey: marker) != nil
  }

  func discover(_ configuration: DaemonConfiguration, timeLimit: Duration) -> ClusterFinding {
    duringDiscovery?()
    // Set-up tries the new settings first.
    var finding = discoveredWith.isEmpty ? finding : presentFinding ?? finding
    discoveredWith.append(configuration)
    // Only a probe shows a node's cluster.
    if !configuration.probesNodes { finding.clusters = [] }
    finding.seeds = configuration.settings.values(of: .vaultSeed)
    return finding
  }

  func addresses(of name: String) -> [SocketAddress] {
    if name == "typo" { return [] }
    return [SocketAddress(numeric: name, port: 0) ?? SocketAddress(ipv4: 0xC000_0201, port: 0)]
  }

  func listeners(on address: SocketAddress) -> Set<UInt32>? { listeners[address.port] }
  func hasProgram(_ name: String) -> Bool { hasCurl }
  func listeningPorts(ofProcess pid: Int32) -> Set<UInt16>? { systemd.process?.ports }

  func lock(waits: Bool) throws(CommandError) -> Bool {
    hasAskedForLock = true
    if isLocked, waits { throw Self.failure("waited for the lock") }
    return !isLocked
  }

  func sleep(seconds: UInt32) {
    sleptSeconds += seconds
    if sleptSeconds == secondsUntilTarget { systemd.hasTarget = true }
  }

  func ignoreSignals() {}
  func say(_ line: String) { output.append(line) }
  func complain(_ line: String) { output.append(line) }
}
