package import Redirect
package import Sys

/// Decides which targets clients may be sent to.
package struct TargetGuard: Sendable {
  /// The end of a rejection's text, after the address.
  private static let notAllowed = "is outside --allow-target"

  /// The hosts that `--allow-target` permits; nil: all.
  package var allowed: [TargetPattern]?
  /// This redirector's own listeners, with their ports. An unspecified address stands for all local
  /// ones.
  package var listeners: [SocketAddress]
  /// This machine's names in lower case, and its addresses as text. A listener on `0.0.0.0` or `::`
  /// is assumed to be reachable at each of them.
  package var localHosts: Set<String>
  /// The addresses of names that have been looked up.
  var found: [String: [SocketAddress]] = [:]

  package init(
    allowed: [TargetPattern]? = nil, listeners: [SocketAddress] = [], localHosts: Set<String> = []
  ) {
    self.allowed = allowed
    self.listeners = listeners
    self.localHosts = localHosts
  }

  /// Why clients must not be sent to `target`; nil if they may.
  ///
  /// - Parameter url: where the node is probed. With a template, that differs from `target`.
  package func rejection(of target: RedirectTarget, probedAt url: RedirectTarget? = nil) -> String?
  {
    exclusion(of: target, probedAt: url)?.text
  }

  private func exclusion(of target: RedirectTarget, probedAt url: RedirectTarget?) -> Rejection? {
    if let own = [target, url].compactMap(\.self).first(where: isOurs) {
      return Rejection(.forbidden, "\(own.authority) is this redirector's own listener")
    }
    guard let allowed, !allowed.contains(where: { $0.matches(target.host) }) else { return nil }
    return Rejection(.forbidden, "\(target.authority) \(Self.notAllowed)", fault: .notAllowed)
  }

  /// Why the passthrough port must not connect to `address`; nil if it may.
  ///
  /// - Parameter name: the name that resolved to `address`. `--allow-target` may permit either.
  func rejection(ofDialing address: SocketAddress, named name: String?) -> String? {
    // The kernel treats the unspecified address as this host.
    let isOurs = listeners.contains {
      $0.port == address.port && (address.isUnspecified || isAddress(address, of: $0))
    }
    if isOurs { return "\(address) is this redirector's own listener" }
    let hosts = [address.host, name].compactMap(\.self)
    guard let allowed, !allowed.contains(where: { hosts.contains(where: $0.matches) }) else {
      return nil
    }
    return "\(address) \(Self.notAllowed)"
  }

  /// The addresses to connect to for a name, in the order in which they are tried.
  ///
  /// Debian maps a host's own name to 127.0.1.1. Vault may not listen there, or would take each
  /// relayed client for a local one. So if the name resolves only to loopback, a node's address
  /// from `known` comes first, provided that it belongs to this host's interfaces.
  ///
  /// - Parameter known: where seeds or Consul say that nodes are.
  func preferringInterface(
    to resolved: [String], port: UInt16, known: @autoclosure () -> [SocketAddress]
  )
    -> [String]
  {
    guard areLoopback(resolved) else { return resolved }
    let own = known().filter { address in
      let isListener = listeners.contains { $0.port == port && isAddress(address, of: $0) }
      return address.port == port && !address.isLoopback && localHosts.contains(address.host)
        && !isListener
    }
    return Set(own.map(\.host)).sorted() + resolved
  }

  /// Returns the member, and excludes it if clients must not be sent there.
  func applied(to member: Member) -> Member {
    guard member.role != .seed,
      let rejection = exclusion(of: member.target, probedAt: member.knownEndpoint?.peer)
    else { return member }
    var member = member
    member.claim = .excluded(rejection)
    return member
  }

  /// Whether only a lookup can tell if `target` is one of our listeners.
  func wantsAddresses(of target: RedirectTarget) -> Bool {
    !target.isNumeric && listeners.contains { $0.port == target.port }
  }

  private func isOurs(_ target: RedirectTarget) -> Bool {
    listeners.contains { listener in
      guard listener.port == target.port else { return false }
      if let address = SocketAddress(numeric: target.host, port: target.port) {
        return isAddress(address, of: listener)
      }
      // Ignore the name's loopback addresses, unless the listener is on loopback. A machine's own
      // name often resolves to loopback on that machine, while clients get another address.
      let known = (found[target.host] ?? []).filter { listener.isLoopback || !$0.isLoopback }
      if !known.isEmpty {
        return known.contains { found in
          var address = found
          address.port = target.port
          return isAddress(address, of: listener)
        }
      }
      let name = target.host.lowercased()
      if listener.isUnspecified { return name == "localhost" || localHosts.contains(name) }
      return listener.isLoopback ? name == "localhost" : localHosts.contains(name)
    }
  }

  private func isAddress(_ address: SocketAddress, of listener: SocketAddress) -> Bool {
    listener.isUnspecified
      ? address.isLoopback || localHosts.contains(address.host) : listener == address
  }
}

/// One `--allow-target`: a CIDR block, or a host name in which `*` stands for any characters and
/// `?` for one. Neither matches a dot: `*.example.com` does not match `a.b.example.com`, as in a
/// certificate (RFC 6125 §6.4.3).
package struct TargetPattern: Hashable, Sendable {
  private enum Form: Hashable, Sendable {
    case block(AddressBlock)
    /// A host name pattern, in lower case.
    case glob([UInt8])
    /// A pattern that matches only IP addresses: `10.0.*.*` must not match `10.0.example.com`.
    case addresses([UInt8])
  }

  private let form: Form

  /// - Throws: `.invalid`, naming `--allow-target`, if this is neither a host pattern nor a CIDR
  ///   block.
  package init(_ text: String) throws(DiscoveryError) {
    if let block = AddressBlock(text) {
      form = .block(block)
      return
    }
    let isHost = text.utf8.allSatisfy { byte in
      switch byte {
      case UInt8(ascii: "a")...UInt8(ascii: "z"), UInt8(ascii: "A")...UInt8(ascii: "Z"),
        UInt8(ascii: "0")...UInt8(ascii: "9"), UInt8(ascii: "."), UInt8(ascii: "-"),
        UInt8(ascii: "_"), UInt8(ascii: "*"), UInt8(ascii: "?"):
        true
      default: false
      }
    }
    guard isHost, !text.isEmpty, text.utf8.count <= 253, !looksLikeKey(text) else {
      throw .invalid(
        option: "--allow-target",
        reason:
          "\(quoted(text)) is neither a host pattern like *.vault.example.com nor a CIDR "
          + "range like 10.0.0.0/8")
    }
    let pattern = Array(text.lowercased().utf8)
    let literals = text.filter { !".*?".contains($0) }
    let isNumeric = !literals.isEmpty && literals.allSatisfy(\.isNumber)
    form = isNumeric ? .addresses(pattern) : .glob(pattern)
  }

  /// Whether the pattern matches `host`, a name or an address without brackets.
  package func matches(_ host: String) -> Bool {
    switch form {
    case .block(let block):
      SocketAddress(numeric: host, port: 0).map(block.contains) ?? false
    case .glob(let pattern):
      glob(pattern, matches: Array(host.lowercased().utf8))
    case .addresses(let pattern):
      SocketAddress(numeric: host, port: 0) != nil && glob(pattern, matches: Array(host.utf8))
    }
  }
}

/// Matches `text` against a pattern with `*` and `?`. The time is at most proportional to the
/// product of both lengths, so no pattern can block the program.
private func glob(_ pattern: [UInt8], matches text: [UInt8]) -> Bool {
  var p = 0
  var t = 0
  var star: (pattern: Int, text: Int)?
  while t < text.count {
    if p < pattern.count, pattern[p] == UInt8(ascii: "*") {
      star = (p, t)
      p += 1
    } else if p < pattern.count,
      pattern[p] == text[t] || (pattern[p] == UInt8(ascii: "?") && text[t] != UInt8(ascii: "."))
    {
      p += 1
      t += 1
    } else if let last = star, text[last.text] != UInt8(ascii: ".") {
      // Let the last `*` match one byte more.
      star = (last.pattern, last.text + 1)
      p = last.pattern + 1
      t = last.text + 1
    } else {
      return false
    }
  }
  return pattern[p...].allSatisfy { $0 == UInt8(ascii: "*") }
}
