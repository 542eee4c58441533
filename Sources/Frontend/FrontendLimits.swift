package import HTTP1
package import Sys

/// Every limit of the front end, with its default. The flags take their defaults from here.
package struct FrontendLimits: Sendable {
  package var message = MessageLimits()
  /// The longest request body that is read and discarded. A longer one still gets its redirect,
  /// and the connection is then closed.
  package var bodyBytesMax: UInt64 = 1 << 20
  package var timeouts = Timeouts()
  package var capacity = Capacity()
  package var budget = LoopBudget()
  package var buffers = BufferLimits()

  package init() {}

  /// How long each phase of a connection may take. A client that sends slowly does not extend it.
  package struct Timeouts: Sendable {
    /// The time from `accept` to the end of the PROXY header. The specification recommends at least
    /// 3 s.
    package var proxyHeader = Timeout(seconds: 3)
    /// The time for the TLS handshake, from `accept` or the PROXY header. Time in the handshake
    /// queue does not count.
    package var handshake = Timeout(seconds: 10)
    /// Replaces `handshake` while the handshake is queued. The default, 60 s, is the request
    /// timeout of Vault's clients.
    package var handshakeQueue: Timeout { Timeout(.nanoseconds(6 * handshake.nanoseconds)) }
    /// How long a handshake may be queued before the queue counts as congested.
    package var handshakeDelayTarget: Duration = .milliseconds(50)
    package var head = Timeout(seconds: 10)
    /// The time from the response to the last byte of the request's body.
    package var body = Timeout(seconds: 5)
    /// How long an idle connection stays open. The default is longer than the idle timeout of an
    /// AWS ELB (60 s), and shorter than an NLB's (350 s).
    package var keepAlive = Timeout(seconds: 75)
    /// The time for the kernel to take the whole response.
    package var write = Timeout(seconds: 10)
    /// How long input is discarded after the last response. Closing with unread input sends a
    /// reset, which can destroy that response.
    package var linger = Timeout(seconds: 10)
    /// How long the kernel keeps sending on a closed socket.
    package var orphan: Timeout { Timeout(.nanoseconds(6 * linger.nanoseconds)) }
    /// How long a stop waits for in-flight requests.
    package var shutdown = Timeout(seconds: 20)
    /// A stop spreads the closing of idle connections over at most this time. Otherwise their
    /// clients would all reconnect at once.
    package var closeSpread = Timeout(seconds: 5)
    /// How long a stop waits for the first byte on a new connection.
    package var shutdownFirstByte = Timeout(seconds: 1)
    /// How long a connection must have been idle or stalled before it can be evicted. It is longer
    /// than a round trip, so that a distant client is not mistaken for a stalled client.
    package var evictionGrace: Duration = .seconds(1)
  }

  /// Limits that all workers of a listener share. A client is an IPv4 address or an IPv6 /64.
  package struct Capacity: Sendable {
    package var connections = 1024
    /// The admin listener and the health listener may each have this many connections.
    package var reservedConnections = 16
    /// The most open connections of one client; 0: no limit.
    package var connectionsPerClient = 0
    /// The most unfinished TLS handshakes of one client; 0: no limit.
    package var handshakesPerClient = 0
    /// A connection is closed after this many requests; 0: no limit.
    ///
    /// When a redirector's host dies, clients hang on their kept-alive connections. A limit of 1
    /// prevents that, but is not the default:
    /// - Every request opens a new connection, and pays for a handshake.
    /// - More requests fail while the host is dead, unless the load balancer retries on another
    ///   host.
    package var requestsPerConnection = 0
    /// The most requests held at once. To hold every client, this must be the request rate times
    /// the longest election.
    package var heldRequests = 4096
    /// The listen(2) backlog. The kernel caps it at net.core.somaxconn.
    package var backlog = Int32.max
  }

  /// The most work in one loop iteration, so that no client delays the others for long.
  package struct LoopBudget: Sendable {
    /// How many connections are accepted per listener. This is far more than the handshakes that
    /// fit into an iteration. So under overload, clients wait in the handshake queue, which can be
    /// reordered, and not in the kernel's backlog.
    package var accepts = 64
    /// Time for TLS handshakes. The last handshake may overrun it: one takes 5 ms with RSA-4096.
    package var handshakeTime: Duration = .milliseconds(2)
    /// How many connections continue after they have used up an earlier time slice.
    package var resumedConnections = 16
    /// How many held requests are retried after `ActiveNodeCell` has published a change.
    package var heldRequests = 128

    /// A connection's time slice ends after this many bytes, reads or requests.
    package var sliceBytes = 128 << 10
    package var sliceReads = 16
    package var sliceRequests = 64
    /// A large response uses up more of `sliceRequests`: it counts as one extra request for each
    /// multiple of this size.
    package var responseBytesPerRequest = 512
  }

  /// The buffers of one connection.
  package struct BufferLimits: Sendable {
    /// Responses to pipelined requests are sent once they fill a TLS record.
    package var batchBytes = 16 << 10
    /// The send buffer's limit. It fits a batch, the largest response, and the TLS overhead.
    package var unsentBytesMax = 512 << 10
    /// Limits the kernel's buffers, which would grow to megabytes for a client that does not read.
    package var socket = SocketBuffers(sendBytes: 32 << 10, receiveBytes: 64 << 10)
  }
}

extension FrontendLimits {
  /// The memory of a TLS session with one partial record, the connection's objects, and the
  /// kernel's socket.
  private static let sessionBytes = 32 << 10
  /// The memory of a session with the largest ClientHello (48 KiB). OpenSSL has two copies of the
  /// message while its buffer grows.
  private static let handshakeBytes = 96 << 10
  /// The memory of a client's certificate chain (16 KiB), both as received and as parsed.
  private static let clientCertificateBytes = 32 << 10
  /// What one read may add to an incomplete request head.
  private static let readBytes = 16 << 10

  /// The most memory that one connection can take in this process and in the kernel. That is the
  /// larger of two worst cases: a handshake, or an almost complete request head together with
  /// unread responses.
  package func connectionBytesMax(hasClientCertificates: Bool) -> Int {
    let handshake = Self.handshakeBytes + (hasClientCertificates ? Self.clientCertificateBytes : 0)
    let request = message.headBytesMax + Self.readBytes
    let responses = buffers.batchBytes + message.requestLineBytesMax
    return max(handshake, Self.sessionBytes + request + responses)
      + buffers.socket.sendBytes + buffers.socket.receiveBytes
  }
}
