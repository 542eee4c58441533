package import HTTP1
package import Sys

/// A kind of request that its client is known to mishandle after a 307, often while it reports
/// success. It gets 421 instead: Vault's clients print that error and do not retry it.
///
/// docs/clients.md lists the clients that cannot be recognised, such as Vault Agent before 1.14,
/// which does not name itself in `User-Agent`.
///
/// The raw value is the `reason` in metrics and in the log. Each reason gets one log line in 10 s,
/// with one client's address and a count of the other requests.
package enum UnsafeRedirect: String, CaseIterable, Sendable {
  /// Vault Agent and Vault Proxy replace a relayed request's body with `null` when they follow a
  /// redirect. Vault then applies its defaults: `token create -policy=app` returns a root token.
  ///
  /// The refusal has side effects:
  ///
  /// - OpenBao's agent and proxy keep the body, but are refused too, since their requests look
  ///   alike.
  /// - An agent with a `cache` block also relays the writes of its own templates. So a template
  ///   that issues a certificate fails, and a template with a leased secret loops on 421 when it
  ///   renews.
  case agentBody = "agent_body"
  /// Vault's Go client tries to read the snapshot from the 307 itself, which has no body
  /// (vault#15258). OpenBao's client works from 2.7.3 on.
  case snapshotSave = "snapshot_save"
  /// The Go client cannot rewind the file to send it again. Before 2.7.3, OpenBao's client still
  /// reports success.
  case snapshotRestore = "snapshot_restore"
  /// A client that cannot rewind a streamed body follows the redirect without the body. This
  /// affects a reader in vault-client-go, and a generator in aiohttp or Python's `requests` (which
  /// hvac uses).
  ///
  /// Every chunked request from these clients is taken for a stream, because they normally send
  /// other bodies with a length. So some harmless requests are refused too: `WriteFromBytes` with
  /// no bytes, aiohttp's `chunked=True`, and empty files and reusable iterables in `requests`.
  case streamedBody = "streamed_body"

  /// Nil if the request can be redirected.
  @inline(__always)
  package init?(_ head: RequestHead, _ bytes: Span<UInt8>) {
    if Self.isGoSnapshot(head, bytes) {
      self = head.method == .get ? .snapshotSave : .snapshotRestore
    } else if Self.hasParameters(head), Self.isRelayedByVault(head, bytes) {
      self = .agentBody
    } else if head.framing == .chunked, Self.losesStreams(head, bytes) {
      self = .streamedBody
    } else {
      return nil
    }
  }

  /// What would have gone wrong, and what to do instead.
  package var message: StaticString {
    switch self {
    case .agentBody:
      """
      vault-redirector refused this request, and nothing has reached Vault: Vault Agent and Vault \
      Proxy lose the request body when they follow a redirect, so Vault would ignore your \
      parameters, and OpenBao's look the same. Set the agent's vault.address to the passthrough \
      port or to a node, or send writes without the agent.
      """
    case .snapshotSave:
      """
      vault-redirector refused this request: this client cannot save a snapshot through a \
      redirect. Set -address to the active node (active_vault in /vault-redirector-health), or \
      to the passthrough port.
      """
    case .snapshotRestore:
      """
      vault-redirector refused this request, and nothing was restored: this client cannot upload \
      a snapshot through a redirect. Set -address to the active node (active_vault in \
      /vault-redirector-health), or to the passthrough port.
      """
    case .streamedBody:
      """
      vault-redirector refused this request, and nothing has reached Vault: this client loses a \
      streamed request body when it follows a redirect, so Vault would ignore your parameters. \
      With requests, hvac or aiohttp, pass json= or bytes, without chunked=True. With \
      vault-client-go, call Write or WriteFromBytes in place of WriteFromReader.
      """
    }
  }

  /// Whether the client drops a streamed body at a redirect. aiohttp's `User-Agent` is like
  /// `Python/3.11 aiohttp/3.9.1`.
  private static func losesStreams(_ head: RequestHead, _ bytes: Span<UInt8>) -> Bool {
    guard let agent = head.field("user-agent", in: bytes) else { return false }
    if bytes.hasPrefix(agent, "Python/") {
      return agent.contains { bytes.hasPrefix($0..<agent.upperBound, " aiohttp/") }
    }
    return bytes.hasPrefix(agent, "vault-client-go/") || bytes.hasPrefix(agent, "python-requests/")
  }

  /// Whether Vault's Go client is saving or restoring a snapshot. A namespace may precede the path.
  /// Plain `net/http` follows the redirect correctly, and sends no `X-Vault-Request`.
  @inline(__always)
  private static func isGoSnapshot(_ head: RequestHead, _ bytes: Span<UInt8>) -> Bool {
    let path = head.target.path
    guard
      bytes.hasSuffix(path, "/sys/storage/raft/snapshot")
        || bytes.hasSuffix(path, "/sys/storage/raft/snapshot-force"),
      head.method == .get || head.method == .post,
      let agent = head.field("user-agent", in: bytes)
    else { return false }
    return bytes.hasPrefix(agent, "Go-http-client/")
      && head.field("x-vault-request", in: bytes) != nil
  }

  /// Whether losing the body would matter. A body of up to four bytes has no parameters: `vault
  /// write -f` sends `null`, and other clients send `{}`.
  @inline(__always)
  private static func hasParameters(_ head: RequestHead) -> Bool {
    switch head.framing {
    case .none: false
    case .length(let count): count > 4
    case .chunked: true
    }
  }

  /// Whether Vault Agent or Vault Proxy relays the request, and would do harm by losing its body.
  /// Their `User-Agent` is like
  /// `Vault Agent API Proxy/2.0.1 (+https://…; go1.26.3); <the caller's User-Agent>`.
  private static func isRelayedByVault(_ head: RequestHead, _ bytes: Span<UInt8>) -> Bool {
    guard let agent = head.field("user-agent", in: bytes),
      bytes.hasPrefix(agent, "Vault Agent API Proxy/")
        || bytes.hasPrefix(agent, "Vault Proxy API Proxy/")
    else { return false }
    let text = String(decoding: agent.prefix(256).map { bytes[$0] }, as: UTF8.self)
    // Allow a token renewal. It works without its body, which has only the advisory `increment`.
    if bytes.hasSuffix(head.target.path, "/auth/token/renew-self") { return false }
    // Allow the lease renewals that the agent's cache sends itself, because they work. Recognize
    // them by a User-Agent without a caller's part after `); `. Check the path too, because a
    // relayed caller may send no User-Agent.
    return text.contains("); ") || !bytes.hasSuffix(head.target.path, "/sys/leases/renew")
  }
}

/// How often one kind of unsafe redirect was refused, and to whom last.
package struct UnsafeRedirectTally: Sendable {
  package let reason: UnsafeRedirect
  package private(set) var count: UInt64 = 0
  /// The latest refusal; nil if there has been none.
  package private(set) var last: (client: SocketAddress, time: Moment)?

  package init(_ reason: UnsafeRedirect) {
    self.reason = reason
  }

  package mutating func add(_ client: SocketAddress, at time: Moment) {
    count += 1
    last = (client, time)
  }
}
