import Configuration
import Sys
import TLS
import Telemetry

/// Registers the metrics of the process itself: its versions, and what Prometheus' client libraries
/// report for every process, with the same names.
func registerProcess(in metrics: MetricsRegistry) {
  let versions = [
    ("version", Version.number), ("swift", Version.swift), ("openssl", openSSLVersionText()),
  ]
  let start = Double(WallClock.now())
  metrics.register {
    let usage = ProcessUsage.current()
    let families: [MetricFamily?] = [
      gauge("build_info", "Always 1; the labels are the versions in use.", 1, versions),
      MetricFamily(
        "process_cpu_seconds_total", .counter, help: "User and system CPU time in seconds.",
        [MetricSample(usage.processorTime.decimalSeconds)]),
      gauge("start_time_seconds", "The same as process_start_time_seconds.", start),
      gauge("process_start_time_seconds", "Unix time at which the process started.", start),
      gauge("process_max_fds", "Limit on open file descriptors.", Double(usage.descriptorsMax)),
      usage.descriptors.map { gauge("process_open_fds", "Open file descriptors.", Double($0)) },
      usage.memory.map {
        gauge(
          "process_resident_memory_bytes", "Resident memory size in bytes.", Double($0.resident))
      },
      usage.memory.map {
        gauge("process_virtual_memory_bytes", "Virtual memory size in bytes.", Double($0.mapped))
      },
    ]
    return families.compactMap(\.self)
  }
}

private func gauge(
  _ name: String, _ help: String, _ value: Double, _ labels: [(name: String, value: String)] = []
) -> MetricFamily {
  MetricFamily(name, .gauge, help: help, [MetricSample(value, labels)])
}
