package import Sys

/// Doubly linked lists of connection slots, each slot with a time. A slot is in at most one list,
/// and every operation takes constant time.
package struct SlotLists {
  /// Each list is circular, with a sentinel node. In `nodes`, the sentinels come first, and then
  /// one node for each slot.
  private struct Node {
    var older: Int32
    var newer: Int32
    var list: Int8?
    var time = MonotonicTime.zero
  }

  private var nodes: [Node] = []
  private var counts: [Int]
  package private(set) var total = 0

  /// The lists are numbered from 0.
  package init(lists: Int) {
    counts = Array(repeating: 0, count: lists)
    grow(to: lists)
  }

  package func count(_ list: Int) -> Int { counts[list] }

  package func list(of slot: Int) -> Int? {
    index(slot) < nodes.count ? nodes[index(slot)].list.map(Int.init) : nil
  }

  /// The `time` that was last passed to `move` for this slot. The slot must be in a list.
  package func time(of slot: Int) -> MonotonicTime { nodes[index(slot)].time }

  package func oldest(_ list: Int) -> Int? { slot(nodes[list].newer) }
  package func newest(_ list: Int) -> Int? { slot(nodes[list].older) }

  /// The slots of a list, the oldest first.
  package func slots(_ list: Int) -> some Sequence<Int> {
    sequence(state: list) { node in
      node = Int(nodes[node].newer)
      return slot(Int32(node))
    }
  }

  /// Makes a slot the newest of a list or, with `asOldest`, the oldest.
  package mutating func move(_ slot: Int, to list: Int, time: MonotonicTime, asOldest: Bool = false)
  {
    remove(slot)
    let older = asOldest ? Int32(list) : nodes[list].older
    let index = index(slot)
    let newer = nodes[Int(older)].newer
    grow(to: index + 1)
    nodes[index] = Node(older: older, newer: newer, list: Int8(list), time: time)
    nodes[Int(older)].newer = Int32(index)
    nodes[Int(newer)].older = Int32(index)
    counts[list] += 1
    total += 1
  }

  package mutating func remove(_ slot: Int) {
    guard let list = list(of: slot) else { return }
    let node = nodes[index(slot)]
    nodes[Int(node.older)].newer = node.newer
    nodes[Int(node.newer)].older = node.older
    nodes[index(slot)].list = nil
    counts[list] -= 1
    total -= 1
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
