import Testing

@testable import Configuration

struct KeyRedactionTests {
  private static let marker = "AwEHBG0wawIBAQQgevZz"
  private static let body = "MIGHAgEAMBMGByqGSM49AgEGCCqGSM49\(marker)L1gdAFr88hb2"

  /// A key on one line, as environment files, JSON and Kubernetes have them.
  private static let forms = [
    "-----BEGIN␣PRIVATE␣KEY-----\\n\(body)\\n-----END␣PRIVATE␣KEY-----\\n",
    "-----BEGIN␣PRIVATE␣KEY-----␣\(body)␣-----END␣PRIVATE␣KEY-----␣",
    "\(body)+OF/2NxAp", "\(body)+OF/2Nx==",
    // Without `+`, `/` or `=`, a key looks like a host name.
    body,
  ]

  @Test(arguments: ["-P", "--bind", "--allow-target", ""], forms)
  func aKeyAsAValueIsAnErrorThatDoesNotShowIt(flag: String, key: String) throws {
    let error = try #require(failure(flag.isEmpty ? "-S \(key)" : "-S \(flag) \(key) \(consul)"))
    #expect(!error.description.contains(Self.marker), "\(error)")
  }
}
