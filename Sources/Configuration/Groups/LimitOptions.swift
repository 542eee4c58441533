import ArgumentParser
import Frontend

private let defaults = FrontendLimits()

struct LimitOptions: ParsableArguments {
  @Option(
    "Maximum concurrent connections; at the limit, idle or stalled ones are evicted. (default: as "
      + "many as RLIMIT_NOFILE and memory allow)")
  var maxConnections: Count<1, 0>?

  @Option("Length of the kernel's accept queue. (default: the kernel's limit)")
  var backlog: Count<1, 0>?

  @Option("Maximum concurrent connections from one IPv4 address or IPv6 /64; 0: no limit.")
  var maxConnectionsPerIp = Count<0, 10_000_000>(value: defaults.capacity.connectionsPerClient)

  @Option("Maximum concurrent TLS handshakes from one IPv4 address or IPv6 /64; 0: no limit.")
  var maxHandshakesPerIp = Count<0, 10_000_000>(value: defaults.capacity.handshakesPerClient)

  @Option("Requests after which a connection is closed; 0: no limit.")
  var maxRequestsPerConnection = Count<0, 0>(value: defaults.capacity.requestsPerConnection)

  @Option("Maximum size of a request line.")
  var maxRequestLine = ByteSize<64, 65536>(value: defaults.message.requestLineBytesMax)

  @Option("Maximum size of a request head: the request line and all header fields.")
  var maxHead = ByteSize<128, 262_144>(value: defaults.message.headBytesMax)

  @Option("Maximum number of header fields in a request.")
  var maxFields = Count<1, 10000>(value: defaults.message.fieldsMax)

  @Option("Maximum size of a request body; a larger one closes the connection.")
  var maxBody = ByteSize<0, 0>(value: Int(defaults.bodyBytesMax))

  /// Applies these options, except `--max-connections`, which `ConnectionBudget` handles later.
  func apply(to limits: inout FrontendLimits) {
    if let backlog { limits.capacity.backlog = Int32(clamping: backlog.value) }
    limits.capacity.connectionsPerClient = maxConnectionsPerIp.value
    limits.capacity.handshakesPerClient = maxHandshakesPerIp.value
    limits.capacity.requestsPerConnection = maxRequestsPerConnection.value
    limits.message.requestLineBytesMax = maxRequestLine.value
    limits.message.headBytesMax = maxHead.value
    limits.message.fieldsMax = maxFields.value
    limits.bodyBytesMax = UInt64(maxBody.value)
  }
}
