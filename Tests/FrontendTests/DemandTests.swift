import Sys
import Testing

@testable import Frontend

struct DemandTests {
  private let hashes = AddressHashes()
  private var counter: DemandCounter
  private let client = SocketAddress(ipv4: 0xC000_0201, port: 1)

  init() {
    counter = DemandCounter(hashes, now: .zero)
  }

  /// A second of as many connections as eight workers can serve, each from another address.
  @Test(arguments: [1, 8]) func moreWorkersHaveMoreCounters(workers: Int) throws {
    let wakeups = try (0..<workers).map { _ in try Wakeup() }
    let admission = Admission(FrontendLimits(), wakeups: wakeups)
    var counter = admission.demands.withLock { $0 }
    for _ in 0..<20 { _ = counter.add(client, weight: 1, now: .zero) }
    let low = (0..<32_000 as Range<UInt32>).map { number in
      counter.add(SocketAddress(ipv4: 0x0B00_0000 + number, port: 1), weight: 1, now: .zero)
    }.suffix(1000).count { $0 == .low }
    #expect((low > 990) == (workers == 8) && counter.busyCount == 1)
    #expect(zip(counter.busy, admission.hashes(client)).allSatisfy { row, place in row[place] })
  }

  @Test mutating func itRisesWithTheConnections() {
    let demands = (1...100).map { _ in counter.add(client, weight: 1, now: .zero) }
    #expect(demands[..<3].allSatisfy { $0 == .low })
    #expect(demands[3..<15].allSatisfy { $0 == .raised })
    #expect(demands[15..<63].allSatisfy { $0 == .high })
    #expect(demands[63...].allSatisfy { $0 == .extreme })
  }

  @Test mutating func itFades() {
    for _ in 0..<64 { _ = counter.add(client, weight: 1, now: .zero) }
    // Each second leaves half: 32, and with the new ones 16, then 8 and 4.
    let demands = (1...5).map { counter.add(client, weight: 1, now: .zero + .seconds($0)) }
    #expect(demands == [.high, .high, .raised, .raised, .low])
    for _ in 0..<1000 { _ = counter.add(client, weight: 100, now: .zero + .seconds(9)) }
    #expect(counter.add(client, weight: 1, now: .zero + .seconds(3600)) == .low)
  }

  @Test mutating func aSteadyClientIsNeverBusy() {
    for second in 0..<100 {
      for _ in 0..<2 {
        #expect(counter.add(client, weight: 100, now: .zero + .seconds(second)) == .low)
      }
    }
  }

  /// Otherwise its old handshakes would wait in a list that comes before that of its new ones.
  @Test(arguments: [(9, Demand.raised), (13, .high), (36, .high), (50, .extreme)])
  mutating func aSteadyClientKeepsItsDemand(eachSecond: Int, demand: Demand) {
    let demands = (0..<20 * eachSecond).map {
      counter.add(client, weight: 1, now: .zero + .seconds($0) / eachSecond)
    }
    #expect(Set(demands[(10 * eachSecond)...]) == [demand])
  }

  @Test(arguments: [1, 0.55, 0.4]) mutating func theGateDoesNotChangeADemand(passing: Double) {
    let demands = (0..<500).map {
      counter.add(client, weight: 1 / passing, now: .zero + .seconds($0) / (50 * passing))
    }
    #expect(Set(demands[400...]) == [.extreme])
  }

  /// Only a busy client's connections were dropped before one has passed.
  @Test mutating func oneStandsForThoseThatWereDropped() {
    for _ in 0..<15 { #expect(counter.add(client, weight: 100, now: .zero) != .high) }
    #expect(counter.add(client, weight: 100, now: .zero) == .high)
    #expect(counter.add(client, weight: 100, now: .zero) == .extreme)
    for _ in 0..<1000 { _ = counter.add(client, weight: .infinity, now: .zero) }
    #expect(counter.add(client, weight: .infinity, now: .zero) == .extreme)
  }

  @Test mutating func aClientBesideHundredsOfBusyOnesIsHardlyEverTakenForBusy() {
    for _ in 0..<300 {
      let busy = SocketAddress(ipv4: .random(in: 0 ... .max), port: 1)
      for _ in 0..<100 { _ = counter.add(busy, weight: 1, now: .zero) }
    }
    let rows = counter.busy
    #expect(rows.allSatisfy { row in (200...300).contains(row.count(where: \.self)) })
    let mistaken = (0..<1000).count { _ in
      let client = SocketAddress(ipv4: .random(in: 0 ... .max), port: 1)
      return zip(rows, hashes(client)).allSatisfy { row, place in row[place] }
    }
    #expect(mistaken < 10)
  }
}

struct HealthCheckersTests {
  private let checkers = HealthCheckers()
  private let memory = HealthCheckers.memory

  private func client(_ number: Int) -> SocketAddress {
    SocketAddress(ipv4: 0xC000_0000 + UInt32(number), port: UInt16(1 + number))
  }

  @Test func eachCheckIsRememberedAnew() {
    for number in 0..<2 { checkers.add(client(number), now: .zero) }
    checkers.add(client(1), now: .zero + .seconds(1))
    let known = { (time: Duration) in
      (0..<3).filter { checkers.contains(client($0), now: .zero + time) }
    }
    #expect(known(memory - .seconds(1)) == [0, 1])
    #expect(known(memory) == [1])
    #expect(known(memory + .seconds(1)) == [])
  }

  @Test func anIPv6NetworkIsOne() {
    checkers.add(SocketAddress(ipv6High: 1 << 61, low: 7, port: 1), now: .zero)
    checkers.add(client(1), now: .zero + .seconds(1))
    #expect(checkers.contains(SocketAddress(ipv6High: 1 << 61, low: 8, port: 2), now: .zero))
    let (network, host) = (
      SocketAddress(ipv6High: 1 << 61, low: 0, port: 0), SocketAddress(ipv4: 0xC000_0001, port: 0)
    )
    #expect(checkers.all(now: .zero) == [network, host])
    #expect(checkers.all(now: .zero + memory) == [host])
  }

  @Test func thoseThatOnlyBeganTLSLeaveRoomForOthers() {
    let count = HealthCheckers.doubtfulMax
    for number in 0..<1000 { checkers.add(client(number), isDoubtful: true, now: .zero) }
    #expect(checkers.all(now: .zero).count == count)
    // One that really asks is none of them any more, and nor is one that is forgotten.
    checkers.add(client(0), now: .zero)
    for number in 1000..<1002 { checkers.add(client(number), isDoubtful: true, now: .zero) }
    #expect(checkers.all(now: .zero).count == count + 1)
    checkers.add(client(1001), isDoubtful: true, now: .zero + memory)
    #expect(checkers.contains(client(1001), now: .zero + memory))
  }

  @Test func onlyWhoChecksAgainIsRegular() {
    for number in [0, 1, 1] { checkers.add(client(number), now: .zero) }
    for number in [2, 3, 3] { checkers.add(client(number), isDoubtful: true, now: .zero) }
    let regular = [1, 3].map { Admission.Client(client($0)).address }
    #expect(Set(checkers.regular(now: .zero)) == Set(regular))
    #expect(checkers.regular(now: .zero + memory).isEmpty)
    checkers.add(client(1), now: .zero + memory)
    #expect(checkers.regular(now: .zero + memory).isEmpty)
  }

  @Test func strangersPushNobodyOut() {
    let count = HealthCheckers.countMax
    for number in 0..<2 * count { checkers.add(client(number), now: .zero) }
    let known = { time in (0..<2 * count).filter { checkers.contains(client($0), now: time) } }
    #expect(known(.zero) == Array(0..<count))
    checkers.add(client(0), now: .zero + .seconds(1))
    // Those that have not asked again leave room.
    checkers.add(client(count), now: .zero + memory)
    #expect(known(.zero + memory) == [0, count])
  }
}

struct StormGateTests {
  private var lane = StormGate.Lane.busy

  /// Lets time pass in which `offered` connections arrive for each `speed` that can be served.
  private mutating func storm(_ offered: Double, speed: Double = 1, seconds: Double = 10) {
    for _ in 0..<Int((10 * seconds).rounded()) {
      // The first update has the counts of half a second.
      let length = lane.turns == 0 ? 500.0 : 100
      lane.arrivals += length * offered * lane.passing
      lane.turns += length * min(speed, offered * lane.passing)
      lane.adapt(isCrowded: true)
    }
  }

  @Test(arguments: [2, 3, 20, 50]) mutating func aLittleMoreThanCanBeServedPasses(offered: Double) {
    storm(offered)
    #expect((1.24...1.65).contains(lane.passing * offered))
    let passing = lane.passing
    storm(offered)
    #expect(lane.passing == passing)
    storm(offered / 1.4)
    #expect(lane.passing > passing)
  }

  /// Each rise costs seconds of excess.
  @Test mutating func theShareSettlesOnACoreWhoseSpeedChanges() {
    var shares: Set<Double> = []
    for round in 0..<20 {
      storm(4, speed: round.isMultiple(of: 2) ? 1 : 1.33, seconds: 3)
      if round > 2 { shares.insert(lane.passing) }
    }
    #expect(shares.count == 1)
  }

  /// To accept everything takes a quarter of the time at first.
  @Test mutating func theFirstShareNeedsNoRise() {
    storm(3, speed: 0.75, seconds: 0.1)
    for _ in 0..<100 {
      let passing = lane.passing
      storm(3, seconds: 0.1)
      #expect(lane.passing <= passing && passing < 1)
    }
  }

  @Test mutating func itFollowsASlowerCoreOnlyIfThatLasts() {
    storm(3)
    let passing = lane.passing
    storm(3, speed: 0.5, seconds: 0.2)
    #expect(lane.passing == passing)
    storm(3, speed: 0.5, seconds: 3)
    #expect(lane.passing < 0.85 * passing)
    storm(3, speed: 0.5, seconds: 30)
    #expect((1.24...1.65).contains(lane.passing * 3 / 0.5))
  }

  /// - Parameter offered: the lower one lets all pass.
  @Test(arguments: [6, 1.8]) mutating func thoseWhoTryAgainAreKnownAndDoNotUndoARise(
    offered: Double
  ) {
    storm(offered)
    let before = lane.passing
    #expect(lane.retriedLots == nil)
    while lane.passing == before { storm(offered, speed: 1.8, seconds: 0.1) }
    let risen = lane.passing
    storm(offered * 4, speed: 1.8, seconds: 1.1)
    #expect(lane.passing == risen && lane.retriedLots == before..<risen)
    storm(offered * 4, speed: 1.8, seconds: 0.1)
    #expect(lane.passing == risen && lane.retriedLots == nil)
    storm(offered * 4, speed: 1.8, seconds: 1)
    #expect(lane.passing < risen)
  }

  /// Clients decide the counts, and a range whose ends are the wrong way round would trap.
  @Test mutating func noCountsGiveAnImpossibleShare() {
    let counts: [Double] = [0, 0, 1, 2, 3, 100, 120, 150, 200, 1e6]
    for _ in 0..<100_000 {
      lane.arrivals += counts.randomElement() ?? 0
      lane.turns += counts.randomElement() ?? 0
      lane.adapt(isCrowded: Int.random(in: 0..<30) > 0)
      let lots = lane.retriedLots ?? 0..<lane.passing
      guard (0.02...1).contains(lane.passing), lane.arrivals.isFinite, !lots.isEmpty,
        lots.upperBound == lane.passing
      else {
        Issue.record("\(lane)")
        return
      }
    }
  }

  @Test mutating func someAlwaysPass() {
    storm(100_000)
    #expect(lane.passing == 0.02)
    lane = .low
    storm(100_000)
    #expect(lane.passing == 0.25)
  }

  @Test mutating func itOpensWithinASecondWhenNobodyWaits() {
    storm(100_000)
    for _ in 0..<7 { lane.adapt(isCrowded: false) }
    #expect(lane.passing == 1)
  }
}

struct MemoryReturnTests {
  private var memory = MemoryReturn()

  @Test mutating func itIsDueWhenHalfOfTheHandshakesHaveEnded() {
    let steps = [(1000, 1000), (501, 0), (150, 0), (51, 0), (50, 0)].map { now, begun in
      memory.isDue(connections: 9000, handshakes: now, of: begun)
    }
    #expect(steps == [false, false, true, false, true])
  }

  @Test mutating func andWhenTheProcessHasGrownByAQuarterAndEightMebibytes() {
    let steps = [16, 23, 24, 100, 124, 80, 100].map { memory.hasGrown(to: UInt64($0) << 20) }
    #expect(steps == [false, false, true, true, false, false, true])
  }
}
