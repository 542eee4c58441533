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
  /// Counts, by their first bytes, the connections to which the node has not sent anything yet. If
  /// the node's address leads back here, one client makes such connections without end. With our
  /// PROXY header, the first one to return is closed. Without it, this limit ends a loop of TLS,
  /// and only the connection limit bounds a loop of plain HTTP.
  let awaitingResponse: KeyedSemaphore<Int>
  /// The address that last accepted a connection. It is tried first.
  let lastGood = Mutex<(address: SocketAddress, route: Route?)?>(nil)
  /// During a stop: at one moment no relay was open, so all loops stop accepting.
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
