import Glibc

/// The last answer of a node, and whether it is still reliable.
enum ProbeResult: Equatable, Sendable {
  /// The node has not answered yet.
  case unheard
  case active(ActiveTime)
  /// The node was active, and its next answer is late. A node that is being sealed does not answer
  /// until it is sealed.
  case overdue(ActiveTime)
  /// Vault reports that the node is not active, or the node refuses connections.
  case inactive(HealthState)
  /// The answer does not come from Vault.
  case unclear(HealthState)
  /// The last probes got no answer, or none that can be trusted. `times` of them count against the
  /// node: the fault was not on our side.
  case silent(HealthState, times: Int)

  /// When an active node became active (`active_time` of `/v1/sys/leader`). A node is asked for it
  /// when several report themselves as active. Its last answer stays valid while it is asked again.
  struct ActiveTime: Equatable, Sendable {
    enum Query { case none, due, out }

    var question = Query.none
    /// The node has answered.
    var isTold = false
    /// Nil before the answer, and if the answer has no time.
    var since: UTCTime?

    /// The first answer is still to come.
    var isAwaited: Bool { !isTold && question != .none }

    /// Asks again, because the answer to the open question will not come.
    mutating func repeatQuestion() {
      if question == .out { question = .due }
    }
  }

  /// The word after an answer; `old` is the one before it.
  ///
  /// - Parameter counts: whether a missing answer counts against the node.
  init(_ state: HealthState, after old: ProbeResult, counts: Bool = true) {
    switch state {
    case .active:
      self = .active(old.activeTime ?? ActiveTime())
    case .standby, .disasterRecoverySecondary, .performanceStandby, .strayedStandby, .uninitialized,
      .sealed, .removed, .refusing:
      self = .inactive(state)
    case .unexpected: self = .unclear(state)
    case .unasked: self = .silent(state, times: old.silences)
    case .untrusted, .unreachable, .unknown:
      self = .silent(state, times: old.silences + (counts ? 1 : 0))
    }
  }

  /// How many missing answers count against the node.
  var silences: Int { if case .silent(_, let times) = self { times } else { 0 } }

  /// Nil if the node is not active; setting it has no effect then.
  var activeTime: ActiveTime? {
    get {
      switch self {
      case .active(let time), .overdue(let time): time
      default: nil
      }
    }
    set {
      switch (self, newValue) {
      case (.active, let time?): self = .active(time)
      case (.overdue, let time?): self = .overdue(time)
      default: break
      }
    }
  }

  /// The node reports itself as active, and its next answer is not late.
  var isActive: Bool {
    if case .active = self { true } else { false }
  }

  var state: HealthState {
    switch self {
    case .unheard: .unknown
    case .active, .overdue: .active
    case .inactive(let state), .unclear(let state), .silent(let state, _): state
    }
  }
}

/// A time in the format of RFC 3339, to compare with others: `2026-11-21T22:49:37.123456789Z`, or
/// with an offset. A text that is not a time is earlier than all times.
struct UTCTime: Comparable, Hashable {
  private let nanoseconds: Int64

  init(_ text: String) {
    nanoseconds = Self.parse(Array(text.utf8)) ?? .min
  }

  static func < (left: UTCTime, right: UTCTime) -> Bool {
    left.nanoseconds < right.nanoseconds
  }

  private static func parse(_ text: [UInt8]) -> Int64? {
    func number(_ range: Range<Int>) -> Int64? {
      guard range.upperBound <= text.count else { return nil }
      var value: Int64 = 0
      for byte in text[range] {
        guard (0x30...0x39).contains(byte) else { return nil }
        value = value * 10 + Int64(byte - 0x30)
      }
      return value
    }
    guard let year = number(0..<4), let month = number(5..<7), let day = number(8..<10),
      let hour = number(11..<13), let minute = number(14..<16), let second = number(17..<19),
      (1678...2261).contains(year), (1...12).contains(month), (1...31).contains(day)
    else { return nil }
    var position = 19
    var fraction: Int64 = 0
    if position < text.count, text[position] == UInt8(ascii: ".") {
      var unit: Int64 = 100_000_000
      position += 1
      while let digit = number(position..<position + 1) {
        fraction += digit * unit
        unit /= 10
        position += 1
      }
    }
    guard position < text.count else { return nil }
    var offset: Int64 = 0
    if text[position] != UInt8(ascii: "Z") {
      guard let hours = number(position + 1..<position + 3),
        let minutes = number(position + 4..<position + 6)
      else { return nil }
      offset = (hours * 60 + minutes) * (text[position] == UInt8(ascii: "-") ? -60 : 60)
    }
    var parts = unsafe tm()
    unsafe (parts.tm_year, parts.tm_mon, parts.tm_mday) = (
      Int32(year) - 1900, Int32(month) - 1, Int32(day)
    )
    // timegm(3) gets only a date here, and accepts all of these years.
    let midnight = unsafe Int64(timegm(&parts))
    let seconds = midnight + hour * 3600 + minute * 60 + second - offset
    return seconds * 1_000_000_000 + fraction
  }
}
