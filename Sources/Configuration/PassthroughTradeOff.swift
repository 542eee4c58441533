/// A feature that the passthrough port lacks, because of settings that may well be intentional.
package enum PassthroughTradeOff: CustomStringConvertible {
  case noProxyHeader, noClientCA

  package var description: String {
    switch self {
    case .noProxyHeader:
      "--passthrough-proxy-protocol: is off, so Vault sees this host's address for all passthrough "
        + "clients, in its audit log and in CIDR restrictions"
    case .noClientCA: "--client-ca: does not apply to the passthrough port, where TLS ends at Vault"
    }
  }
}
