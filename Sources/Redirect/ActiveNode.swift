package struct ActiveNode: Hashable, Sendable {
  package let target: RedirectTarget
  /// The node's name for operators: Consul's node name, or the probed URL.
  package let name: String

  package init(target: RedirectTarget, name: String) {
    self.target = target
    self.name = name
  }
}
