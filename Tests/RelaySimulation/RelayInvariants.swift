import Passthrough
import Serving
import Sys

/// What docs/passthrough.md and the comments of `Activity`, `Failover` and `Retirement` promise.
/// Their times are repeated here on purpose.
extension RelayWorld {
  static let inOrderAndOnce = "bytes arrive in order, and once"
  private static let responseTime = Duration.seconds(5)
  private static let evictionTime = Duration.seconds(7)
  private static let acknowledgementTime = Duration.milliseconds(250)

  func checkOrder(
    _ bytes: [UInt8], at start: Int, _ expected: (Int) -> UInt8, _ stream: @autoclosure () -> String
  ) throws {
    for (offset, byte) in zip(start..., bytes) where byte != expected(offset) {
      throw RelayViolation(Self.inOrderAndOnce, "\(stream()) differs at byte \(offset)")
    }
  }

  /// Notices a disconnection in the step in which it happens, so no deadline can hide an early one.
  func checkDeadlines() throws {
    for node in nodes {
      for connection in node.connections { try checkEnd(of: connection) }
    }
    for client in clients where client.wire.isOpen && client.isDisconnected {
      guard let request = client.request, request.receivedAt != nil, !request.isAnswered,
        let node = client.node, node.isAlive, !mayBeClosed(client, request)
      else { continue }
      throw RelayViolation(
        "a request that a living node has received keeps its connection",
        "client \(client.number) lost it after \(now - request.sentAt); its node is \(node.state)")
    }
  }

  private func mayBeClosed(_ client: RelayClient, _ request: RelayClient.Request) -> Bool {
    if let superseded = client.supersededAt, now >= superseded + Self.responseTime { return true }
    if let stop, now >= stop.deadline { return true }
    if now >= request.sentAt + settings.idleTimeout { return true }
    // Such a request cannot be told from an HTTP/2 acknowledgement, so the relay counts as quiet.
    guard client.isTLS, let response = client.lastResponseAt,
      request.sentAt - response < Self.acknowledgementTime
    else { return false }
    if let stop, now >= stop.lastSecond { return true }
    return now >= request.sentAt + Self.evictionTime
  }

  private func checkEnd(of connection: RelayNode.Connection) throws {
    // A slow reader may take `--linger-timeout` over the rest of a response, after each read.
    guard let client = connection.client, let superseded = client.supersededAt, client.isReading,
      client.wire.isOpen, !client.isDisconnected, now > superseded + Self.responseTime + .seconds(1)
    else { return }
    throw RelayViolation(
      "a relay ends once its node has a successor",
      "that of client \(client.number) is open after \(now - superseded)")
  }

  /// Lets every deadline pass, although no peer closes anything.
  package func finish() throws {
    if stop == nil {
      // Connections in the backlog get their slots one after the other.
      for _ in 0..<20 where !resourcesInUse.isEmpty { try advance(by: .seconds(30)) }
    } else {
      try advance(by: Self.shutdownTimeout)
      guard hasStopped else { throw RelayViolation("a stop ends", "\(resourcesInUse) are in use") }
    }
    guard resourcesInUse.isEmpty else {
      throw RelayViolation(
        "every relay ends, and returns its slot, hold and buffers", "\(resourcesInUse) are in use")
    }
  }
}
