import HTTP1
import Redirect

/// Replaces the admin listener's responder. Its responses are longer than requests, and contain the
/// target, so that each can be matched with its client.
final class EchoResponder: Responder {
  let responseBytesMax = 64 << 10

  /// The body for a target: several copies of the target; its last byte decides how many.
  static func body(_ target: [UInt8]) -> [UInt8] {
    let copies = 1 + 40 * Int((target.last ?? 0) & 7)
    return Array(repeatElement(target.prefix(200), count: copies).joined())
  }

  func respond(
    to head: RequestHead, bytes: Span<UInt8>, context: ResponseContext,
    into output: inout OutputSpan<UInt8>
  ) -> ResponderOutcome {
    let body = Self.body(head.target.range.map { bytes[$0] })
    output.append(Response(status: 200, body: body), server: Span(), context: context)
    return .responded(status: 200)
  }

  func refuse(
    status: Int, message: StaticString, context: ResponseContext,
    into output: inout OutputSpan<UInt8>
  ) {
    output.append(.error(status, message), server: Span(), context: context)
  }
}
