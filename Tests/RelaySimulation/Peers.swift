package import Redirect
import Sys

/// One end of a connection. Each direction of each client has its own endless sequence of bytes, so
/// a byte that is lost, repeated, or another client's is noticed.
final class Wire {
  /// A client's stream begins with a byte that shows its protocol, and then its number.
  static let headerLength = 3

  private(set) var socket: StreamSocket?
  private(set) var sent = 0
  private(set) var received = 0
  /// How much of its sequence is to be sent.
  var queued = 0
  /// The peer has closed or reset the connection.
  private(set) var hasEnded = false

  init(_ socket: consuming StreamSocket) {
    self.socket = consume socket
  }

  var isOpen: Bool { socket != nil }
  /// Like `hasEnded`, but without reading what came before.
  var hasPeerFinished: Bool { hasEnded || socket?.hasPeerFinished == true }

  func close(resets: Bool) {
    if resets { socket?.resetOnClose() }
    socket = nil
  }

  /// - Returns: whether bytes have moved.
  func send(_ byte: (_ offset: Int) -> UInt8) -> Bool {
    guard sent < queued else { return false }
    let bytes = (sent..<min(queued, sent + 16_384)).map(byte)
    guard case .bytes(let count) = socket?.send(bytes.span) else { return false }
    sent += count
    return true
  }

  /// What has arrived, with the offset of its first byte; nil if nothing has happened.
  func receive() -> (offset: Int, bytes: [UInt8])? {
    guard isOpen, !hasEnded else { return nil }
    var result = TransferResult.wouldBlock
    let bytes = [UInt8](capacity: 16_384) { result = socket?.receive(into: &$0) ?? .wouldBlock }
    if result == .wouldBlock { return nil }
    hasEnded = bytes.isEmpty
    defer { received += bytes.count }
    return (received, bytes)
  }
}

/// A client of the passthrough port. It has one request at a time.
package final class RelayClient {
  struct Request {
    /// The length of the client's stream with this request, and of the node's with its response.
    let end: Int
    let responseEnd: Int
    let delay: Duration
    let sentAt: MonotonicTime
    /// When the node had all of it.
    var receivedAt: MonotonicTime?
    var isAnswered = false
  }

  let number: Int
  let isTLS: Bool
  let wire: Wire
  var request: Request?
  /// When it last got bytes.
  var lastResponseAt: MonotonicTime?
  /// Since when its node has had a successor.
  var supersededAt: MonotonicTime?
  /// Replaces the first bytes of its stream. A node knows it by them.
  var opening: [UInt8] = []
  /// A slow reader leaves the response in the kernel's buffers.
  package var isReading = true
  /// The node that has got its first bytes.
  package internal(set) var node: RelayNode?

  init(number: Int, isTLS: Bool, _ socket: consuming StreamSocket) {
    self.number = number
    self.isTLS = isTLS
    wire = Wire(socket)
  }

  /// It has the whole response to its last request, if it has made one.
  package var isServed: Bool { wire.received == request?.responseEnd ?? 0 }
  /// The relay has closed or reset its connection.
  package var isDisconnected: Bool { wire.hasPeerFinished }

  func requestByte(at offset: Int) -> UInt8 {
    switch offset {
    case ..<opening.count: opening[offset]
    case 0: isTLS ? 0x16 : UInt8(ascii: "G")
    case 1, 2: UInt8(truncatingIfNeeded: number >> (8 * (offset - 1)))
    default: UInt8((offset + number) % 251)
    }
  }

  func responseByte(at offset: Int) -> UInt8 { UInt8((offset + 7 * number) % 241) }
}

/// A Vault node, as far as a relay can tell.
package final class RelayNode {
  /// A connection from the relay.
  final class Connection {
    let wire: Wire
    var header: [UInt8] = []
    /// Known once the header is complete.
    var client: RelayClient?
    /// As in `RelayClient`, for a frozen node, which learns late whose connection this is.
    var supersededAt: MonotonicTime?

    init(_ socket: consuming StreamSocket) {
      wire = Wire(socket)
    }
  }

  let listener: ListeningSocket
  package let identity: ActiveNode
  var connections: [Connection] = []
  /// What discovery reports about it.
  package var state = NodeState.standby
  /// Its kernel still accepts connections and bytes.
  package var isFrozen = false
  private(set) var isListening = true
  private(set) var isAlive = true

  init() throws {
    listener = try ListeningSocket(binding: .unusedLoopback(), dualStack: false, backlog: 64)
    let address = listener.address
    guard let target = RedirectTarget(scheme: .https, host: address.host, port: address.port) else {
      throw RelayViolation("set-up", "\(address) is no target")
    }
    identity = ActiveNode(target: target, name: target.origin)
  }

  var route: Route { Route(to: identity.target, at: [listener.address]) }

  /// As Vault does first when it is stopped. It still finishes its calls.
  package func closeListener() {
    listener.stop()
    isListening = false
    state = .refusing
  }

  /// The kernel resets the connections of a process that has died.
  package func kill() {
    closeListener()
    isAlive = false
    for connection in connections { connection.wire.close(resets: true) }
    connections = []
  }
}
