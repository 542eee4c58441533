import Glibc

/// Simulates histories of clusters, without a network and without waiting, so that dozens take
/// a second.
struct ClusterRunner {
  let options: Options

  /// The index of the event at which the script failed, and the broken invariant.
  private typealias Failure = (step: Int, violation: Violation)

  func run() -> Int32 {
    if let bytes = options.scriptBytes { return explain(ClusterScript(bytes: bytes)) ? 0 : 1 }
    let start = processorSeconds()
    let fixed = options.repeatsOneSeed ? [] : ClusterScript.fixed
    for script in fixed where failure(of: script) != nil {
      Main.say("FOUND after \(processorSeconds() - start) s, in a fixed script\n")
      _ = explain(script)
      return 1
    }
    for story in options.repeatsOneSeed ? [] : ClusterStory.all {
      guard let violation = violation(in: story) else { continue }
      Main.say("FOUND after \(processorSeconds() - start) s, in the story \"\(story.name)\"\n")
      Main.say("  invariant: \(violation.invariant)\n  \(violation.detail)\n")
      Main.say("  with \(story.settings)\n")
      return 1
    }
    var histories = 0
    var seed = options.seed
    while histories < options.lives, processorSeconds() - start < options.seconds,
      histories < options.scripts
    {
      let script = ClusterScript(seed: seed)
      let variant =
        switch seed % 4 {
        case 0: script.withMaintenance(seed: seed)
        case 2: script.withPartition(seed: seed)
        default: script.withClone(seed: seed)
        }
      for script in [script, variant].compactMap(\.self) where failure(of: script) != nil {
        Main.say("FOUND after \(processorSeconds() - start) s, seed \(seed)\n")
        _ = explain(script)
        Main.say("  repeat it with: --clusters --seed \(seed) --scripts 1\n")
        return 1
      }
      // The histories are long, so only every fourth seed has one.
      let history = ClusterHistory.allCases[Int(seed / 4 % UInt64(ClusterHistory.allCases.count))]
      do {
        if seed % 4 == 0 { try history.run(seed: seed, isTracing: options.isTracing) }
      } catch {
        let violation = error as? Violation ?? Violation("set-up", "\(error)")
        Main.say("FOUND after \(processorSeconds() - start) s, seed \(seed)\n")
        Main.say("  invariant: \(violation.invariant)\n  \(history): \(violation.detail)\n")
        Main.say("  repeat it with: --clusters --seed \(seed) --scripts 1\n")
        return 1
      }
      histories += 1
      seed &+= 1
    }
    Main.say(
      "\(histories) clusters, seed \(options.seed), \(processorSeconds() - start) s: "
        + "nothing found\n"
    )
    return 0
  }

  private func violation(in story: ClusterStory) -> Violation? {
    do {
      try story.run(isTracing: options.isTracing)
      return nil
    } catch {
      return error as? Violation ?? Violation("set-up", "\(error)")
    }
  }

  private func failure(of script: ClusterScript, isTracing: Bool = false) -> Failure? {
    var step = -1
    do {
      let world = try ClusterWorld(script.settings)
      world.isTracing = isTracing
      try world.run(script) { step = $0 }
      return nil
    } catch let violation as Violation {
      return (step, violation)
    } catch {
      return (step, Violation("set-up", "\(error)"))
    }
  }

  /// Prints the shortest script that fails in the same way; returns true if the script does not
  /// fail.
  private func explain(_ script: ClusterScript) -> Bool {
    guard var found = failure(of: script, isTracing: options.isTracing) else {
      Main.say("nothing found\n")
      return true
    }
    var shortest = script
    shortest.events = Array(script.events.prefix(found.step + 1))
    let end = processorSeconds() + options.shrinkSeconds
    func keep(_ candidate: ClusterScript) -> Bool {
      guard processorSeconds() < end, let next = failure(of: candidate),
        next.violation.invariant == found.violation.invariant
      else { return false }
      shortest = candidate
      found = next
      return true
    }
    _ = keep(shortest)
    var size = max(1, shortest.events.count / 2)
    while size > 0, processorSeconds() < end {
      var start = 0
      while start < shortest.events.count {
        var candidate = shortest
        candidate.events.removeSubrange(start..<min(start + size, candidate.events.count))
        if !keep(candidate) { start += size }
      }
      size /= 2
    }
    for index in 0..<ClusterSettings.bytes {
      var bytes = shortest.bytes
      bytes[index] = 0
      _ = keep(ClusterScript(bytes: bytes))
    }
    Main.say("  invariant: \(found.violation.invariant)\n  \(found.violation.detail)\n")
    Main.say("  shortest script, with \(shortest.settings):\n")
    for (index, event) in shortest.events.enumerated() { Main.say("    \(index) \(event)\n") }
    Main.say("  repeat it with: --clusters --script \(shortest.bytes.hexadecimal)\n")
    return false
  }
}
