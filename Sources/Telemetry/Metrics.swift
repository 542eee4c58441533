public import Synchronization
import Sys

/// All metric collectors. They run only on a scrape.
package final class MetricsRegistry: Sendable {
  private let collectors = Mutex<[@Sendable () -> [MetricFamily]]>([])

  package init() {}

  /// Adds a collector. It runs on the thread that serves the scrape, and must not block that
  /// thread. So it may only read atomics, and state that is locked briefly.
  package func register(_ collector: @escaping @Sendable () -> [MetricFamily]) {
    collectors.withLock { $0.append(collector) }
  }

  /// Runs the collectors, and formats their metrics. Families with the same name are merged.
  package func render(as format: MetricsFormat = .prometheus) -> [UInt8] {
    var families: [MetricFamily] = []
    var indices: [String: Int] = [:]
    for family in collectors.withLock({ $0 }).flatMap({ $0() }) {
      if let index = indices[family.name] {
        families[index].samples += family.samples
      } else {
        indices[family.name] = families.count
        families.append(family)
      }
    }
    return format.text(of: families)
  }
}

/// A snapshot of a metric with all its samples.
package struct MetricFamily: Sendable {
  /// The name without its prefix `vault_redirector_`. Names that begin with `process_` get no
  /// prefix, because all programs share them.
  package let name: String
  package let help: String
  package let kind: MetricKind
  /// One sample for each combination of labels.
  package fileprivate(set) var samples: [MetricSample]

  package init(_ name: String, _ kind: MetricKind, help: String, _ samples: [MetricSample]) {
    self.name = name
    self.kind = kind
    self.help = help
    self.samples = samples
  }

  /// A histogram, summed over all threads.
  package init(_ name: String, help: String, _ histograms: [DurationHistogram]) {
    self.init(name, .histogram, help: help, DurationHistogram.samples(histograms))
  }
}

package enum MetricKind: String, Sendable {
  case counter, gauge, histogram
}

package struct MetricSample: Sendable {
  /// Label names and values in the order in which they are written. Values are escaped when they
  /// are written.
  package let labels: [(name: String, value: String)]
  package let value: Double
  /// What follows the family's name, such as `_bucket`; empty except in a histogram.
  private(set) var suffix = ""

  package init(_ value: Double, _ labels: [(name: String, value: String)] = []) {
    self.labels = labels
    self.value = value
  }

  fileprivate init(
    _ value: Double, _ labels: [(name: String, value: String)] = [], suffix: String
  ) {
    self.init(value, labels)
    self.suffix = suffix
  }
}

/// Counters for each case of `Label`. One thread adds to them, and any thread may read them.
///
/// Because only one thread adds, a plain load and store is enough, without a lock or a bus-locked
/// instruction. Code that counts on several threads needs one of these for each thread, and sums
/// them up when they are read.
@usableFromInline
package final class Counters<Label: Sendable>: Sendable {
  @usableFromInline let counts: InlineArray<64, Atomic<UInt64>>

  /// All counters start at 0. `Label` must be an enum without payloads, of 2 to 64 cases; a debug
  /// build traps otherwise.
  package init() where Label: CaseIterable {
    counts = InlineArray { _ in Atomic<UInt64>(0) }
    assert(
      Label.allCases.count <= counts.count, "a label type has more cases than there are counters")
    assert(
      Label.allCases.map(Self.index) == Array(0..<Label.allCases.count),
      "a label type must be an enum without payloads")
  }

  /// Adds to a counter. A negative amount is for gauges only. Only the owning thread may call this.
  @inlinable
  package func add(_ label: Label, _ amount: Int = 1) {
    let index = Self.index(label)
    let value = counts[index].load(ordering: .relaxed)
    counts[index].store(value &+ UInt64(truncatingIfNeeded: amount), ordering: .relaxed)
  }

  /// Sets a gauge. Only the owning thread may call this.
  @inlinable
  package func set(_ label: Label, to value: Int) {
    counts[Self.index(label)].store(UInt64(value), ordering: .relaxed)
  }

  /// Any thread may read a counter.
  package subscript(label: Label) -> UInt64 {
    counts[Self.index(label)].load(ordering: .relaxed)
  }

  /// The index of a label's counter. An enum without payloads is stored as the index of its case,
  /// as `init` asserts. Searching `allCases` instead would allocate an array for each request.
  @inlinable
  static func index(_ label: Label) -> Int {
    Int(unsafe unsafeBitCast(label, to: UInt8.self))
  }
}

extension Array {
  /// The sum of a label's counters over all threads.
  package func sum<Label>(_ label: Label) -> Double where Element == Counters<Label> {
    Double(reduce(0) { $0 + $1[label] })
  }

  /// One sample for each case of the label, summed over all threads.
  package func samples<Label>(
    _ labels: (Label) -> [(name: String, value: String)]
  ) -> [MetricSample] where Element == Counters<Label>, Label: CaseIterable {
    Label.allCases.map { MetricSample(sum($0), labels($0)) }
  }
}

/// A histogram with buckets from 50 µs to 30 s. One thread adds to it, and any thread may read it.
package final class DurationHistogram: Sendable {
  /// The upper bounds in microseconds. The last counter is for longer durations.
  private static let bounds: [Int64] = [
    50, 100, 250, 500, 1000, 2000, 5000, 10_000, 25_000, 50_000, 100_000, 250_000, 500_000,
    1_000_000, 2_500_000, 5_000_000, 10_000_000, 20_000_000, 30_000_000,
  ]

  private let counts: InlineArray<20, Atomic<UInt64>>
  private let nanoseconds = Atomic<UInt64>(0)

  package init() {
    counts = InlineArray { _ in Atomic<UInt64>(0) }
  }

  /// Adds a duration of 0 or more. Only the owning thread may call this.
  package func add(_ duration: Duration) {
    add(nanoseconds: duration.wholeNanoseconds)
  }

  /// Adds a duration `times` times. Plain nanoseconds are faster than the 128-bit `Duration`.
  package func add(nanoseconds length: Int64, times: UInt64 = 1) {
    var bucket = 0
    while bucket < Self.bounds.count, length > Self.bounds[bucket] * 1000 { bucket += 1 }
    Self.add(times, to: counts[bucket])
    Self.add(UInt64(max(0, length)) &* times, to: nanoseconds)
  }

  /// Adds with a plain load and store, which is safe because only one thread writes.
  private static func add(_ value: UInt64, to counter: borrowing Atomic<UInt64>) {
    counter.store(counter.load(ordering: .relaxed) &+ value, ordering: .relaxed)
  }

  /// The samples of a Prometheus histogram: cumulative buckets, the sum in seconds, and the count.
  package static func samples(
    _ histograms: [DurationHistogram], _ labels: [(name: String, value: String)] = []
  ) -> [MetricSample] {
    var samples: [MetricSample] = []
    var total = 0.0
    for bucket in 0...bounds.count {
      total += histograms.reduce(0) { $0 + Double($1.counts[bucket].load(ordering: .relaxed)) }
      let bound = bucket < bounds.count ? rendered(Double(bounds[bucket]) / 1e6) : "+Inf"
      samples.append(MetricSample(total, labels + [("le", bound)], suffix: "_bucket"))
    }
    let sum = histograms.reduce(0) { $0 + Double($1.nanoseconds.load(ordering: .relaxed)) }
    return samples + [
      MetricSample(sum / 1e9, labels, suffix: "_sum"),
      MetricSample(total, labels, suffix: "_count"),
    ]
  }
}
