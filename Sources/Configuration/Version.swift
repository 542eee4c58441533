import CBuild
import TLS

/// The version of this program, for `--version`, the `Server` field and the health check.
package enum Version {
  package static let number = "4.1.3"
  /// What `REDIRECTOR_SOURCE_URL` was at the build. Safe: the pointer is to a string literal.
  package static let sourceURL = unsafe String(cString: build_source_url())

  static var text: String {
    """
    vault-redirector \(number)
    source: \(sourceURL)
    built with Swift \(swift), running with \(openSSLVersionText())
    """
  }

  /// The version of the compiler, as exactly as a Swift program can know it.
  package static var swift: String {
    #if compiler(>=6.4)
      "6.4 or newer"
    #else
      "6.3"
    #endif
  }
}
