import Telemetry
import Testing

struct MetricsTests {
  @Test func familiesAreWrittenAsPrometheusReadsThem() {
    let registry = MetricsRegistry()
    registry.register {
      [
        MetricFamily(
          "things_total", .counter, help: "Back\\slash and\nline.",
          [
            MetricSample(3, [("kind", "a\"b\\c\nd"), ("other", "")]),
            MetricSample(0.5, [("kind", "x")]),
          ])
      ]
    }
    registry.register { [MetricFamily("x", .gauge, help: "X.", [MetricSample(1e15)])] }
    let text = String(decoding: registry.render(), as: UTF8.self)
    #expect(
      text == """
        # HELP vault_redirector_things_total Back\\\\slash and\\nline.
        # TYPE vault_redirector_things_total counter
        vault_redirector_things_total{kind="a\\"b\\\\c\\nd",other=""} 3
        vault_redirector_things_total{kind="x"} 0.5
        # HELP vault_redirector_x X.
        # TYPE vault_redirector_x gauge
        vault_redirector_x 1000000000000000

        """)
  }

  @Test func openMetricsHasRulesOfItsOwn() {
    let registry = MetricsRegistry()
    let histogram = DurationHistogram()
    histogram.add(.seconds(1))
    registry.register {
      [
        MetricFamily("process_cpu_seconds_total", .counter, help: "A \"b\".", [MetricSample(3)]),
        MetricFamily("wait_seconds", help: "Waits.", [histogram]),
      ]
    }
    let text = String(decoding: registry.render(as: .openMetrics), as: UTF8.self)
    #expect(
      text.hasPrefix(
        """
        # TYPE process_cpu_seconds counter
        # UNIT process_cpu_seconds seconds
        # HELP process_cpu_seconds A \\"b\\".
        process_cpu_seconds_total 3
        # TYPE vault_redirector_wait_seconds histogram

        """))
    #expect(text.contains("_bucket{le=\"1.0\"} 1\n"))
    #expect(text.contains("{le=\"0.5\"} 0\n"))
    #expect(text.contains("{le=\"+Inf\"} 1\n"))
    #expect(text.hasSuffix("\n# EOF\n"))
  }

  @Test(
    "The client chooses the format",
    arguments: [
      ("", false), ("*/*", false), ("text/plain;version=0.0.4", false),
      ("application/openmetrics-text", true),
      ("application/openmetrics-text;q=0", false),
      ("text/plain;q=0.9, application/openmetrics-text; version=1.0.0; q=0.5", false),
      // Prometheus 3
      (
        "application/openmetrics-text;version=1.0.0;escaping=allow-utf-8;q=0.5,"
          + "application/openmetrics-text;version=0.0.1;q=0.4,"
          + "text/plain;version=1.0.0;q=0.3,text/plain;version=0.0.4;q=0.2,*/*;q=0.1", true
      ),
    ])
  func format(accept: String, isOpenMetrics: Bool) {
    #expect((MetricsFormat(accept: accept) == .openMetrics) == isOpenMetrics)
  }

  @Test func countersAddAndGaugesSet() {
    let counters = Counters<Fruit>()
    for _ in 0..<42 { counters.add(.apple) }
    counters.set(.cherry, to: 7)
    #expect(Fruit.allCases.map { counters[$0] } == [42, 0, 7])
  }

  @Test func countersAreSummedOverThreads() {
    let threads = [Counters<Fruit>(), Counters<Fruit>()]
    for thread in [0, 1, 1] { threads[thread].add(.pear) }
    let samples = threads.samples { [("fruit", $0.rawValue)] }
    #expect(samples.map(\.value) == [0, 3, 0])
    #expect(samples.map { $0.labels[0].value } == ["apple", "pear", "cherry"])
  }

  @Test func durationsAreCountedUpToEachBound() {
    let threads = [DurationHistogram(), DurationHistogram()]
    for (thread, nanoseconds) in [(0, 0), (1, 1_000_000), (0, 1_000_001), (1, 11_000_000_000)] {
      threads[thread].add(.nanoseconds(nanoseconds))
    }
    let registry = MetricsRegistry()
    registry.register { [MetricFamily("wait_seconds", help: "Waits.", threads)] }
    let lines = String(decoding: registry.render(), as: UTF8.self).split(separator: "\n")
    let name = "vault_redirector_wait_seconds"
    #expect(lines[..<2] == ["# HELP \(name) Waits.", "# TYPE \(name) histogram"])
    let bounds = [
      "5e-05", "0.0001", "0.00025", "0.0005", "0.001", "0.002", "0.005", "0.01", "0.025", "0.05",
      "0.1", "0.25", "0.5", "1", "2.5", "5", "10", "20", "30", "+Inf",
    ]
    let counts = [1, 1, 1, 1, 2] + [Int](repeating: 3, count: 12) + [4, 4, 4]
    let buckets = zip(bounds, counts).map { "\(name)_bucket{le=\"\($0)\"} \($1)" }
    #expect(
      lines[2...].map { "\($0)" } == buckets + ["\(name)_sum 11.002000001", "\(name)_count 4"])
  }

  private enum Fruit: String, CaseIterable {
    case apple, pear, cherry
  }
}
