import Sys

/// An instance of the service, as in the response to `/v1/health/service/<name>`, with only the
/// fields that selection needs.
///
/// Fields may be missing, added or null, since versions of Consul differ in this.
struct ServiceEntry: Equatable, Sendable {
  var nodeName: String
  var nodeAddress: String
  var datacenter: String
  /// Addresses by their tag (`lan`, `wan`, …).
  var nodeTaggedAddresses: [String: String]

  var serviceAddress: String
  /// The port as Consul sent it, which is -1 for a Unix socket.
  var port: Int
  var serviceTaggedAddresses: [String: TaggedAddress]
  var tags: [String]
  /// Consul's index at the last change of this instance, so a higher value is newer. A change of
  /// its Consul node does not count.
  var modifyIndex: UInt64
  var checks: [Check]

  struct TaggedAddress: Equatable, Sendable {
    var address: String
    var port: Int
  }

  struct Check: Equatable, Sendable {
    var id: String
    /// `passing`, `warning`, `critical`, or a status of a newer Consul.
    var status: String
    /// The ID of the checked service; empty for a check of the whole Consul node.
    var serviceID: String
    var output: String
  }
}

extension ServiceEntry {
  static let instancesMax = MemberList.membersMax
  /// The most checks or tags of one instance. A response with more is rejected.
  fileprivate static let listMax = 500

  static func list(from body: [UInt8]) throws(ServiceEntryError) -> [ServiceEntry] {
    let entries: [ServiceEntry]
    do throws(JSONError) {
      entries = try decodeJSON(body)
    } catch {
      switch error {
      case .nestedTooDeep: throw .nestedTooDeep
      case .invalid: throw .notJSON
      case .unexpected: throw .notEntries
      }
    }
    guard entries.count <= instancesMax else { throw .tooMany(entries.count) }
    return entries
  }
}

/// The keys of Consul's JSON that are read. `Node` is the key of both the node object and the name
/// inside that object.
private enum Key: String, CodingKey {
  case node = "Node", service = "Service", checks = "Checks"
  case address = "Address", datacenter = "Datacenter", taggedAddresses = "TaggedAddresses"
  case port = "Port", tags = "Tags", modifyIndex = "ModifyIndex"
  case checkID = "CheckID", status = "Status", serviceID = "ServiceID", output = "Output"
}

extension ServiceEntry: Decodable {
  init(from decoder: any Decoder) throws {
    let parts = try decoder.container(keyedBy: Key.self)
    let node = try parts.nestedContainer(keyedBy: Key.self, forKey: .node)
    nodeName = try node.decodeIfPresent(String.self, forKey: .node) ?? ""
    nodeAddress = try node.decodeIfPresent(String.self, forKey: .address) ?? ""
    datacenter = try node.decodeIfPresent(String.self, forKey: .datacenter) ?? ""
    nodeTaggedAddresses =
      try node.decodeIfPresent([String: String].self, forKey: .taggedAddresses) ?? [:]
    let service = try parts.nestedContainer(keyedBy: Key.self, forKey: .service)
    serviceAddress = try service.decodeIfPresent(String.self, forKey: .address) ?? ""
    port = try service.decodeIfPresent(Int.self, forKey: .port) ?? 0
    serviceTaggedAddresses =
      try service.decodeIfPresent([String: TaggedAddress].self, forKey: .taggedAddresses) ?? [:]
    tags = try service.list(.tags)
    modifyIndex = try service.decodeIfPresent(UInt64.self, forKey: .modifyIndex) ?? 0
    checks = try parts.list(.checks)
  }
}

extension KeyedDecodingContainer<Key> {
  /// A list of at most `ServiceEntry.listMax` elements; empty if it is missing or null.
  fileprivate func list<Element: Decodable>(_ key: Key) throws -> [Element] {
    guard contains(key), try !decodeNil(forKey: key) else { return [] }
    let count = try nestedUnkeyedContainer(forKey: key).count ?? 0
    guard count <= ServiceEntry.listMax else {
      let context = DecodingError.Context(codingPath: codingPath, debugDescription: "too long")
      throw DecodingError.typeMismatch([Element].self, context)
    }
    return try decode([Element].self, forKey: key)
  }
}

extension ServiceEntry.TaggedAddress: Decodable {
  init(from decoder: any Decoder) throws {
    let fields = try decoder.container(keyedBy: Key.self)
    address = try fields.decodeIfPresent(String.self, forKey: .address) ?? ""
    port = try fields.decodeIfPresent(Int.self, forKey: .port) ?? 0
  }
}

extension ServiceEntry.Check: Decodable {
  init(from decoder: any Decoder) throws {
    let fields = try decoder.container(keyedBy: Key.self)
    id = try fields.decodeIfPresent(String.self, forKey: .checkID) ?? ""
    status = try fields.decodeIfPresent(String.self, forKey: .status) ?? "critical"
    serviceID = try fields.decodeIfPresent(String.self, forKey: .serviceID) ?? ""
    // Clipped to limit memory, because a check's output can be as long as the whole response.
    output = (try fields.decodeIfPresent(String.self, forKey: .output) ?? "").clipped(to: 256)
  }
}

enum ServiceEntryError: Error, Equatable {
  case nestedTooDeep
  case notJSON
  case notEntries
  case tooMany(Int)

  var reason: String {
    switch self {
    case .nestedTooDeep: "the response is nested deeper than \(JSONLimits.nestingMax) levels"
    case .notJSON: "the response is not JSON"
    case .notEntries: "the response is not a list of service instances"
    case .tooMany(let count):
      "the response has \(count) instances, and the limit is \(ServiceEntry.instancesMax)"
    }
  }
}
