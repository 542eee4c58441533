import Serving
import Sys
import TestSupport
import Testing

struct SlotListsTests {
  @Test func randomOperationsMatchAModel() {
    let all = Array(0..<5)
    var lists = SlotLists(lists: all.count)
    var model = all.map { _ in [Int]() }
    var random = SplitMix(seed: 1)
    for _ in 0..<5000 {
      let slot = random.below(20)
      let list = random.pick(all)
      for index in model.indices { model[index].removeAll { $0 == slot } }
      switch random.below(3) {
      case 0:
        lists.move(slot, to: list, time: .zero)
        model[list].append(slot)
      case 1:
        lists.move(slot, to: list, time: .zero, asOldest: true)
        model[list].insert(slot, at: 0)
      default: lists.remove(slot)
      }
      for (list, slots) in zip(all, model) {
        #expect(Array(lists.slots(list)) == slots)
        #expect(lists.count(list) == slots.count)
        #expect(lists.oldest(list) == slots.first)
        #expect(lists.newest(list) == slots.last)
      }
      #expect(lists.total == model.joined().count)
    }
  }
}
