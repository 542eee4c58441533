/// The operations of a script. Their order is the encoding: add new ones at the end, or saved
/// scripts get another meaning.
enum Code: UInt8, CaseIterable {
  case connect, request, pipeline, gate, release, read, halfClose, closeNotify, close, reset
  case keyUpdate, renegotiate, raw, publish, unpublish, advance, reload, iterations,
    exhaustDescriptors, requestEviction
  case burst, rotateTickets, wake, drain, stop, forge, urgent
}

/// One step of a script, encoded in four bytes. Any four bytes are valid.
struct Operation: Equatable {
  static let bytes = 4

  var code: Code
  /// The worker gets no iteration after this operation, so the next one happens at the same time.
  var skipsIteration = false
  /// The number of the client that acts, from 0 to 255.
  var client: UInt8 = 0
  // Their meaning depends on the code.
  var a: UInt8 = 0
  var b: UInt8 = 0

  init(
    _ code: Code, client: UInt8 = 0, _ a: UInt8 = 0, _ b: UInt8 = 0, skipsIteration: Bool = false
  ) {
    self.code = code
    self.skipsIteration = skipsIteration
    self.client = client
    self.a = a
    self.b = b
  }

  fileprivate init(_ bytes: ArraySlice<UInt8>) {
    func byte(_ offset: Int) -> UInt8 {
      offset < bytes.count ? bytes[bytes.startIndex + offset] : 0
    }
    code = Code.allCases[Int(byte(0) & 0x7F) % Code.allCases.count]
    skipsIteration = byte(0) & 0x80 != 0
    client = byte(1)
    a = byte(2)
    b = byte(3)
  }

  var encoded: [UInt8] { [code.rawValue | (skipsIteration ? 0x80 : 0), client, a, b] }
}

/// The settings of a world and what happens in it. Any bytes are a valid script.
struct Script: Equatable {
  var settings: Settings
  var operations: [Operation]

  init(settings: Settings, operations: [Operation]) {
    self.settings = settings
    self.operations = operations
  }

  init(bytes: [UInt8]) {
    settings = Settings(bytes.prefix(Settings.bytes))
    operations = []
    var rest = bytes.dropFirst(Settings.bytes)
    while !rest.isEmpty {
      operations.append(Operation(rest.prefix(Operation.bytes)))
      rest = rest.dropFirst(Operation.bytes)
    }
  }

  var bytes: [UInt8] { settings.encoded + operations.flatMap(\.encoded) }

  var hexadecimal: String { bytes.hexadecimal }
}

extension Operation: CustomStringConvertible {
  var description: String {
    var text = "\(code)"
    if actsOnClient { text += " client \(client)" }
    text += " a=\(a) b=\(b)\(meaning)"
    if skipsIteration { text += ", together with the next" }
    return text
  }

  private var actsOnClient: Bool {
    switch code {
    case .connect, .request, .pipeline, .gate, .release, .read, .halfClose, .closeNotify, .close,
      .reset, .keyUpdate, .renegotiate, .raw, .forge, .urgent:
      true
    default: false
    }
  }

  private var meaning: String {
    switch code {
    case .connect: " (\(ConnectOptions(a, b)))"
    case .request: " (\(RequestKind(a)))"
    case .pipeline: " (\(pipelineCount) × \(pipelineKinds))"
    case .gate: " (\(Gate(rawValue: a)))"
    case .release: " (\(amount) bytes of \(releasesWireBytes ? "the wire" : "plain text"))"
    case .read: " (\(amount) bytes)"
    case .advance: " (\(ClockStep(a, b)))"
    case .keyUpdate: " (\(keyUpdates)\(requestsKeyUpdate ? ", each requests a key update" : ""))"
    case .raw: " (\(RawKind(a)))"
    case .publish: " (node \(a % 4))"
    case .burst: " (\(Int(a) + 1) × \(ConnectOptions(b, 0)))"
    case .forge: " (\((Int(b) + 1)) × \(ForgedKind(a)))"
    default: ""
    }
  }

  /// A `release` operation lets bytes through the wire gate, not the plaintext gate.
  var releasesWireBytes: Bool { a & 0x80 == 0 }

  /// Each KeyUpdate message has `update_requested` set.
  var requestsKeyUpdate: Bool { b & 1 == 1 }

  /// How many bytes to send or to read: up to 128, or up to 32 KiB with the high bit of `b`.
  var amount: Int {
    let size = Int(b & 0x7F) + 1
    return b & 0x80 == 0 ? size : size * 256
  }

  /// Up to 256, or 64 times as many with the high bit of `b`.
  var keyUpdates: Int { (Int(a) + 1) * (b & 0x80 == 0 ? 1 : 64) }

  /// Either requests of one kind, or health requests, which are answered at once, alternating with
  /// requests that may be held.
  var pipelineKinds: [RequestKind] {
    a & 0xC0 == 0x40 ? [.healthGet, RequestKind(a)] : [RequestKind(a)]
  }

  /// Up to 128, or a multiple of 32 up to 4,128 with the high bit of `b`.
  var pipelineCount: Int { b < 128 ? Int(b) + 1 : (Int(b) - 126) * 32 }
}

/// Where a client's bytes wait until a `release` or `read` operation lets them pass.
struct Gate: OptionSet, CustomStringConvertible {
  let rawValue: UInt8
  static let plain = Gate(rawValue: 1)
  static let wire = Gate(rawValue: 2)
  static let reading = Gate(rawValue: 4)

  var description: String {
    var held: [String] = []
    if contains(.plain) { held.append("plain") }
    if contains(.wire) { held.append("wire") }
    if contains(.reading) { held.append("reading") }
    return held.isEmpty ? "open" : held.joined(separator: "+") + " held"
  }
}

/// How far an `advance` operation moves the clock.
struct ClockStep: CustomStringConvertible {
  let milliseconds: Int64

  /// Either a short time, or just less or just more than one of the server's timeouts.
  init(_ a: UInt8, _ b: UInt8) {
    let timeoutSeconds: [Int64] = [1, 2, 3, 5, 10, 20, 30, 60, 75, 100]
    let timeout = timeoutSeconds[Int(a >> 2) % timeoutSeconds.count] * 1000
    let offset = Int64(b)
    switch a & 3 {
    case 0: milliseconds = offset
    case 1: milliseconds = offset * 40
    case 2: milliseconds = max(0, timeout - offset)
    default: milliseconds = timeout + 40 + offset
    }
  }

  var description: String { "\(milliseconds) ms" }
}
