import Sys

/// The dialogue with Consul: what to ask next and when, and what an answer means.
///
/// Pure logic: the caller passes in times, answers and random numbers, and sends the requests.
struct ConsulWatch {
  /// The result of a query.
  enum Finding {
    /// A successful answer, and how reliable it is. `note` says what is unusual about it.
    case instances([ServiceEntry], Completeness, note: String?)
    /// An error, or no answer: nothing new is known.
    case failure(String)
    /// The answer was too old, and the query is being repeated.
    case repeating
  }

  /// The largest answer that is read: 4 MiB.
  static let bodyBytesMax = 4 << 20
  static let connectTimeout = Duration.seconds(5)
  /// The time limit of a query, in addition to the time that Consul was asked to wait. With a wait
  /// of ten seconds, an agent that hangs is noticed within twenty.
  static let slack = Duration.seconds(8)
  /// While another agent answers, the first one is tried again at this interval, with this time
  /// limit.
  static let returnInterval = Duration.seconds(60)
  static let returnTimeout = Duration.seconds(2)

  private let source: ConsulSettings
  private let version: String
  private var query = BlockingQuery()
  private var backoff = Backoff()
  private var bucket = TokenBucket(capacity: 16, refill: .seconds(1))
  private var endpoint = 0
  private var token: String?
  /// Why the token file could not be read the last time; nil if it was read, or if there is none.
  private(set) var tokenError: String?
  private var secrets: ConsulSecrets
  /// The answer that was too old, while the leader is being asked instead; else nil.
  private var oldAnswer: (entries: [ServiceEntry], reason: String)?
  private var asksLeader: Bool { oldAnswer != nil }
  /// The agent to return to if the first one, now tried again, fails.
  private var returnsFrom: Int?
  private var nextReturn = MonotonicTime.zero
  /// When a streaming agent next gets a query without an index, once in each wait: only the answer
  /// to that says how old the data is.
  private var nextPlain = MonotonicTime.zero
  /// Until this time Consul may still be rebuilding its catalogue, so a missing node may still
  /// exist.
  private var rebuiltUntil = MonotonicTime.zero
  /// When agents that asked for a pause may be asked again (Retry-After, RFC 9110 §10.2.3).
  private var restUntil: [Int: MonotonicTime] = [:]

  /// A query is open: the next step is `take`.
  private(set) var isAsking = false
  /// When the next query is due, unless one is open.
  private(set) var nextAt = MonotonicTime.zero
  private(set) var index: UInt64?
  /// How current the server's data was, by the last answer that was not streamed.
  private(set) var freshness: ConsulFreshness?

  init(_ source: ConsulSettings, _ version: String) {
    self.source = source
    self.version = version
    secrets = ConsulSecrets(credentials: source.access.credentials)
    readToken()
  }

  /// The address of the current agent.
  var agentDescription: String { agent.description }

  /// The next query if it is due, else nil.
  mutating func request(now: MonotonicTime) -> OutboundRequest? {
    guard !isAsking, nextAt <= now else { return nil }
    if let allowedAt = bucket.take(now: now) {
      nextAt = allowedAt
      return nil
    }
    isAsking = true
    if endpoint != 0, nextReturn <= now {
      returnsFrom = endpoint
      endpoint = 0
      nextReturn = now + Self.returnInterval
      query.reset()
    }
    var fields = [(name: "User-Agent", value: "vault-redirector/\(version)")]
    if let token { fields.append((name: "X-Consul-Token", value: token)) }
    return OutboundRequest(
      peer: .consul, usesTLS: agent.usesTLS, host: agent.host, port: agent.port,
      unixSocket: agent.unixSocket,
      path: agent.pathPrefix + path, fields: fields, credentials: source.access.credentials,
      timeout: timeout, connectTimeout: min(timeout, Self.connectTimeout),
      bodyBytesMax: Self.bodyBytesMax, security: source.access.security)
  }

  private var agent: ConsulEndpoint { source.access.endpoints[endpoint] }

  private var isBlocking: Bool { !asksLeader && query.index != nil }

  private var timeout: Duration {
    if returnsFrom != nil { return Self.returnTimeout }
    return isBlocking ? source.wait + source.wait / 16 + Self.slack : Self.slack
  }

  private var path: String {
    var parameters: [String] = asksLeader ? [] : ["stale"]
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

  /// Takes the answer to the query, or its failure.
  ///
  /// - Parameter random: a number in 0..<1, for the back-off.
  mutating func take(
    _ result: Result<OutboundResponse, OutboundFailure>, now: MonotonicTime, random: Double
  ) -> Finding {
    isAsking = false
    var reason: SafeText
    var (isRefused, retryAfter) = (false, String?.none)
    switch result {
    case .failure(let failure):
      reason = safe(failure.reason)
      isRefused = failure.kind == .refused
    case .success(let answer) where answer.status != 200:
      reason = self.reason(of: answer)
      retryAfter = answer.fields["retry-after"]
      if answer.status == 403, readToken() {
        // The token file has a new token: try it at once.
        backoff.succeed()
      }
      if answer.status == 403, let cause = tokenError ?? token.flatMap(ConsulAccess.mistake) {
        reason = safe("\(cause); \(reason.text)")
      }
    case .success(let answer):
      if let coding = answer.fields["content-encoding"], coding.lowercased() != "identity" {
        reason = safe("the answer has Content-Encoding \(coding), which was not requested")
        break
      }
      do {
        return take(answer, try ServiceEntry.list(from: answer.body), now: now)
      } catch {
        reason = safe(error.reason)
      }
    }
    if case .success = result, let cause = agent.pathMistake {
      reason = safe("\(cause); \(reason.text)")
    }
    return fail(reason, isRefused: isRefused, retryAfter: retryAfter, now: now, random: random)
  }

  private mutating func take(
    _ answer: OutboundResponse, _ entries: [ServiceEntry], now: MonotonicTime
  ) -> Finding {
    let freshness = ConsulFreshness(answer)
    if !freshness.isStreamed { self.freshness = freshness }
    returnsFrom = nil
    if endpoint == 0 { nextReturn = now + Self.returnInterval }
    if !asksLeader, freshness.isOld {
      oldAnswer = (entries, freshness.reason)
      query.reset()
      nextAt = now
      return .repeating
    }
    oldAnswer = nil
    backoff.succeed()
    follow(answer, isStreamed: freshness.isStreamed, now: now)
    return finding(entries, answer, now: now)
  }

  /// Plans the next query after a usable answer.
  private mutating func follow(_ answer: OutboundResponse, isStreamed: Bool, now: MonotonicTime) {
    let isEarlier = query.isAfter(answer.fields["x-consul-index"])
    if isEarlier { rebuiltUntil = now + source.wait }
    let canBlock = query.receive(answer.fields["x-consul-index"])
    index = query.index
    nextAt = canBlock ? now : now + source.pollInterval
    if !isStreamed {
      nextPlain = now + source.wait
    } else if nextPlain <= now {
      query.reset()
      nextPlain = now + source.wait
    }
  }

  private mutating func finding(
    _ entries: [ServiceEntry], _ answer: OutboundResponse, now: MonotonicTime
  ) -> Finding {
    if answer.fields["x-consul-results-filtered-by-acls"] == "true" {
      // Consul sends this field only if it knows the token.
      let note = "consul hides nodes from this token; it needs service:read and node:read"
      return .instances(entries, .partial, note: note)
    }
    if entries.isEmpty, answer.fields["x-consul-default-acl-policy"] == "deny" {
      let note = "no node visible; the token needs service:read and node:read"
      return .instances([], .partial, note: note)
    }
    guard now < rebuiltUntil else { return .instances(entries, .complete, note: nil) }
    let note = entries.isEmpty ? "no node yet: consul is rebuilding its catalogue" : nil
    return .instances(entries, .partial, note: note)
  }

  /// Plans the next query if there is no usable answer.
  ///
  /// - Parameters:
  ///   - isRefused: nothing listens at the agent's address.
  ///   - retryAfter: the value of `Retry-After`, as sent.
  private mutating func fail(
    _ reason: SafeText, isRefused: Bool, retryAfter: String?, now: MonotonicTime, random: Double
  ) -> Finding {
    if let other = returnsFrom {
      // The first agent was only tried again: continue with the other one.
      returnsFrom = nil
      endpoint = other
      query.reset()
      nextAt = now
      return .repeating
    }
    let old = oldAnswer
    oldAnswer = nil
    query.reset()
    let limit = isRefused ? Backoff.refusedLimit : Backoff.limit
    let reason = "\(agentDescription): \(reason.text)"
    if let seconds = retryAfter.flatMap({ UInt32($0) }) {
      restUntil[endpoint] = now + min(.seconds(Int64(seconds)), Backoff.limit)
    }
    let pause = backoff.fail(random: random, limit: limit)
    let restEnd = moveOn(now: now)
    nextAt = max(now + pause, restEnd)
    nextReturn = now + Self.returnInterval
    guard let old else { return .failure(reason) }
    return .instances(
      old.entries, .outdated, note: "\(reason); using an old answer: \(old.reason)")
  }

  /// Switches to the next agent that has not asked for a pause, or to the one whose pause ends
  /// first.
  ///
  /// - Returns: when its pause ends; `now` if it has none.
  @discardableResult
  private mutating func moveOn(now: MonotonicTime) -> MonotonicTime {
    let count = source.access.endpoints.count
    let next = (1...count).map { number in
      let index = (endpoint + number) % count
      return (index, restEnd: max(now, restUntil[index] ?? .zero))
    }.min { $0.restEnd < $1.restEnd }
    guard let next else { return now }
    endpoint = next.0
    return next.restEnd
  }

  private func safe(_ text: String) -> SafeText { SafeText(text, hiding: secrets.texts) }

  private func reason(of answer: OutboundResponse) -> SafeText {
    if (300..<400).contains(answer.status) {
      return safe("status \(answer.status); redirects are not followed, check the address")
    }
    let start = "status \(answer.status)" + (answer.body.isEmpty ? "" : ": ")
    return SafeText(Array(start.utf8) + answer.body, hiding: secrets.texts)
  }

  /// Reads the token file again.
  ///
  /// - Returns: whether the token has changed. If the file cannot be read, the old token stays in
  ///   use.
  @discardableResult
  private mutating func readToken() -> Bool {
    let old = token
    switch source.access.token {
    case .none: break
    case .text(let text): token = text
    case .file(let path):
      // The file was readable at the start. If it is not now, it may be being replaced, and the old
      // token stays in use.
      do {
        token = try ConsulAccess.readToken(path)
        tokenError = nil
      } catch {
        tokenError = error.message
      }
    }
    secrets.add(token)
    return token != old
  }

  /// Reads the token again and makes a query due at once, without back-off. The caller cancels the
  /// open query.
  mutating func reload(now: MonotonicTime) {
    readToken()
    backoff.succeed()
    if let other = returnsFrom {
      endpoint = other
    } else if isAsking, query.index == nil {
      // The agent has not answered yet. If it hangs, and each reload asked it again, it would never
      // time out.
      moveOn(now: now)
    }
    query.reset()
    oldAnswer = nil
    returnsFrom = nil
    isAsking = false
    nextAt = .zero
  }
}
