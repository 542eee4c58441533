import Configuration
import Handover

/// Each line of `Refusals` begins with the path of its file: a source's first copy, a journal, or the
/// environment file. The last two keep every source from being installed.
extension Refusals {
  func line(about path: String) -> String? { lines.first { $0.hasPrefix(path + " ") } }
}

extension Host {
  /// Without that file, the sources are unknown. A host that has left set-up lacks its drop-in too.
  var hasLostEnvironmentFile: Bool {
    guard !exists(layout.environmentFile), exists(layout.socketsDropIn) else { return false }
    return (try? Checksums(.setup, on: self))?.byPath[layout.environmentFile] != nil
  }

  /// The lines that are about no source, and that still hold. Only the holder of the lock can tell that
  /// a journal is left over, so this adds no line for one.
  var refusalsOfHost: [String] {
    let journal = Journal.Phase.present(on: self).flatMap {
      refusals.line(about: $0.path(in: layout))
    }
    var lines = journal.map { [$0] } ?? []
    if hasLostEnvironmentFile {
      let remedy = UpdateRemedy(stored: nil, layout: layout).instruction(naming: [])
      lines.append(
        "\(layout.environmentFile) is missing, so no renewal is installed. Remedy: \(remedy)")
    }
    return lines
  }

  /// What to publish in place of `refusals`.
  ///
  /// - Parameter adds: false only ends or updates the published refusals of sources.
  func refusals(updatedTo found: [SourceRefusal], adds: Bool) -> Refusals {
    let published = refusals
    let shown = found.filter { adds || published.line(about: $0.source.copies[0]) != nil }
    return Refusals(refusalsOfHost + shown.map(SourceRemedies(for: found, on: self).line))
  }

  /// For the holder of the lock, who cannot clear this journal.
  ///
  /// - Returns: the published line.
  func refuseJournal(in phase: Journal.Phase, remedy: CommandError) -> String {
    let line =
      "\(phase.path(in: layout)) is left from a set-up or renewal that has not finished, so no "
      + "renewal is installed. Remedy: \(remedy)"
    publishIfPossible(Refusals([line] + linesWithoutJournal))
    return line
  }

  /// For the holder of the lock, who has cleared any journal.
  func endRefusalOfJournal() { publishIfPossible(Refusals(linesWithoutJournal)) }

  private var linesWithoutJournal: [String] {
    let published = refusals
    let journals = [Journal.Phase.applying, .staged].map {
      published.line(about: $0.path(in: layout))
    }
    return published.lines.filter { !journals.contains($0) }
  }

  /// A failure must not stop a start, a set-up or a renewal. The next tick tries again.
  func publishIfPossible(_ next: Refusals) {
    if next == refusals { return }
    do { try publish(next) } catch {
      complain("warning: the service's status may be outdated for a minute: \(error)")
    }
  }
}
