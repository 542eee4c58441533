@testable import Discovery
import Redirect
import Synchronization
import Sys

/// A watcher with its thread and libcurl, and the nodes that it publishes, in order.
final class LiveFixture {
  let cell: ActiveNodeCell
  let logged = LogCapture()
  let watcher: DiscoveryThread
  private var changes: AsyncStream<String?>.Iterator

  init(
    _ configuration: DiscoveryConfiguration, time: TimeSource = .system,
    findHosts: @escaping @Sendable () -> LocalHosts = LocalHosts.current
  ) {
    let cell = ActiveNodeCell(status: DiscoveryStatus(source: .consul), time: time)
    let (stream, continuation) = AsyncStream.makeStream(of: String?.self)
    // Observers also run when a node becomes suspect or changes state. Skip those calls.
    let last = Mutex<ActiveNodeSnapshot.Change?>(nil)
    cell.observe {
      let change = cell.load().changes.last
      let previous = last.withLock { exchange(&$0, with: change) }
      guard previous != change else { return }
      continuation.yield(change?.node?.target.authority)
    }
    self.cell = cell
    changes = stream.makeAsyncIterator()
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
  func nextChange() async -> String? {
    await changes.next() ?? nil
  }
}
