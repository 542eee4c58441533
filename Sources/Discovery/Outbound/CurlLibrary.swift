import CCurl
import TLS

/// The libcurl that the host provides, whose version may differ from that of the headers used in
/// the build.
package enum CurlLibrary {
  /// The result of curl_global_init(3), which runs when this value is first read. libcurl is never
  /// cleaned up.
  static let setUpCode = curl_global_init(Int(CURL_GLOBAL_DEFAULT))

  /// Why this libcurl cannot be used; nil if it can. Read it before any other thread starts.
  package static var incompatibility: String? {
    // A libcurl with several TLS backends selects one in curl_global_init(3), so run that first.
    guard setUpCode == CURLE_OK else { return "libcurl cannot start: error \(setUpCode.rawValue)" }
    // libcurl returns a constant, null-terminated string, or nil.
    let backends = unsafe ccurl_tls_backends().map { unsafe String(cString: $0) }
    return incompatibility(backends: backends ?? "", openSSLMajor: openSSLMajorVersion)
  }

  /// Why a libcurl with these TLS backends cannot be used; nil if it can. `Transfer` passes
  /// libcurl's TLS context to this program's OpenSSL, so libcurl must use the same major version of
  /// OpenSSL.
  ///
  /// - Parameter backends: as `curl --version` prints them: `(GnuTLS/3.7.9) OpenSSL/3.0.19`. Those
  ///   in parentheses are not in use.
  static func incompatibility(backends: String, openSSLMajor: Int) -> String? {
    let active = backends.split(separator: " ").first { !$0.hasPrefix("(") }
    if active?.hasPrefix("OpenSSL/\(openSSLMajor).") == true { return nil }
    return "libcurl uses \(active ?? "no TLS library"), but this program needs a libcurl.so.4 "
      + "built on OpenSSL \(openSSLMajor): install one, and check LD_LIBRARY_PATH"
  }
}
