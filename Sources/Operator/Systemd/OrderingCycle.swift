import Configuration

/// Units of which each starts after the next, and the last after the first.
///
/// systemd notices a cycle only when all its units have a job, as at a boot, and then deletes one of
/// those jobs. A start by hand works, and shows nothing.
struct OrderingCycle: Equatable, CustomStringConvertible {
  let units: [String]

  var description: String { (units + units.prefix(1)).joined(separator: " after ") }

  /// A breadth-first search along `After=`, in which systemd also lists the other units' `Before=`
  /// and the implicit dependencies. Nil if no path leads back to `start`.
  ///
  /// - Parameter show: returns the named units that exist. It is called once for each level.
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
        // systemd's own order varies from one reload to the next.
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
