@testable import Discovery
import Redirect
import Synchronization
import Sys
import TestSupport

/// A watcher with its thread and libcurl, and the nodes that it publishes, in order.
final class LiveFixture {
  let cell: ActiveNodeCell
  let logged = LogCapture()
  let watcher: DiscoveryThread
  private let changes = Changes()

  /// The authorities that the watcher has published, and that the test has not read yet.
  private final class Changes: Sendable {
    let unread = Mutex<[String?]>([])
  }

  init(
    _ configuration: DiscoveryConfiguration, time: TimeSource = .system,
    findHosts: @escaping @Sendable () -> LocalHosts = LocalHosts.current
  ) {
    let cell = ActiveNodeCell(status: DiscoveryStatus(source: .consul), time: time)
    // Observers also run when a node becomes suspect or changes state. Skip those calls.
    let last = Mutex<ActiveNodeSnapshot.Change?>(nil)
    cell.observe { [changes] in
      let change = cell.load().changes.last
      let previous = last.withLock { exchange(&$0, with: change) }
      guard previous != change else { return }
      changes.unread.withLock { $0.append(change?.node?.target.authority) }
    }
    self.cell = cell
    watcher = DiscoveryThread(
      configuration, cell: cell, log: logged.log, time: time, findHosts: findHosts)
  }

  static func consul(
    _ addresses: [String], environment: [String: String] = [:], wait: Duration = .seconds(60)
  ) throws -> LiveFixture {
    let address = addresses.joined(separator: ",")
    let source = try ConsulSettings(
      access: try ConsulAccess(address: address, environment: Environment(environment)),
      rules: SelectionRules(), pollInterval: .milliseconds(1), wait: wait)
    return LiveFixture(DiscoveryConfiguration(source: .consul(source), version: "1.2.3"))
  }

  /// Waits for the next publication. Returns the node's authority, or nil for no node.
  func nextChange() throws -> String? {
    try waitUntil("a publication") { changes.unread.withLock { !$0.isEmpty } }
    return changes.unread.withLock { $0.removeFirst() }
  }
}
