import Sys

/// A Vault storage backend for which the diagnosis has advice. The raw value is its `storage_type`.
///
/// Vault does not report a separate `ha_storage` backend.
package enum Storage: String, Decodable, Sendable {
  case consul, dynamodb, postgresql
}

/// Asks the target which storage backend it uses, with the address and TLS settings of a probe. It
/// sends no token, and blocks.
///
/// Only the diagnosis sends this request, once per run, including the run that ends the setup
/// command. The daemon never does.
package struct StorageQuery {
  private struct SealStatus: Decodable {
    let storage: Storage

    enum CodingKeys: String, CodingKey {
      case storage = "storage_type"
    }
  }

  let request: OutboundRequest

  /// Returns nil if `table` has no target.
  ///
  /// - Parameter version: this program's version, for `User-Agent`.
  package init?(_ table: NodeTable, security: OutboundSecurity, version: String) {
    guard let endpoint = table.endpoint else { return nil }
    let settings = ProbeSettings(security: security, timeout: .seconds(2))
    var request = settings.request(
      .health(endpoint), userAgent: "vault-redirector/\(version)", connectionAgeMax: .zero)
    request.path = "/v1/sys/seal-status"
    self.request = request
  }

  /// The target's storage backend. Nil if the request fails, or `Storage` has no case for the
  /// backend.
  package func perform() -> Storage? {
    guard let response = try? Transfer(request).perform().get(), response.status == 200 else {
      return nil
    }
    let status: SealStatus? = try? decodeJSON(response.body)
    return status?.storage
  }
}
