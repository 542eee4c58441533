import Sys

/// Keeps connections without their objects, while their TLS handshakes wait in a crowd.
///
/// The newest are begun first, so thousands of others stay for seconds. Their objects would split
/// the heap into small gaps, and OpenSSL's allocations for the rest would cost 40 % more.
///
/// Only `ConnectionTable` uses this. A parked connection keeps its slot, its token, its place in
/// the lists, its deadline and its counts, and whoever looks for it gets an equal one back.
struct ParkingLot {
  /// All that tells one such connection from another.
  private struct Parked: ~Copyable {
    let socket: StreamSocket
    let id: UInt64
    let listenerIndex: Int
    let peer: SocketAddress
    let proxy: ProxyState
    let since, lastProgress: MonotonicTime
    let demand: Demand
    let standing: Standing
    let helloPartsLeft: UInt8
    let isCounted, isHandshakeCounted: Bool
  }

  /// Places for consecutive slots, in one allocation, which is freed with the last connection.
  private final class Row {
    static let length = 64
    var places = InlineArray<64, Parked?> { _ in nil }
    var count = 0
  }

  private let pool: BufferPool
  private let limits: FrontendLimits
  private var rows: [Row?] = []

  /// - Parameters:
  ///   - pool, limits: those of the worker's connections.
  init(pool: BufferPool, limits: FrontendLimits) {
    (self.pool, self.limits) = (pool, limits)
  }

  /// Takes the connection's socket, so the object must not be used any more.
  ///
  /// - Returns: false, and leaves it alone, unless it waits for its first turn, and for nothing
  ///   else.
  mutating func park(_ connection: Connection) -> Bool {
    guard connection.phase.isWaitingForTurn, !connection.transport.hasSession,
      !connection.isQueued, connection.interest == connection.phase.interest
    else { return false }
    let (index, place) = connection.slot.quotientAndRemainder(dividingBy: Row.length)
    while rows.count <= index { rows.append(nil) }
    let row = rows[index] ?? Row()
    rows[index] = row
    row.count += 1
    row.places[place] = Parked(
      socket: connection.transport.takeSocket(), id: connection.id,
      listenerIndex: connection.listenerIndex, peer: connection.peer, proxy: connection.proxy,
      since: connection.since, lastProgress: connection.lastProgress, demand: connection.demand,
      standing: connection.standing, helloPartsLeft: connection.helloPartsLeft,
      isCounted: connection.isCounted, isHandshakeCounted: connection.isHandshakeCounted)
    return true
  }

  /// Removes the connection of a slot from here, and returns it; nil where none is parked.
  mutating func take(slot: Int, token: UInt64) -> Connection? {
    let (index, place) = slot.quotientAndRemainder(dividingBy: Row.length)
    guard index < rows.count, let row = rows[index], let parked = row.places[place].take() else {
      return nil
    }
    row.count -= 1
    if row.count == 0 { rows[index] = nil }
    let connection = Connection(
      parked.socket, slot: slot, token: token, id: parked.id, listenerIndex: parked.listenerIndex,
      peer: parked.peer, phase: .handshaking(.waiting), since: parked.since, pool, limits)
    (connection.proxy, connection.lastProgress) = (parked.proxy, parked.lastProgress)
    (connection.demand, connection.standing) = (parked.demand, parked.standing)
    connection.helloPartsLeft = parked.helloPartsLeft
    connection.isCounted = parked.isCounted
    connection.isHandshakeCounted = parked.isHandshakeCounted
    connection.returnFromParking()
    return connection
  }
}
