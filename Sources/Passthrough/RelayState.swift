import Redirect
import Synchronization
import Sys
import Telemetry

/// What all event loops of the passthrough port share.
final class RelayState: Sendable {
  let settings: PassthroughSettings
  let cell: ActiveNodeCell
  let limits: SharedLimits
  let bufferBudget: BufferBudget
  /// Breaks connection loops. If the node's address leads back to this port, one client causes an
  /// endless chain of connections that all begin with the same bytes. So this limits how many
  /// connections with the same first bytes (`Opening.fingerprint`) may await a response.
  ///
  /// Plain HTTP has no fingerprint, so its chain runs up to the connection limit. If relays send a
  /// PROXY header, though, the chain ends at once: this port refuses that header, unless it comes
  /// from an address in `--proxy-protocol-from`.
  let awaitingResponse: KeyedSemaphore<Int>
  /// The address that last accepted a connection. It is tried first.
  let lastGood = Mutex<(address: SocketAddress, route: Route?)?>(nil)
  /// Set during a stop, as soon as no relay is open. All event loops then stop accepting.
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
