import Sys

/// Doubly linked lists of connection slots, each slot with a time. A slot is in at most one list,
/// and every operation takes constant time.
struct SlotLists<List: CaseIterable & RawRepresentable<Int>> {
  /// Each list is a ring through its head. The heads are the first nodes, and the slots follow.
  private struct Node {
    var older: Int32
    var newer: Int32
    var list: List?
    var time = MonotonicTime.zero
  }

  private var nodes: [Node] = []
  private var counts: [Int]
  private(set) var total = 0

  init() {
    counts = List.allCases.map { _ in 0 }
    grow(to: counts.count)
  }

  func count(_ list: List) -> Int { counts[list.rawValue] }

  func list(of slot: Int) -> List? { index(slot) < nodes.count ? nodes[index(slot)].list : nil }

  /// The time with which a listed slot was added.
  func time(of slot: Int) -> MonotonicTime { nodes[index(slot)].time }

  func oldest(_ list: List) -> Int? { slot(nodes[list.rawValue].newer) }
  func newest(_ list: List) -> Int? { slot(nodes[list.rawValue].older) }

  /// The slots of a list, the oldest first.
  func slots(_ list: List) -> some Sequence<Int> {
    sequence(state: list.rawValue) { node in
      node = Int(nodes[node].newer)
      return slot(Int32(node))
    }
  }

  /// Moves a slot to the new end of a list.
  mutating func append(_ slot: Int, to list: List, time: MonotonicTime) {
    remove(slot)
    insert(slot, into: list, time: time, after: nodes[list.rawValue].older)
  }

  /// Moves a slot to the old end of a list.
  mutating func prepend(_ slot: Int, to list: List, time: MonotonicTime) {
    remove(slot)
    insert(slot, into: list, time: time, after: Int32(list.rawValue))
  }

  mutating func remove(_ slot: Int) {
    guard let list = list(of: slot) else { return }
    let node = nodes[index(slot)]
    nodes[Int(node.older)].newer = node.newer
    nodes[Int(node.newer)].older = node.older
    nodes[index(slot)].list = nil
    counts[list.rawValue] -= 1
    total -= 1
  }

  private mutating func insert(
    _ slot: Int, into list: List, time: MonotonicTime, after older: Int32
  ) {
    let (index, newer) = (index(slot), nodes[Int(older)].newer)
    grow(to: index + 1)
    nodes[index] = Node(older: older, newer: newer, list: list, time: time)
    nodes[Int(older)].newer = Int32(index)
    nodes[Int(newer)].older = Int32(index)
    counts[list.rawValue] += 1
    total += 1
  }

  private mutating func grow(to count: Int) {
    while nodes.count < count {
      nodes.append(Node(older: Int32(nodes.count), newer: Int32(nodes.count)))
    }
  }

  private func index(_ slot: Int) -> Int { slot + counts.count }
  private func slot(_ index: Int32) -> Int? {
    index < counts.count ? nil : Int(index) - counts.count
  }
}
