import Redirect
import Sys

/// The Consul client's state machine: what to query next and when, and what a response means.
///
/// Pure logic: the caller passes in times, responses and random numbers, and sends the requests.
struct ConsulWatch {
  enum Outcome {
    /// A successful response, and how reliable it is. `warning` says what is unusual about it.
    case instances([ServiceEntry], MemberList.Completeness, warning: String?)
    /// An error, or no response: nothing new is known.
    case failure(String)
    /// Nothing to report, and the next query follows at once. Either the response was too old, or
    /// an attempt to return from a fallback agent to the first agent failed.
    case repeating
  }

  static let bodyBytesMax = 4 << 20
  static let connectTimeout = Duration.seconds(5)
  /// The time that a query may take in addition to its `wait` parameter. With a wait of ten
  /// seconds, an agent that hangs is noticed within twenty.
  static let slack = Duration.seconds(8)
  /// While a fallback agent is in use, the first configured agent is retried at this interval, with
  /// this timeout.
  static let failbackInterval = Duration.seconds(60)
  static let failbackTimeout = Duration.seconds(2)
  /// Vault's default port. If a Consul query to this port fails, our error message says that the
  /// address may be Vault's. This clue is needed because `looksLikeVault` can miss a Vault that
  /// uses TLS or is a standby.
  private static let vaultPort: UInt16 = 8200

  private let source: ConsulSettings
  private let userAgent: String
  private var query = BlockingQuery()
  private var backoff = Backoff()
  private var deadline = ResponseDeadline()
  private var bucket: TokenBucket
  private var endpoint = 0
  private var token: String?
  /// Why the last read of the token file failed; nil if it succeeded, or if there is no such file.
  private(set) var tokenError: String?
  /// The token's file, if the caller has to read it before the next query.
  private(set) var tokenFileDue: String?
  private var secrets: ConsulSecrets
  /// A response that was too old, kept in case the query to Consul's leader fails. Nil unless the
  /// leader is being queried.
  private var staleResponse: (entries: [ServiceEntry], reason: String)?
  private var queriesLeader: Bool { staleResponse != nil }
  /// The fallback agent to return to if the present retry of the first agent fails. Nil unless such
  /// a retry is running.
  private var fallbackAgent: Int?
  private var nextFailback = MonotonicTime.zero
  /// When to send the next query without an index. If the agent uses Consul's streaming backend,
  /// responses to blocking queries do not say how old the data is. To learn that age, a query
  /// without an index is sent once per `source.wait`.
  private var nextNonBlocking = MonotonicTime.zero
  /// Until this time, Consul's list counts as incomplete, so a missing node is not taken to be
  /// deregistered. The time is set when Consul's index decreases, because Consul may then be
  /// rebuilding its catalog.
  private var rebuiltUntil = MonotonicTime.zero
  /// When each agent's Retry-After ends (RFC 9110 §10.2.3).
  private var retryAfterEnds: [Int: MonotonicTime] = [:]

  /// Whether a query has been sent, and its result has not yet been passed to `handle`.
  private(set) var isOpen = false
  /// When the next query is due, unless one is open.
  private(set) var nextAt = MonotonicTime.zero
  private(set) var index: UInt64?
  /// The faults that the last query has shown.
  private(set) var faults: Set<DiscoveryFault> = []
  /// How current Consul's data was, according to the last response that was not streamed.
  private(set) var freshness: ConsulFreshness?

  init(_ source: ConsulSettings, userAgent: String) {
    self.source = source
    self.userAgent = userAgent
    // Limits the query rate, but allows at least four queries per `source.wait`. With Consul's
    // streaming backend, each wait takes two queries: one with an index and one without
    // (`nextNonBlocking`).
    bucket = TokenBucket(capacity: 16, refill: min(.seconds(1), source.wait / 4))
    secrets = ConsulSecrets(credentials: source.access.credentials)
    if case .text(let text) = source.access.token { token = text }
    secrets.add(token)
    requestToken()
  }

  var agentDescription: String { agent.description }

  /// The next query if it is due, else nil.
  mutating func request(now: MonotonicTime) -> OutboundRequest? {
    guard !isOpen, nextAt <= now else { return nil }
    let allowedAt = bucket.take(now: now)
    if let allowedAt {
      nextAt = allowedAt
      return nil
    }
    isOpen = true
    if endpoint != 0, nextFailback <= now {
      fallbackAgent = endpoint
      endpoint = 0
      deadline.clear()
      nextFailback = now + Self.failbackInterval
      query.reset()
    }
    var fields = [(name: "User-Agent", value: userAgent)]
    if let token { fields.append((name: "X-Consul-Token", value: token)) }
    var request = OutboundRequest(
      service: .consul, usesTLS: agent.usesTLS, host: agent.host, port: agent.port,
      unixSocket: agent.unixSocket,
      path: agent.pathPrefix + path, fields: fields, credentials: source.access.credentials,
      timeout: timeout, connectTimeout: min(timeout, Self.connectTimeout),
      bodyBytesMax: Self.bodyBytesMax, security: source.access.security)
    deadline.apply(to: &request, now: now)
    return request
  }

  private var agent: ConsulEndpoint { source.access.endpoints[endpoint] }

  private var isBlocking: Bool { !queriesLeader && query.index != nil }

  private var timeout: Duration {
    if fallbackAgent != nil { return Self.failbackTimeout }
    if queriesLeader { return min(Self.slack, source.retryTimeMax) }
    return isBlocking ? source.wait + source.wait / 16 + Self.slack : Self.slack
  }

  private var path: String {
    var parameters: [String] = queriesLeader ? [] : ["stale"]
    if isBlocking, let index = query.index {
      parameters.append("index=\(index)")
      parameters.append("wait=\(max(1, source.wait.wholeMilliseconds))ms")
    }
    let scope = [
      ("dc", source.access.datacenter), ("ns", source.access.namespace),
      ("partition", source.access.partition),
    ]
    for case (let name, let value?) in scope {
      parameters.append("\(name)=\(percentEncoded(value))")
    }
    let name = percentEncoded(source.service)
    let query = parameters.isEmpty ? "" : "?" + parameters.joined(separator: "&")
    return "/v1/health/service/\(name)\(query)"
  }

  /// - Parameter random: a number in 0..<1, for the back-off.
  mutating func handle(
    _ result: OutboundResult, now: MonotonicTime, random: Double
  ) -> Outcome {
    isOpen = false
    deadline.clear()
    faults = []
    var reason: String
    var isRefused = false
    var retryAfter = Duration?.none
    switch result {
    case .failure(let failure):
      reason = safe(failure.reason)
      isRefused = failure.kind == .refused
      if failure.isSocketDenied { faults.insert(.consulSocketDenied) }
      if failure.lacksCABundle { faults.insert(.noCABundle) }
      if failure.tlsFault == .expired { faults.insert(.expiredCertificate) }
    case .success(let response) where response.status != 200:
      reason = self.reason(of: response)
      retryAfter = response.retryAfter
      if response.status == 403 { requestToken() }
      if Self.looksLikeVault(response) {
        faults.insert(.notConsul)
        reason = safe(
          "this looks like Vault, not Consul: give its URL with --vault-seed; \(reason)")
      } else if response.status == 403 {
        faults.insert(.consulToken)
        let problem = tokenError ?? token.flatMap(ConsulAccess.mistake)
        let cause = problem.map { "\($0); " } ?? ""
        let what = token == nil ? "a token is required: set" : "consul rejected the token in"
        let variable = if case .file = source.access.token { "_FILE" } else { "" }
        reason = safe("\(cause)\(what) CONSUL_HTTP_TOKEN\(variable); \(reason)")
      }
    case .success(let response):
      if let coding = response.fields["content-encoding"], coding.lowercased() != "identity" {
        reason = safe("the response has Content-Encoding \(coding), which was not requested")
        break
      }
      do {
        return handle(response, try ServiceEntry.list(from: response.body), now: now)
      } catch {
        reason = safe(error.reason)
      }
    }
    if agent.port == Self.vaultPort, !faults.contains(.notConsul) {
      faults.insert(.notConsul)
      reason = safe("if this is Vault and not Consul, give its URL with --vault-seed; \(reason)")
    }
    if case .success = result, let cause = agent.pathMistake {
      reason = safe("\(cause); \(reason)")
    }
    return fail(reason, isRefused: isRefused, retryAfter: retryAfter, now: now, random: random)
  }

  private mutating func handle(
    _ response: OutboundResponse, _ entries: [ServiceEntry], now: MonotonicTime
  ) -> Outcome {
    let freshness = ConsulFreshness(response)
    if !freshness.isStreamed { self.freshness = freshness }
    fallbackAgent = nil
    if endpoint == 0 { nextFailback = now + Self.failbackInterval }
    if !queriesLeader, freshness.isOld {
      staleResponse = (entries, freshness.reason)
      query.reset()
      nextAt = now
      return .repeating
    }
    staleResponse = nil
    backoff.succeed()
    scheduleNext(response, isStreamed: freshness.isStreamed, now: now)
    return outcome(entries, response, now: now)
  }

  private mutating func scheduleNext(
    _ response: OutboundResponse, isStreamed: Bool, now: MonotonicTime
  ) {
    let isEarlier = query.isAfter(response.fields["x-consul-index"])
    if isEarlier { rebuiltUntil = now + source.wait }
    let canBlock = query.receive(response.fields["x-consul-index"])
    index = query.index
    nextAt = canBlock ? now : now + source.pollInterval
    if !isStreamed {
      nextNonBlocking = now + source.wait
    } else if nextNonBlocking <= now {
      query.reset()
      nextNonBlocking = now + source.wait
    }
  }

  private mutating func outcome(
    _ entries: [ServiceEntry], _ response: OutboundResponse, now: MonotonicTime
  ) -> Outcome {
    if response.fields["x-consul-results-filtered-by-acls"] == "true" {
      let warning = "consul hides nodes from this token; it needs service:read and node:read"
      return .instances(entries, .partial, warning: warning)
    }
    // If the list is empty and we sent no token, ACLs may be hiding the nodes. So report a token
    // fault, which makes the setup command refuse. `X-Consul-Results-Filtered-By-ACLs` is no help
    // here: Consul omits that header without a token, in a streamed response, and before 1.11.
    //
    // Report no fault in these cases:
    // - The agent's default ACL policy is `allow`, although the servers may still hide nodes.
    //   Agents send that policy since 1.9, even without ACLs.
    // - Consul is rebuilding its catalog.
    let defaultPolicy = response.fields["x-consul-default-acl-policy"]
    if entries.isEmpty, token == nil, defaultPolicy != "allow", now >= rebuiltUntil {
      faults.insert(.consulToken)
    }
    if entries.isEmpty, defaultPolicy == "deny",
      token == nil || ConsulFreshness(response).isStreamed
    {
      let warning =
        token == nil
        ? "consul shows no node without a token: set CONSUL_HTTP_TOKEN or CONSUL_HTTP_TOKEN_FILE to "
          + "one with service:read and node:read"
        : "no node visible; check --service, and that the token has service:read and node:read"
      return .instances([], .partial, warning: warning)
    }
    guard now < rebuiltUntil else { return .instances(entries, .complete, warning: nil) }
    let warning = entries.isEmpty ? "no node yet: consul is rebuilding its catalog" : nil
    return .instances(entries, .partial, warning: warning)
  }

  /// Schedules the next query if there is no usable response.
  ///
  /// - Parameter isRefused: nothing listens at the agent's address.
  private mutating func fail(
    _ reason: String, isRefused: Bool, retryAfter: Duration?, now: MonotonicTime, random: Double
  ) -> Outcome {
    if let other = fallbackAgent {
      // This was only a retry of the first agent: continue with the fallback.
      fallbackAgent = nil
      endpoint = other
      query.reset()
      nextAt = now
      return .repeating
    }
    let old = staleResponse
    staleResponse = nil
    query.reset()
    let limit = min(isRefused ? Backoff.refusedLimit : Backoff.limit, source.retryTimeMax)
    let reason = "\(agentDescription): \(reason)"
    if let retryAfter { retryAfterEnds[endpoint] = now + min(retryAfter, Backoff.limit) }
    let pause = backoff.fail(random: random, limit: limit)
    let allowedAt = switchAgent(now: now)
    nextAt = max(now + pause, allowedAt)
    nextFailback = now + Self.failbackInterval
    guard let old else { return .failure(reason) }
    return .instances(
      old.entries, .stale, warning: "\(reason); using an old response: \(old.reason)")
  }

  /// Switches to the next agent without a pending Retry-After, or else to the agent whose
  /// Retry-After ends first.
  ///
  /// - Returns: when that agent may be queried.
  private mutating func switchAgent(now: MonotonicTime) -> MonotonicTime {
    let count = source.access.endpoints.count
    let next = (1...count).map { number in
      let index = (endpoint + number) % count
      return (index, allowedAt: max(now, retryAfterEnds[index] ?? .zero))
    }.min { $0.allowedAt < $1.allowedAt }
    guard let next else { return now }
    endpoint = next.0
    return next.allowedAt
  }

  /// Whether the response has the form of Vault's JSON errors. Consul's errors are plain text.
  private static func looksLikeVault(_ response: OutboundResponse) -> Bool {
    response.body.starts(with: #"{"errors":["#.utf8)
      && response.fields["cache-control"] == "no-store"
  }

  private func safe(_ text: String) -> String { sanitized(text, hiding: secrets.texts) }

  private func reason(of response: OutboundResponse) -> String {
    if (300..<400).contains(response.status) {
      return safe("status \(response.status); redirects are not followed, check the address")
    }
    let start = "status \(response.status)" + (response.body.isEmpty ? "" : ": ")
    return safe(start + String(decoding: response.body, as: UTF8.self))
  }

  private mutating func requestToken() {
    if case .file(let path) = source.access.token { tokenFileDue = path }
  }

  /// Applies the result of reading the token file. After an error the old token is kept, because
  /// someone may be replacing the file.
  mutating func handle(token result: Result<String, DiscoveryError>, now: MonotonicTime) {
    tokenFileDue = nil
    switch result {
    case .failure(let error): tokenError = error.message
    case .success(let new):
      tokenError = nil
      guard new != token else { return }
      token = new
      secrets.add(new)
      // Try the new token at once.
      backoff.succeed()
      nextAt = min(nextAt, now)
    }
  }

  /// Makes the caller read the token file and send a query at once, without back-off. The caller
  /// must cancel the open query. If the next query goes to the same agent, it keeps the cancelled
  /// query's deadline (see `ResponseDeadline`).
  mutating func reload(now: MonotonicTime) {
    requestToken()
    backoff.succeed()
    if let other = fallbackAgent {
      endpoint = other
      deadline.clear()
    }
    query.reset()
    fallbackAgent = nil
    isOpen = false
    nextAt = .zero
  }
}
