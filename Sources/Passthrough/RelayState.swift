import Redirect
import Synchronization
import Sys
import Telemetry

/// What all loops of the passthrough port share.
final class RelayState: Sendable {
  let settings: PassthroughSettings
  let cell: ActiveNodeCell
  let limits: SharedLimits
  let bufferBudget: BufferBudget
  /// Limits how many connections with the same `Opening.fingerprint` may await the node's first
  /// byte. If the node's address leads back to this port, one client causes an endless chain of
  /// such connections, and this limit ends the chain.
  ///
  /// Plain HTTP has no fingerprint, so only the connection limit bounds its chain. If we send a
  /// PROXY header, the first connection that returns is refused, unless it comes from an address in
  /// `--proxy-protocol-from`.
  let awaitingResponse: KeyedSemaphore<Int>
  /// The address that last accepted a connection. It is tried first.
  let lastGood = Mutex<(address: SocketAddress, route: Route?)?>(nil)
  /// Set during a stop, as soon as no relay is open. All loops then stop accepting.
  let hasDrained = Atomic(false)
  let log: Log
  let accessLog: LogWriter

  init(
    _ settings: PassthroughSettings, cell: ActiveNodeCell, limits: SharedLimits, log: Log,
    accessLog: LogWriter
  ) {
    self.settings = settings
    self.cell = cell
    self.limits = limits
    self.log = log
    self.accessLog = accessLog
    bufferBudget = BufferBudget(bytes: settings.bufferBudgetBytes, autotuningMax: .autotuningMax)
    awaitingResponse = KeyedSemaphore(min(64, max(4, settings.connectionsMax / 4)))
  }
}
