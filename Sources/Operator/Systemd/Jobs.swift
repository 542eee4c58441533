/// systemd's running and queued jobs.
struct Jobs {
  private let rows: [[Substring]]

  /// Reads the lines of `systemctl list-jobs`: `JOB UNIT TYPE STATE`.
  init(listed text: String) {
    rows = text.split(separator: "\n").map { $0.split(separator: " ") }.filter { $0.count >= 4 }
  }

  /// The type of a unit's job, such as `stop` or `restart`, or nil if it has none. systemd lists a
  /// `try-restart` of a running unit as `restart`.
  func type(for unit: String) -> String? { rows.first { $0[1] == unit }.map { String($0[2]) } }

  /// A unit in the service's `After=` that has a job, and so delays the service's start. Nil if
  /// there is none.
  func unit(awaitedBy service: SystemdUnit) -> String? {
    service.words("After").first { type(for: $0) != nil }
  }
}
