/// A valid request head. It consists of offsets into the bytes from which it was parsed, and
/// allocates nothing.
package struct RequestHead: Equatable, Sendable {
  /// If this is `.other`, the method's name is at `methodRange`.
  package var method: Method
  package var methodRange: Range<Int>
  package var target: RequestTarget
  package var version: HTTPVersion
  /// True if the client wants the connection to stay open after the response (RFC 9112 §9.3).
  package var keepsAlive: Bool
  package var framing: BodyFraming
  /// True if the client has sent `Expect: 100-continue` and waits for a response before it sends the
  /// body (RFC 9110 §10.1.1).
  package var expectsContinue: Bool
  /// True for a WebSocket handshake (RFC 6455 §4.1).
  package var isWebSocket: Bool
  /// The offsets of the value of `Host`, which may be empty; nil if an HTTP/1.0 request has none.
  package var host: Range<Int>?
  /// The length of the head in bytes, from the request line to the empty line, including both. The
  /// body, or the next head, begins after it.
  package var headBytes: Int

  /// The offsets of the value of the first field called `name`, which must be in lower case.
  ///
  /// This scans the head again, so it is for fields that few requests need.
  ///
  /// - Parameter previous: an earlier result, to find the next field of that name.
  package func field(
    _ name: StaticString, in bytes: Span<UInt8>, after previous: Range<Int>? = nil
  ) -> Range<Int>? {
    // Skip to the start of the next line. `endOfFieldValue` stops at a forbidden control byte, and
    // in a valid head the first such byte is the CR that ends the line.
    var start = bytes.endOfFieldValue(from: (previous ?? target.range).upperBound) + 2
    while start < headBytes - 2 {
      let colon = bytes.endOfToken(from: start)
      let end = bytes.endOfFieldValue(from: start)
      if bytes.matchesIgnoringCase(start..<colon, name) {
        return bytes.trimmingWhitespace((colon + 1)..<end)
      }
      start = end + 2
    }
    return nil
  }
}

/// The part of a request target (the URL in the request line) that goes into `Location`.
package struct RequestTarget: Equatable, Sendable {
  /// The offsets of the path and query in the head, exactly as the client wrote them. The range
  /// begins with `/`, unless `needsSlash` is true; then it is empty or begins with `?`.
  package var range: Range<Int>
  /// True if the target is an absolute URL without a path (`http://host` or `http://host?query`,
  /// RFC 9112 §3.2.2). A `/` must then be inserted before `range`.
  package var needsSlash: Bool
  /// The offset of the first `?` in `range`, or the end of `range`: the end of the path.
  package var pathEnd: Int
  /// How many bytes in `range` are not ASCII. Java sends raw UTF-8 in paths, and curl in queries.
  package var nonASCIICount = 0

  package var path: Range<Int> { range.lowerBound..<pathEnd }

  /// The length in a `Location`, where percent-encoding turns each non-ASCII byte into three (RFC
  /// 3986 §2.1).
  package var encodedCount: Int { (needsSlash ? 1 : 0) + range.count + 2 * nonASCIICount }
}

extension RequestTarget {
  /// Parses the request target at `whole`, whose bytes the caller has checked. `query` is the
  /// offset of its first `?`; nil if it has none. Two forms are accepted:
  /// - A path that begins with `/`.
  /// - An http or https URL with a valid host (RFC 9112 §3.2.2). Its scheme and host are dropped.
  ///
  /// The result is appended to `Location: https://host:port`. Any other form is refused, because it
  /// might change that host.
  init(_ bytes: Span<UInt8>, _ whole: Range<Int>, query: Int?) throws(RequestError) {
    let pathEnd = query ?? whole.upperBound
    if bytes[whole.lowerBound] == UInt8(ascii: "/") {
      self.init(range: whole, needsSlash: false, pathEnd: pathEnd)
      return
    }
    guard let authority = Self.authorityStart(bytes, whole.lowerBound..<pathEnd) else {
      throw .malformedTarget
    }
    var path = authority
    while path < pathEnd, bytes[path] != UInt8(ascii: "/") { path &+= 1 }
    guard path > authority, bytes.isHost(authority..<path) else { throw .targetAuthority }
    self.init(range: path..<whole.upperBound, needsSlash: path == pathEnd, pathEnd: pathEnd)
  }

  /// The offset after `http://` or `https://`, in upper or lower case; nil for anything else.
  private static func authorityStart(_ bytes: Span<UInt8>, _ target: Range<Int>) -> Int? {
    for length in 7...8 where target.count >= length {
      let end = target.lowerBound + length
      let literal: StaticString = length == 7 ? "http://" : "https://"
      if bytes.matchesIgnoringCase(target.lowerBound..<end, literal) { return end }
    }
    return nil
  }
}

/// The request methods that metrics and responses distinguish (RFC 9110 §9, RFC 5789). Any other
/// method, such as Vault's LIST, is `other`, and is served too.
package enum Method: UInt8, Sendable, CaseIterable {
  case get, head, post, put, patch, delete, options, trace, connect, other

  /// The method at `range`. Methods are case-sensitive (RFC 9110 §9.1): `get` is `other`.
  init(_ bytes: Span<UInt8>, _ range: Range<Int>) {
    func choose(_ method: Method, _ literal: StaticString) -> Method {
      bytes.matches(range, literal) ? method : .other
    }
    self =
      switch bytes[range.lowerBound] {
      case UInt8(ascii: "G"): choose(.get, "GET")
      case UInt8(ascii: "H"): choose(.head, "HEAD")
      case UInt8(ascii: "P") where range.count == 3: choose(.put, "PUT")
      case UInt8(ascii: "P") where range.count == 4: choose(.post, "POST")
      case UInt8(ascii: "P"): choose(.patch, "PATCH")
      case UInt8(ascii: "D"): choose(.delete, "DELETE")
      case UInt8(ascii: "O"): choose(.options, "OPTIONS")
      case UInt8(ascii: "C"): choose(.connect, "CONNECT")
      case UInt8(ascii: "T"): choose(.trace, "TRACE")
      default: .other
      }
  }
}

/// The HTTP version of a request (RFC 9112 §2.3). A minor version above 1 counts as 1.1.
package enum HTTPVersion: UInt8, Sendable {
  case http10
  case http11
}

/// How the end of a request's body is found (RFC 9112 §6.3).
package enum BodyFraming: Equatable, Sendable {
  case none
  /// The body has this number of bytes, at least 1.
  case length(UInt64)
  case chunked
}
