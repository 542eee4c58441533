import Frontend
import HTTP1
import Sys

/// The settings of a world, encoded in eight bytes. Any eight bytes are valid. The limits are small
/// enough to be reached.
struct Settings: Equatable {
  static let bytes = 8

  var encoded: [UInt8]

  init(_ bytes: some Collection<UInt8>) {
    encoded = Array(bytes.prefix(Self.bytes))
    while encoded.count < Self.bytes { encoded.append(0) }
  }

  private func choose<Value>(byte index: Int, shift: UInt8, from values: [Value]) -> Value {
    values[Int(encoded[index] >> shift) % values.count]
  }

  var connectionsMax: Int { choose(byte: 0, shift: 0, from: [2000, 40, 8, 4]) }
  var connectionsPerAddressMax: Int { choose(byte: 0, shift: 4, from: [0, 0, 2, 5]) }
  var requestsPerConnectionMax: Int { choose(byte: 1, shift: 0, from: [0, 0, 3, 1, 100, 65]) }
  var heldMax: Int { choose(byte: 1, shift: 4, from: [1000, 3, 1, 0]) }
  var holdSeconds: Int64 { choose(byte: 2, shift: 0, from: [0, 2, 5, 60]) }
  var discardBytesMax: UInt64 { choose(byte: 2, shift: 4, from: [1 << 20, 4096, 100]) }
  var hasShortHeads: Bool { choose(byte: 3, shift: 0, from: [false, false, false, true]) }
  var acceptBudget: Int { choose(byte: 3, shift: 4, from: [32, 32, 2, 1]) }
  /// The server's send buffer in bytes; nil for the kernel's default.
  var sendBytes: Int32? { choose(byte: 4, shift: 0, from: [nil, nil, 4608, 16_384, 65_536]) }
  /// The server's receive buffer in bytes; nil for the kernel's default.
  var receiveBytes: Int32? { choose(byte: 4, shift: 4, from: [nil, nil, 2304, 524_288]) }
  var batchBytesMax: Int { choose(byte: 5, shift: 0, from: [64 << 10, 64 << 10, 16 << 10, 1024]) }
  var sliceBytesMax: Int {
    choose(byte: 5, shift: 2, from: [128 << 10, 128 << 10, 32 << 10, 16 << 10])
  }
  var sliceReadsMax: Int { choose(byte: 5, shift: 4, from: [16, 16, 4, 1]) }
  var sliceRequestsMax: Int { choose(byte: 5, shift: 6, from: [64, 64, 5, 1]) }
  var unsentBytesMax: Int { choose(byte: 7, shift: 2, from: [512 << 10, 200 << 10]) }
  var handshakesPerAddressMax: Int { choose(byte: 7, shift: 4, from: [0, 0, 2]) }
  /// The node that is active at the start; nil for none.
  var firstNode: UInt8? { choose(byte: 6, shift: 0, from: [0, nil]) }
  var logsAccess: Bool { choose(byte: 6, shift: 1, from: [false, false, true]) }
  var healthGraceSeconds: Int64 { choose(byte: 6, shift: 4, from: [0, 5]) }
  /// The loop runs one handshake step, and resumes four connections, in each iteration.
  var hasShortIterations: Bool { choose(byte: 6, shift: 5, from: [false, false, true, true]) }
  var hasLongChain: Bool { choose(byte: 7, shift: 0, from: [false, true]) }
  var requiresClientCertificates: Bool { choose(byte: 7, shift: 1, from: [false, true]) }

  var limits: FrontendLimits {
    var limits = FrontendLimits()
    limits.capacity.connections = connectionsMax
    limits.capacity.connectionsPerClient = connectionsPerAddressMax
    limits.capacity.requestsPerConnection = requestsPerConnectionMax
    limits.capacity.heldRequests = heldMax
    limits.bodyBytesMax = discardBytesMax
    limits.budget.accepts = acceptBudget
    limits.buffers.batchBytes = batchBytesMax
    limits.budget.sliceBytes = sliceBytesMax
    limits.budget.sliceReads = sliceReadsMax
    if hasShortIterations {
      limits.budget.handshakeTime = .zero
      limits.budget.resumedConnections = 4
    }
    limits.budget.sliceRequests = sliceRequestsMax
    limits.buffers.unsentBytesMax = unsentBytesMax
    limits.capacity.handshakesPerClient = handshakesPerAddressMax
    limits.capacity.backlog = 4096
    if hasShortHeads {
      limits.message.requestLineBytesMax = 200
      limits.message.headBytesMax = 500
      limits.message.fieldsMax = 8
    }
    return limits
  }
}

extension Settings: CustomStringConvertible {
  var description: String {
    let sendBuffer = sendBytes?.description ?? "-"
    let receiveBuffer = receiveBytes?.description ?? "-"
    let node = firstNode?.description ?? "none"
    let certificates = requiresClientCertificates ? "required" : "optional"
    let parts: [String] = [
      "connections \(connectionsMax)",
      "per address \(connectionsPerAddressMax)",
      "requests \(requestsPerConnectionMax)",
      "held \(heldMax) for \(holdSeconds) s",
      "discard \(discardBytesMax)",
      "short heads \(hasShortHeads)",
      "accept \(acceptBudget)",
      "SO_SNDBUF \(sendBuffer)",
      "SO_RCVBUF \(receiveBuffer)",
      "batch \(batchBytesMax)",
      "slices of \(sliceBytesMax) bytes, \(sliceReadsMax) reads and \(sliceRequestsMax) requests",
      "short iterations \(hasShortIterations)",
      "unsent \(unsentBytesMax)",
      "handshakes per address \(handshakesPerAddressMax)",
      "node \(node)",
      "grace \(healthGraceSeconds) s",
      "long chain \(hasLongChain)",
      "certificates \(certificates)",
    ]
    return parts.joined(separator: ", ")
  }
}
