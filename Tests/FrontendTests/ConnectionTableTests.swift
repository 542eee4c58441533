import Glibc
import HTTP1
import Sys
import Testing

@testable import Frontend

struct ConnectionTableTests {
  private let pool = BufferPool(faults: Faults())

  private func connection(_ reserved: (slot: Int, token: UInt64)) throws -> Connection {
    let descriptor = FileDescriptor(owning: try #require(Int32?(dup(0))))
    return Connection(
      StreamSocket(descriptor: descriptor), slot: reserved.slot, token: reserved.token, id: 1,
      listenerIndex: 0, peer: SocketAddress(ipv4: 0x7F00_0001, port: 1), phase: .readingHead(.due),
      since: .now(), pool, FrontendLimits())
  }

  @Test func anEventForAConnectionThatIsGoneFindsNobody() throws {
    let table = ConnectionTable(ParkingLot(pool: pool, limits: FrontendLimits()))
    let first = try connection(table.reserve())
    table.insert(first)
    #expect(table.find(token: first.token) === first)
    let (isRemoved, isRemovedAgain) = (table.remove(first), table.remove(first))
    #expect(isRemoved && !isRemovedAgain)
    #expect(table.find(token: first.token) == nil)
    let second = try connection(table.reserve())
    table.insert(second)
    #expect(second.slot == first.slot && second.token != first.token)
    #expect(table.find(token: first.token) == nil)
    #expect(table.find(token: second.token) === second)
    #expect(table.find(slot: 99) == nil)
  }

  @Test func theLongestIdleIsFoundFirst() throws {
    let table = ConnectionTable(ParkingLot(pool: pool, limits: FrontendLimits()))
    #expect(table.first(.idle) == nil)
    let all = try (0..<4).map { _ in
      let connection = try connection(table.reserve())
      table.insert(connection)
      return connection
    }
    #expect(table.first(.idle) == nil)
    for connection in all { table.move(connection, to: .idle) }
    #expect(table.first(.idle) === all[0] && table.first(.idle, youngest: true) === all[3])
    table.move(all[0], to: .held)
    table.move(all[1], to: nil)
    #expect(table.first(.idle) === all[2])
    table.move(all[1], to: .idle)
    #expect(table.first(.idle) === all[2])
    _ = table.remove(all[2])
    #expect(table.first(.idle) === all[3])
    #expect(table.all(.held).map(\.slot) == [0] && table.count(.idle) == 2)
    #expect(table.count == 3 && table.all.count == 3)
  }
}

struct SlotListsTests {
  /// Compares the lists with a simple model while connections move at random.
  @Test func theListsAreWhatWasDoneToThem() {
    let lists = SlotLists()
    lists.grow(to: 20)
    let some: [SlotLists.List] = [
      .idle, .held, .waiting(.low, .resuming), .waiting(.extreme, .retried),
    ]
    var model = Dictionary(uniqueKeysWithValues: some.map { ($0, [Int]()) })
    var generator = SystemRandomNumberGenerator()
    for _ in 0..<5000 {
      let slot = Int.random(in: 0..<20, using: &generator)
      let list = (some + [nil]).randomElement(using: &generator) ?? nil
      lists.move(slot, to: list)
      for key in model.keys { model[key]?.removeAll { $0 == slot } }
      if let list { model[list]?.append(slot) }
      for (key, slots) in model {
        #expect(lists.all(key) == slots)
        #expect(lists.oldest(key) == slots.first && lists.youngest(key) == slots.last)
      }
      #expect(lists.count(.idle) == model[.idle]?.count)
      #expect(lists.count(.held) == model[.held]?.count)
    }
  }
}
