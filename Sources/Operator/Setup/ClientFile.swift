/// A file of the client certificate for Vault or Consul. Its variable may have been meant for the
/// operator's own CLI.
struct ClientFile {
  let variable: String
  let path: String

  func refusal(_ reason: String) -> String {
    "\(variable) comes from your environment; if the redirector needs no client certificate, "
      + "unset it. As it is, \(reason)"
  }
}

extension [ClientFile] {
  /// Nil if the service can open them all, or if that cannot be tried.
  func firstUnreadable(on host: any Host) -> ClientFile? {
    guard !isEmpty, let codes = try? host.openAsService(map(\.path)) else { return nil }
    return zip(self, codes).first { _, code in code != 0 }?.0
  }
}
