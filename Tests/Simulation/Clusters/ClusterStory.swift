import TestSupport

/// Fixed events whose outcome for clients is known. The rules of `ClusterRecords` apply too, but
/// they would also pass if the events never met their conditions.
struct ClusterStory {
  private enum Step {
    case event(ClusterEvent.Kind, node: UInt8, UInt8 = 0)
    case wait(seconds: Int64)
    case joinSecondCluster(node: Int)
    /// The indices of the nodes.
    case expect(target: Int?, fallback: Int? = nil)
  }

  let name: String
  let settings: ClusterSettings
  private let steps: [Step]

  static var all: [ClusterStory] { maintenance + deregistrations + exclusions + partitions }

  func run(isTracing: Bool) throws {
    let world = try ClusterWorld(settings)
    world.isTracing = isTracing
    try world.advance(2000)
    for (index, step) in steps.enumerated() {
      switch step {
      case .event(let kind, let node, let b):
        try world.apply(ClusterEvent(kind, node: node, b))
        try world.advance(0)
      case .joinSecondCluster(let node): world.nodes[node].clusterID = ClusterNode.secondCluster
      case .wait(let seconds): try world.advance(seconds * 1000)
      case .expect(let target, let fallback):
        let expected = [target, fallback].map { $0.map { world.nodes[$0].name } ?? "none" }
        let actual = [world.published, world.fallback].map { $0?.target.host ?? "none" }
        guard actual == expected else {
          throw Violation(
            "each story has its outcome",
            "at step \(index), target and fallback are \(actual), not \(expected)")
        }
      }
    }
  }

  private static var maintenance: [ClusterStory] {
    let start: [Step] = [.event(.maintain, node: 0), .wait(seconds: 10)]
    let kept = start + [.expect(target: 0)]
    return [
      stories("maintenance without probes", in: [.consul], start + [.expect(target: nil)]),
      stories(
        "the leader in maintenance hangs, and the redirector restarts", in: [.verified],
        kept + [
          .event(.hang, node: 0), .wait(seconds: 3), .expect(target: nil),
          .event(.revive, node: 0), .wait(seconds: 3), .expect(target: 0),
          .event(.restart, node: 0), .wait(seconds: 1), .expect(target: 0),
        ]),
      stories(
        "the leader in maintenance hangs beyond --stale-limit", in: [.verified], staleSeconds: 20,
        kept + [
          .event(.hang, node: 0), .wait(seconds: 21),
          .event(.revive, node: 0), .wait(seconds: 5), .expect(target: nil),
        ]),
      stories(
        "the leader in maintenance yields, and is elected again", in: [.verified],
        kept + [
          .event(.split, node: 1), .wait(seconds: 2), .expect(target: 1),
          .event(.elect, node: 0), .wait(seconds: 5), .expect(target: nil),
          .event(.unmaintain, node: 0), .wait(seconds: 1), .expect(target: 0),
        ]),
      stories(
        "the leader in maintenance yields even to an older one", in: [.verified], nodeCount: 2,
        [
          .event(.split, node: 1), .wait(seconds: 3), .expect(target: 1),
          .event(.maintain, node: 1), .wait(seconds: 1), .expect(target: 0),
        ]),
      stories(
        "a standby in maintenance is elected", in: [.consul, .verified],
        [.event(.maintain, node: 1), .event(.elect, node: 1), .wait(seconds: 5)]
          + [.expect(target: nil)]),
    ].flatMap(\.self)
  }

  /// The cluster has one node, so only the missing registration speaks against its replacement.
  private static var deregistrations: [ClusterStory] {
    stories(
      "another cluster serves at the address of a deregistered target", in: [.verified],
      nodeCount: 1,
      [
        .event(.deregister, node: 0), .wait(seconds: 10), .expect(target: 0),
        .event(.restart, node: 0), .joinSecondCluster(node: 0), .wait(seconds: 5),
        .expect(target: nil),
      ])
  }

  /// For a while, the leader's name leads to the redirector itself.
  private static var exclusions: [ClusterStory] {
    stories(
      "the lost leader is excluded, and then deregistered", in: [.verified],
      [
        .event(.hang, node: 0), .wait(seconds: 6), .expect(target: nil),
        .event(.move, node: 0, 1), .wait(seconds: 3), .event(.revive, node: 0),
        .event(.deregister, node: 0), .wait(seconds: 3),
        .event(.move, node: 0, 0), .wait(seconds: 5), .expect(target: nil),
        .event(.register, node: 0), .wait(seconds: 3), .expect(target: 0),
      ])
  }

  private static var partitions: [ClusterStory] {
    let redirected: [Step] = [.wait(seconds: 6), .expect(target: nil, fallback: 0)]
    let refused: [Step] = [.wait(seconds: 6), .expect(target: nil)]
    let split = [.event(.losePeers, node: 1)] + redirected
    let healed: [Step] = [.event(.regainPeers, node: 1), .wait(seconds: 3), .expect(target: 0)]
    func hang(_ nodes: UInt8...) -> [Step] { nodes.map { .event(.hang, node: $0) } }
    return [
      stories(
        "a standby's host loses its peers", split + [.wait(seconds: 30)] + redirected + healed),
      stories(
        "its node and its agent notice", [.event(.losePeers, node: 1, 3)] + redirected + healed),
      stories(
        "the partition outlasts --stale-limit", staleSeconds: 20,
        split + [.wait(seconds: 7)] + redirected + [.wait(seconds: 1), .expect(target: nil)]),
      stories(
        "Consul calls the leader critical", in: [.verified],
        split + [.event(.failSerf, node: 0)] + refused),
      stories("the leader's host loses its peers", [.event(.losePeers, node: 0, 1)] + refused),
      stories("only the leader hangs", hang(0) + refused),
      stories(
        "the leader hangs, and its successor stalls",
        hang(0) + [.event(.hang, node: 1, 1)] + refused + refused),
      stories("the partition comes in two steps", hang(0) + refused + hang(1) + redirected),
      stories("a standby was silent before", hang(2) + [.wait(seconds: 5)] + hang(0) + refused),
      stories(
        "the leader was sealed before",
        [.event(.seal, node: 0), .wait(seconds: 1), .event(.losePeers, node: 1)] + refused),
      stories(
        "the leader had crashed before",
        [.event(.die, node: 0), .wait(seconds: 1)] + hang(0, 2) + refused),
      stories("half the standbys fall silent", nodeCount: 5, hang(0, 3, 4) + redirected),
      stories("fewer than half fall silent", nodeCount: 5, hang(0, 4) + refused),
    ].flatMap(\.self)
  }

  private static func stories(
    _ name: String, in modes: [ClusterSettings.Mode] = [.verified, .direct, .seed],
    nodeCount: UInt8 = 3, staleSeconds: Int64 = 300, _ steps: [Step]
  ) -> [ClusterStory] {
    var random = SplitMix(seed: 1)
    return modes.map { mode in
      let settings = ClusterSettings(
        mode: mode, nodeCount: nodeCount, seeds: .all, staleSeconds: staleSeconds, &random)
      return ClusterStory(name: name, settings: settings, steps: steps)
    }
  }
}
