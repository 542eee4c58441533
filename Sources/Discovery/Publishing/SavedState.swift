import FoundationEssentials
import Redirect
package import Sys
package import Telemetry

/// What discovery keeps for the next process, in `--state-file`. It holds no secret.
///
/// - The daemon replaces the file atomically on a change, once a minute and at a stop. It writes
///   only a file that is empty or recognizably ours.
/// - Replacing can fail, as on a full disk. If the file then names an outdated target, the daemon
///   overwrites it without that target. If that fails too, the daemon empties the file.
/// - A file that is damaged, of another version or from other discovery options is ignored with a
///   warning.
/// - `--print-target`, `--diagnose`, the setup command and `RestartTrial` never write the file.
///   They also ignore its target, because using that target would hide a fault such as a token that
///   Consul rejects.
///
/// This is a stored format, a JSON object with these keys:
///
/// - `version`: 1.
/// - `options`: the digest of the options that find the nodes and form their URLs.
/// - `target`, if there is one: its `url` and `name`, its registered `address` if any, when it was
///   last `confirmed` in Unix time, and whether a probe has `verified` it. If `verified` is
///   missing, the target counts as verified if there is a `cluster`.
/// - `cluster`, once one is chosen: its `id`, whether it has only ever had a `single` node, and the
///   IDs of other clusters seen `beside` it. The key `addresses` of older files is ignored.
/// - `leaders`: the URLs of past leaders.
/// - `disowned`: the URLs of nodes that are excluded as clones.
package struct SavedState: Codable, Equatable, Sendable {
  struct Target: Codable, Equatable, Sendable {
    let url: String
    let name: String
    /// The node's IP address in Consul.
    let address: String?
    /// When the target was last confirmed, in Unix time.
    var confirmed: Int64
    /// Whether the target has passed a probe. The key is optional in version 1.
    let verified: Bool?
  }

  package struct Invalid: Error {
    package let reason: String
  }

  package static let bytesMax = 64 << 10
  private static let currentVersion = 1

  private var version = currentVersion
  /// The digest of the options that say where the nodes are found.
  package let options: String
  var target: Target?
  var cluster: ClusterRecord?
  var leaders: [String] = []
  var disowned: [String] = []

  package init(options: String) {
    self.options = options
  }

  package init(json: [UInt8], options: String) throws(Invalid) {
    struct Header: Decodable { let version: Int }
    if let header: Header = try? decodeJSON(json), header.version != Self.currentVersion {
      throw Invalid(reason: "it has version \(header.version), of another release")
    }
    guard let state: SavedState = try? decodeJSON(json) else {
      throw Invalid(reason: "it is damaged")
    }
    guard state.options == options else {
      throw Invalid(reason: "it is from other discovery options")
    }
    self = state
  }

  package var json: [UInt8] { Array(jsonLine(self).utf8) }

  /// Ignores `target.confirmed`.
  package func differs(from other: SavedState) -> Bool {
    var copy = self
    if let time = other.target?.confirmed { copy.target?.confirmed = time }
    return copy != other
  }

  /// Whether this older state names a target that is no longer the target in `present`.
  package func hasFormerTarget(comparedTo present: SavedState) -> Bool {
    target != nil && target?.url != present.target?.url
  }

  package var withoutTarget: SavedState {
    var copy = self
    copy.target = nil
    return copy
  }
}

extension SavedState {
  /// The file at `path`, if this program wrote it; nil if there is none.
  package static func replaceableFile(at path: String) throws(ReplaceableFile.Refusal)
    -> FileContents?
  {
    // A file that is too large to use may still be ours.
    try ReplaceableFile.read(path, bytesMax: 4 << 20, followsLink: true, isOurs: isOurs)
  }

  /// Whether this program wrote the file. The format has no magic string, so this looks for its
  /// keys.
  private static func isOurs(_ file: FileContents) -> Bool {
    // Ignore white space, which an editor adds, and zeros, which a power failure can leave.
    let text = file.text.utf8.filter { $0 > 0x20 }
    // Accept a truncated or empty file if it matches the start of a state file. Up to release
    // 3.1.0, `cluster` began with the key `addresses`.
    let openings = [#"{"cluster":{"beside":["#, #"{"cluster":{"addresses":["#, #"{"disowned":["#]
    if openings.contains(where: { zip(text, $0.utf8).allSatisfy(==) }) { return true }
    return [#""leaders":["#, #""options":""#, #""version":"#].allSatisfy { text.contains($0.utf8) }
  }
}

/// The previous process's target, from the state file.
///
/// It is used if the first query to Consul fails or, without Consul, if the first probes fail.
/// While Consul has not responded yet:
///
/// - With probes, the node is probed after a second.
/// - Without probes, clients wait up to 8 s for Consul, since the saved node may be dead.
///
/// `--stale-limit` keeps running, and `--allow-target` and `--cluster-id` are checked again.
///
/// Known limit: the target's name may have moved to another host. If that host rejects probes, its
/// cluster cannot be checked. It then gets clients until a node reports itself active.
struct RestoredTarget {
  let member: Member
  let confirmed: Moment
  let isVerified: Bool
}

extension SavedState {
  /// The saved target; nil if it is invalid, of another cluster than the pin, dated in the future,
  /// or older than `staleLimit`.
  func restoredTarget(pinnedCluster: String?, staleLimit: Duration, now: Moment) -> RestoredTarget?
  {
    guard let target, let url = URLParts(target.url).origin else { return nil }
    guard pinnedCluster == nil || pinnedCluster == cluster?.id else { return nil }
    // The lower bound keeps the arithmetic below from overflowing.
    let fiftyYearsAgo = now.epochSeconds - 50 * 365 * 86_400
    guard (fiftyYearsAgo...now.epochSeconds).contains(target.confirmed) else { return nil }
    let age = Duration.seconds(now.epochSeconds - target.confirmed)
    guard staleLimit == .zero || age < staleLimit else { return nil }

    var member = Member(ActiveNode(target: url, name: sanitized(target.name)))
    member.registeredAddress = target.address.flatMap { SocketAddress(numeric: $0, port: url.port) }
    // Older files lack `verified`. A saved cluster then shows that probes were on, since only
    // probes reveal the cluster.
    let wasProbed = cluster != nil
    return RestoredTarget(
      member: member,
      confirmed: Moment(monotonic: now.monotonic - age, epochSeconds: target.confirmed),
      isVerified: target.verified ?? wasProbed)
  }
}

extension SavedState.Target {
  init(_ member: Member, confirmed: Moment, isVerified: Bool) {
    self.init(
      url: member.target.origin, name: member.node.name, address: member.registeredAddress?.host,
      confirmed: confirmed.epochSeconds, verified: isVerified)
  }
}

extension SavedState {
  /// What the last process saved; `empty` if there is no usable file.
  package static func read(_ path: String, or empty: SavedState, log: Log) -> SavedState {
    let reason: String
    do {
      guard let file = try SavedState.replaceableFile(at: path) else { return empty }
      guard file.count <= SavedState.bytesMax else {
        throw FileContents.Failure.tooLarge(bytesMax: SavedState.bytesMax)
      }
      return try SavedState(json: file.copiedBytes, options: empty.options)
    } catch {
      reason = (error as? SavedState.Invalid)?.reason ?? "it \(error)"
    }
    log.warning(
      .stateFileIgnored, "cannot use --state-file; starting without the saved state",
      metadata: ["path": "\(redacted(path))", "reason": "\(reason)"])
    return empty
  }
}
