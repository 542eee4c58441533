/// What systemd is doing, or is about to do.
struct Jobs {
  private let rows: [[Substring]]

  /// Reads the lines of `systemctl list-jobs`: `JOB UNIT TYPE STATE`.
  init(listed text: String) {
    rows = text.split(separator: "\n").map { $0.split(separator: " ") }.filter { $0.count >= 4 }
  }

  /// Such as `stop` or `restart`. A `try-restart` of a running unit is a `restart`.
  func type(for unit: String) -> String? { rows.first { $0[1] == unit }.map { String($0[2]) } }

  /// A unit that a start of the service has to wait for: one in its `After=` that has a job.
  func unit(awaitedBy service: SystemdUnit) -> String? {
    service.words("After").first { type(for: $0) != nil }
  }
}
