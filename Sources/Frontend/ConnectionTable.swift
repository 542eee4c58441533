/// The connections of one worker, by slot. Slots are reused. Each connection in a slot has another
/// generation in its token, so an event for a closed connection finds nothing.
final class ConnectionTable {
  private struct Place {
    var connection: Connection?
    var generation: UInt32 = 0
  }

  private var places: [Place] = []
  private var freeSlots: [Int] = []
  private let lists = SlotLists()
  private var parked: ParkingLot
  private(set) var count = 0

  init(_ parked: ParkingLot) {
    self.parked = parked
  }

  /// Returns a free slot, and the token for registering the connection that will use it.
  func reserve() -> (slot: Int, token: UInt64) {
    let slot: Int
    if let free = freeSlots.popLast() {
      slot = free
    } else {
      slot = places.count
      places.append(Place())
      lists.grow(to: places.count)
    }
    return (slot, token(of: slot))
  }

  private func token(of slot: Int) -> UInt64 {
    UInt64(places[slot].generation) << 32 | UInt64(slot)
  }

  /// Adds a connection in the slot that was reserved for it.
  func insert(_ connection: Connection) {
    places[connection.slot].connection = connection
    count += 1
  }

  /// Removes a connection; false where it is not in the table. The next connection in its slot gets
  /// another token.
  func remove(_ connection: Connection) -> Bool {
    guard places[connection.slot].connection === connection else { return false }
    lists.move(connection.slot, to: nil)
    let generation = places[connection.slot].generation
    places[connection.slot] = Place(generation: (generation &+ 1) & 0x7FFF_FFFF)
    freeSlots.append(connection.slot)
    count -= 1
    return true
  }

  /// The connection that an event's token belongs to; nil where it is closed.
  @inline(__always)
  func find(token: UInt64) -> Connection? {
    let slot = Int(token & 0xFFFF_FFFF)
    guard slot < places.count else { return nil }
    let place = places[slot]
    return place.generation == UInt32(token >> 32) ? place.connection ?? unpark(slot) : nil
  }

  func find(slot: Int) -> Connection? {
    slot < places.count ? places[slot].connection ?? unpark(slot) : nil
  }

  /// A copy of the list of all connections.
  var all: [Connection] { places.indices.compactMap(find(slot:)) }

  // MARK: Parking

  /// Frees the objects of a connection until it is looked for, if `ParkingLot` takes it. One that
  /// somebody still refers to stays as it is: there are never two objects for one connection.
  func park(token: UInt64) {
    guard let slot = find(token: token)?.slot, var connection = places[slot].connection.take()
    else { return }
    let isParked = isKnownUniquelyReferenced(&connection) && parked.park(connection)
    if !isParked { places[slot].connection = connection }
  }

  @inline(never)
  private func unpark(_ slot: Int) -> Connection? {
    let connection = parked.take(slot: slot, token: token(of: slot))
    places[slot].connection = connection
    return connection
  }

  // MARK: Lists

  /// Moves a connection to a list as its youngest or its oldest, or to none.
  func move(_ connection: Connection, to list: SlotLists.List?, asOldest: Bool = false) {
    lists.move(connection.slot, to: list, asOldest: asOldest)
  }

  func count(_ group: SlotLists.Group) -> Int { lists.count(group) }

  /// The number of held requests.
  var heldCount: Int { count(.held) + count(.left) }

  /// A copy of a list, the oldest connection first.
  func all(_ list: SlotLists.List) -> [Connection] {
    lists.all(list).compactMap(find(slot:))
  }

  /// The connection that was added to the list first; with `youngest`, the one that was added last.
  func first(_ list: SlotLists.List, youngest: Bool = false) -> Connection? {
    (youngest ? lists.youngest(list) : lists.oldest(list)).flatMap(find(slot:))
  }
}

/// Lists of connection slots, the oldest first, by what the connections wait for. A slot is in at
/// most one of them. Adding, removing and finding the oldest take the same time for ten slots as
/// for sixty thousand.
///
/// The lists are rings in one table, whose first entries are the heads of the lists. Every request
/// moves its connection twice, so the table is manually allocated: each access to an array inside a
/// class would call Swift's runtime to check that it is exclusive.
@safe
final class SlotLists {
  enum Group: Int32, CaseIterable {
    case idle, held
    /// Held, and the client has finished sending. Most of these have left.
    case left
    /// A request, its answer or the end of the connection is under way.
    case working
    /// The client has sent nothing that the worker could work on.
    case silent
    /// The TLS handshake waits for its turn.
    case waiting
    /// The TLS handshake is begun, and the client must answer.
    case begun
  }

  /// A list: its group, and a rank within it, from 0 to less than `ranks`.
  struct List: Hashable {
    /// One for each `Demand` and `Standing`.
    static let ranks: Int32 = 15
    static let idle = List(.idle)
    static let held = List(.held)
    static let left = List(.left)
    static let working = List(.working)
    static let all = lists(Group.allCases)
    /// The lists of connections that are neither idle nor held.
    static let unfinished = lists([.working, .silent, .waiting, .begun])
    static let unfinishedButWaiting = lists([.working, .silent, .begun])

    /// The index of its head in the table.
    fileprivate let head: Int32

    @inline(__always)
    init(_ group: Group, rank: Int32 = 0) {
      head = group.rawValue * Self.ranks + rank
    }

    fileprivate var group: Int { Int(head / Self.ranks) }

    /// The requests of its connections are held.
    @inline(__always)
    var isHeld: Bool {
      let group = head / Self.ranks
      return group == Group.held.rawValue || group == Group.left.rawValue
    }

    private static func lists(_ groups: [Group]) -> [List] {
      groups.flatMap { group in (0..<ranks).map { List(group, rank: $0) } }
    }
  }

  private struct Entry {
    /// The neighbours in the ring; the entry itself where the slot is in no list.
    var older: Int32
    var younger: Int32
    var list: List?
  }

  private static let listCount = Int32(Group.allCases.count) * List.ranks

  // Owned by this object alone: allocated in `init` and `grow`, freed in `deinit` and `grow`. All
  // `capacity` entries are initialized. Every index below is the head of a list, a slot that `grow`
  // made room for, or a link between those.
  private var entries: UnsafeMutablePointer<Entry>
  private var capacity: Int
  // As `entries`: one count for each group.
  private let counts: UnsafeMutablePointer<Int>

  init() {
    capacity = Int(Self.listCount)
    unsafe entries = .allocate(capacity: capacity)
    unsafe Self.initialize(entries, from: 0, to: capacity)
    unsafe counts = .allocate(capacity: Group.allCases.count)
    unsafe counts.initialize(repeating: 0, count: Group.allCases.count)
  }

  deinit {
    unsafe entries.deallocate()
    unsafe counts.deallocate()
  }

  private static func initialize(
    _ entries: UnsafeMutablePointer<Entry>, from first: Int, to end: Int
  ) {
    for index in first..<end {
      let itself = Int32(index)
      unsafe (entries + index).initialize(to: Entry(older: itself, younger: itself))
    }
  }

  /// Makes room for slots below `count`.
  func grow(to count: Int) {
    let needed = count + Int(Self.listCount)
    if needed <= capacity { return }
    let larger = max(needed, 2 * capacity)
    let moved = UnsafeMutablePointer<Entry>.allocate(capacity: larger)
    unsafe moved.moveInitialize(from: entries, count: capacity)
    unsafe Self.initialize(moved, from: capacity, to: larger)
    unsafe entries.deallocate()
    unsafe entries = unsafe moved
    capacity = larger
  }

  /// How many slots are in the lists of a group.
  func count(_ group: Group) -> Int { unsafe counts[Int(group.rawValue)] }

  /// The slot that has been in the list for longest.
  func oldest(_ list: List) -> Int? {
    slot(unsafe entries[Int(list.head)].younger)
  }

  /// The slot that was added to the list last.
  func youngest(_ list: List) -> Int? {
    slot(unsafe entries[Int(list.head)].older)
  }

  /// The slot that was added to the same list after this one.
  func younger(than slot: Int) -> Int? {
    self.slot(unsafe entries[slot + Int(Self.listCount)].younger)
  }

  /// Nil for the head of a list, where the ring closes.
  private func slot(_ index: Int32) -> Int? {
    index < Self.listCount ? nil : Int(index - Self.listCount)
  }

  /// All slots of a list, the oldest first.
  func all(_ list: List) -> [Int] {
    var slots: [Int] = []
    var next = oldest(list)
    while let slot = next {
      slots.append(slot)
      next = younger(than: slot)
    }
    return slots
  }

  /// Removes a slot from its list, and adds it to `list` as the youngest or the oldest; nil: to no
  /// list.
  func move(_ slot: Int, to list: List?, asOldest: Bool = false) {
    let index = slot + Int(Self.listCount)
    let itself = Int32(index)
    let entry = unsafe entries[index]
    unsafe entries[Int(entry.older)].younger = entry.younger
    unsafe entries[Int(entry.younger)].older = entry.older
    if let old = entry.list { unsafe counts[old.group] -= 1 }
    guard let list else {
      unsafe entries[index] = Entry(older: itself, younger: itself)
      return
    }
    let head = unsafe entries[Int(list.head)]
    let (older, younger) = asOldest ? (list.head, head.younger) : (head.older, list.head)
    unsafe entries[index] = Entry(older: older, younger: younger, list: list)
    unsafe entries[Int(older)].younger = itself
    unsafe entries[Int(younger)].older = itself
    unsafe counts[list.group] += 1
  }
}
