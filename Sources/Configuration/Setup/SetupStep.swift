/// One thing for `vault-redirector-setup` to do. That script has a function for each.
enum SetupStep: Equatable {
  /// Through `vault-redirector-install-certificate`.
  case installCertificate(chain: String, key: String)
  case write(ManagedFile)
  /// Keeps a copy as `FILE~`, which systemd ignores.
  case backUp(String)
  case remove(String)
  case systemctl([String])
  /// Lets the next restart do without a drain, although the settings have changed.
  case markVerified

  /// - Parameter staged: the file that has the text of a `.write`.
  func command(staged: String) -> [String] {
    switch self {
    case .installCertificate(let chain, let key): ["install_certificate", chain, key]
    case .backUp(let path): ["back_up", path]
    case .remove(let path): ["remove", path]
    case .systemctl(let words): ["run_systemctl"] + words
    case .markVerified: ["mark_verified"]
    case .write(let file):
      switch file.content {
      case .copy(let source): ["copy_for_service", source, file.path]
      case .text(let text, let shown): ["write", staged, file.path, text == shown ? "644" : "600"]
      }
    }
  }

  /// For `--dry-run`.
  var preview: String {
    switch self {
    case .installCertificate(let chain, let key):
      "would install \(chain) and \(key) in \(SetupHost.directory)\n"
    case .backUp(let path): "would keep \(path) as \(path)~\n"
    case .markVerified: ""
    case .remove(let path): "would remove \(path)\n"
    case .systemctl(let words): "would run systemctl \(words.joined(separator: " "))\n"
    case .write(let file):
      switch file.content {
      case .copy(let source): "would copy \(source) to \(file.path)\n"
      case .text(_, let shown):
        "would write \(file.path):\n"
          + shown.split(separator: "\n").map { "    \($0)\n" }.joined()
      }
    }
  }
}
