/// Collects reports of broken invariants (*faults*), so that a fault closes one connection instead
/// of ending the process. By design, no peer can cause a fault.
///
/// Each worker has one of these, confined to its thread. Code that finds a fault reports it, and
/// continues in the safest way. The worker looks for a report each time it has handled a
/// connection. It then closes that connection, and counts and logs the fault.
///
/// In debug builds and in the simulation (`SIMULATOR`), a report traps instead.
package final class Faults {
  package static var trapsByDefault: Bool {
    #if DEBUG || SIMULATOR
      true
    #else
      false
    #endif
  }

  private let traps: Bool
  /// The first fault that was reported and not taken yet.
  private var first: StaticString?

  /// - Parameter traps: whether a report ends the process. False lets a test check the recovery.
  package init(traps: Bool = Faults.trapsByDefault) {
    self.traps = traps
  }

  @inline(never)
  package func report(_ name: StaticString) {
    if traps { fatalError("\(name)") }
    if first == nil { first = name }
  }

  /// Returns the first fault reported since the last call; nil if there was none.
  @inline(__always)
  package func take() -> StaticString? {
    guard let name = first else { return nil }
    first = nil
    return name
  }
}
