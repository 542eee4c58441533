/// Chooses whether to probe the nodes over IPv4 or IPv6, if a name has addresses of both families.
/// Vault often listens on only one family, so both may have to be tried. Clients are sent to the
/// probed address, so the resolver's preferred family wins whenever a node responds there.
struct FamilyChoice {
  enum Stage {
    case preferred
    /// No node responded in the chosen family, so both families are probed.
    case both
    /// A node responds in the other family. The preferred family is probed once more, because its
    /// last probes may have come before the nodes started.
    case confirmingOther
    case other
  }

  private(set) var stage = Stage.preferred
  /// The addresses whose last probe in this stage failed.
  private var failed: Set<String> = []

  mutating func record(
    _ address: String, responds: Bool, preferred: Set<String>, other: Set<String>
  ) {
    failed.formIntersection(preferred.union(other))
    if responds { failed.remove(address) } else { failed.insert(address) }
    let next: Stage =
      switch stage {
      case _ where other.isEmpty: .preferred
      case _ where responds && preferred.contains(address): .preferred
      case .preferred where failed.isSuperset(of: preferred): .both
      case .both where responds: .confirmingOther
      case .confirmingOther where failed.isSuperset(of: preferred): .other
      case .other where failed.isSuperset(of: other): .both
      default: stage
      }
    if next != stage { failed = [] }
    stage = next
  }
}
