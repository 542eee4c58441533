/// Remembers how much the server had read and answered for a client before an iteration, so that
/// the iteration's work can be measured.
struct BudgetSnapshot {
  let client: Client
  private let bytesRead: Int
  private let requests: Int

  /// Nil if the server has no open connection for the client.
  init?(_ client: Client) {
    guard let side = client.connection, let bytesRead = side.bytesRead else { return nil }
    self.client = client
    self.bytesRead = bytesRead
    requests = side.requests
  }

  /// Checks that the iteration stayed within its budget. Connections that closed in the iteration
  /// are not checked.
  ///
  /// - Parameter slices: how many time slices the connection may have had.
  func check(_ probe: WorkerProbe, slices: Int) throws(Violation) {
    guard let side = client.connection, let bytesReadNow = side.bytesRead else { return }
    try check("bytes", used: bytesReadNow - bytesRead, limit: probe.sliceBytesMax * slices)
    try check("requests", used: side.requests - requests, limit: probe.sliceRequestsMax * slices)
  }

  private func check(_ unit: String, used: Int, limit: Int) throws(Violation) {
    guard used > limit else { return }
    throw Violation(
      "an iteration stays within its budget",
      "\(client.address): \(used) \(unit) in an iteration, at most \(limit)")
  }
}
