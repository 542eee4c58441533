/// Which address family to probe if a name has the nodes' IPv4 and IPv6 addresses. Vault often
/// listens on only one. Clients are sent to the probed address, so the resolver's preferred family
/// wins whenever it responds.
struct FamilyChoice {
  enum Stage {
    case preferred
    /// Nothing responds in the family that was in use.
    case both
    /// The other family responds. The preferred one gets one more round: the nodes may just have
    /// started.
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
