/// Creates the response to a request. A responder only decides: it does no I/O and never waits.
///
/// Each worker owns one instance and calls it only on its own thread, so a responder may keep
/// prepared bytes in its properties.
package protocol Responder: AnyObject {
  /// - Parameters:
  ///   - bytes: the raw request, into which the offsets in `head` point.
  ///   - output: has room for `responseBytesMax` bytes, plus the request's encoded path and query.
  func respond(
    to head: RequestHead, bytes: Span<UInt8>, context: ResponseContext,
    into output: inout OutputSpan<UInt8>
  ) -> ResponderOutcome

  /// Responds to a request that the front end refuses, with the reason in the body.
  ///
  /// - Parameters:
  ///   - message: printable ASCII without `"` and `\`.
  ///   - output: has capacity for `responseBytesMax` bytes.
  func refuse(
    status: Int, message: StaticString, context: ResponseContext,
    into output: inout OutputSpan<UInt8>)

  /// Whether the request is for the health check's path. Under overload, the front end prefers
  /// clients that have fetched that path.
  func isHealthPath(_ target: RequestTarget, in bytes: Span<UInt8>) -> Bool

  /// How long the request may wait in total. Called after `respond` has returned `.hold`.
  ///
  /// - Parameter waited: how long ago the request arrived.
  func holdTime(waited: Duration) -> Duration

  /// Whether the last `.hold` counts in metrics and in the `FailoverReport`. False while the active
  /// node has been suspect for under 50 ms, because that is usually jitter. The request may still
  /// count later, if it is retried and held again.
  var isHoldCounted: Bool { get }

  /// - Parameter isAbandoned: the client has closed its connection.
  func countHold(waited: Duration, isAbandoned: Bool)

  /// Counts a 503. It is not called for a health check, or for a client that abandoned its hold.
  func countRefusal()

  /// The maximum size of a response in bytes, not counting the path and query in its `Location`.
  var responseBytesMax: Int { get }
}

extension Responder {
  package func isHealthPath(_ target: RequestTarget, in bytes: Span<UInt8>) -> Bool { false }

  package func holdTime(waited: Duration) -> Duration { .zero }

  package var isHoldCounted: Bool { true }

  package func countHold(waited: Duration, isAbandoned: Bool) {}

  package func countRefusal() {}

  package var responseBytesMax: Int { 8192 }
}

/// The frontend's state that a response depends on.
package struct ResponseContext: Sendable {
  /// True if the connection stays open after this response. If false, the response must contain
  /// `Connection: close`.
  package var keepsAlive: Bool
  package var version: HTTPVersion
  /// True if the request was HEAD. The response then describes a body but does not contain it (RFC
  /// 9110 §9.3.2).
  package var isHead: Bool
  package var date: HTTPDate
  /// True if the responder may return `.hold`. The frontend then calls it again when something
  /// changes or the hold times out.
  package var mayHold: Bool
  /// True if health checks must fail, so that new connections go to other redirectors.
  package var isDraining: Bool

  package init(
    keepsAlive: Bool, version: HTTPVersion = .http11, isHead: Bool = false, date: HTTPDate,
    mayHold: Bool = false, isDraining: Bool = false
  ) {
    self.keepsAlive = keepsAlive
    self.version = version
    self.isHead = isHead
    self.date = date
    self.mayHold = mayHold
    self.isDraining = isDraining
  }
}

package enum ResponderOutcome: Equatable, Sendable {
  /// The responder has appended a complete response with this status.
  /// - `locationHost`: the host in `Location`, for the access log; empty without that field.
  /// - `unsentBytes`: the size of a body that was created and then left out, because the request
  ///   was HEAD.
  case responded(status: Int, locationHost: String = "", unsentBytes: Int = 0)
  /// The responder has appended an error for a valid request that it will not serve. Operators
  /// should learn of it: the frontend reports `reason` together with the client's address.
  case rejected(status: Int, reason: String)
  /// The responder has appended nothing, because the response is not known yet. The request waits.
  case hold
}
