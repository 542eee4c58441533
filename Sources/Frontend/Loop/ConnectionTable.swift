import Serving
import Sys

/// The connections of one worker, by slot and by state.
final class ConnectionTable {
  /// Within each list, the connection that has waited longest for progress comes first. A queued
  /// handshake is in the `HandshakeQueue` instead.
  enum List: Int, CaseIterable {
    case idle
    /// The server has started the TLS handshake, and the client must continue it.
    case handshaking
    /// Any other connection that waits for its client.
    case active
    case held
    /// Held, and the client has shut down its sending side. Most of these have disconnected.
    case heldHalfClosed
  }

  private struct Slot {
    var connection: Connection?
    /// Part of the poller token, so that an event for a closed connection does not reach the next
    /// connection in this slot.
    var generation: UInt32 = 0
  }

  /// How many of the oldest connections in each list `longestStalled` examines.
  private static let searchLength = 16

  private var slots: [Slot] = []
  private var freeSlots: [Int] = []
  private var lists = SlotLists(lists: List.allCases.count)
  private(set) var count = 0

  /// Adds the connection that `make` creates for a free slot and its poller token.
  func insert(_ make: (_ slot: Int, _ token: UInt64) -> Connection) -> Connection {
    let slot = freeSlots.popLast() ?? slots.count
    if slot == slots.count { slots.append(Slot()) }
    let connection = make(slot, UInt64(slots[slot].generation) << 32 | UInt64(slot))
    slots[slot].connection = connection
    count += 1
    return connection
  }

  /// - Returns: false if the connection was already removed.
  func remove(_ connection: Connection) -> Bool {
    let slot = connection.slot
    guard slots[slot].connection === connection else { return false }
    lists.remove(slot)
    // The generation has 31 bits, because the highest bit of a token marks a listener.
    slots[slot] = Slot(generation: (slots[slot].generation &+ 1) & 0x7FFF_FFFF)
    freeSlots.append(slot)
    count -= 1
    return true
  }

  /// Nil if the connection is closed.
  @inline(__always)
  func find(token: UInt64) -> Connection? {
    let slot = Int(token & 0xFFFF_FFFF)
    guard slot < slots.count, slots[slot].generation == UInt32(token >> 32) else { return nil }
    return slots[slot].connection
  }

  func find(slot: Int) -> Connection? { slots[slot].connection }

  var all: [Connection] { slots.compactMap(\.connection) }

  /// The tokens of a list, the oldest first.
  func tokens(_ list: List) -> [UInt64] {
    lists.slots(list.rawValue).compactMap { find(slot: $0)?.token }
  }

  func count(_ list: List) -> Int { lists.count(list.rawValue) }
  var heldCount: Int { count(.held) + count(.heldHalfClosed) }

  /// Moves a connection to the list and position that its state calls for.
  ///
  /// - Parameter stalledBefore: a connection without progress since this time goes to the oldest
  ///   end of its list, where eviction looks first. Otherwise a client could avoid eviction by
  ///   sending its ClientHello byte by byte: each byte moves the connection to the handshake queue,
  ///   from which it would return as the newest of its list.
  func update(_ connection: Connection, stalledBefore: MonotonicTime) {
    let slot = connection.slot
    let time = connection.lastProgress
    guard let list = Self.list(of: connection)?.rawValue else { return lists.remove(slot) }
    if lists.list(of: slot) == list, lists.time(of: slot) == time { return }
    lists.move(slot, to: list, time: time, asOldest: time < stalledBefore)
  }

  static func list(of connection: Connection) -> List? {
    switch connection.phase {
    case .handshakeQueued, .closed: nil
    case .handshaking: connection.transport.hasSession ? .handshaking : .active
    case .readingHead(.idle): .idle
    case .holding(let isHalfClosed): isHalfClosed ? .heldHalfClosed : .held
    case .readingProxyHeader, .readingHead, .writingResponse, .discardingBody, .lingering: .active
    }
  }

  /// The connection that has waited longest for its client. Connections with pending input are
  /// skipped, because they wait for the worker.
  var longestStalled: Connection? {
    [List.idle, .handshaking, .active].compactMap { list in
      lists.slots(list.rawValue).prefix(Self.searchLength).compactMap(find(slot:))
        .first { !$0.hasPendingInput }
    }.min { $0.lastProgress < $1.lastProgress }
  }
}
