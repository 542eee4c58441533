import Serving
import Sys
import Testing

struct SlotListsTests {
  @Test func randomOperationsMatchAModel() {
    let all = Array(0..<5)
    var lists = SlotLists(lists: all.count)
    var model = all.map { _ in [Int]() }
    for _ in 0..<5000 {
      let slot = Int.random(in: 0..<20)
      let list = all[Int.random(in: all.indices)]
      for index in model.indices { model[index].removeAll { $0 == slot } }
      switch Int.random(in: 0..<3) {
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
