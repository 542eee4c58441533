import Configuration

/// A cycle in systemd's start order: each unit is `After=` the next, and the last is `After=` the
/// first. The diagnosis reports such a cycle.
///
/// systemd notices a cycle only when all its units have a job, as at boot, and then deletes one of
/// those jobs. So a manual start works, and does not reveal the cycle.
struct OrderingCycle: Equatable, CustomStringConvertible {
  let units: [String]

  var description: String { (units + units.prefix(1)).joined(separator: " after ") }

  /// Finds the shortest cycle through `start`, or returns nil if there is none.
  ///
  /// The search is breadth-first along `After=`. That is enough, because systemd includes other
  /// units' `Before=` and the implicit dependencies in that property.
  ///
  /// - Parameter show: Returns the named units that exist. It is called once per level of the
  ///   search.
  static func shortest(
    through start: SystemdUnit, show: ([String]) throws(CommandError) -> [SystemdUnit]
  ) throws(CommandError) -> OrderingCycle? {
    var paths = [start.name: [start.name]]
    var level = [start]
    while true {
      var next: [String] = []
      for unit in level {
        guard let path = paths[unit.name] else { continue }
        let earlier = unit.startsAfter
        if earlier.contains(start.name) { return OrderingCycle(units: path) }
        // Sort for a stable result, because systemd's order varies from one reload to the next.
        for name in earlier.sorted() where paths[name] == nil {
          paths[name] = path + [name]
          next.append(name)
        }
      }
      if next.isEmpty { return nil }
      level = try show(next)
    }
  }
}
