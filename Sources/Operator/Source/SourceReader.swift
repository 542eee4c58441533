import Glibc
import Synchronization
import Sys

/// Why a source has no content to judge.
enum SourceFailure: Error, Equatable, CustomStringConvertible {
  /// Deleting a file is how an operator ends the following.
  case gone
  case unreadable(path: String, FileContents.Failure)
  case refused(PathWriters.Refusal)
  case timedOut

  static let remedy =
    "keep the pair in a directory that only root may write, and give it to vault-redirector-setup; "
    + "or renew with vault-redirector-install-certificate"

  /// A start has root's rights, and comes later.
  var mayBeReadableAtStart: Bool {
    switch self {
    case .unreadable(_, .unreadable), .timedOut: true
    case .gone, .unreadable, .refused: false
    }
  }

  var description: String {
    switch self {
    case .gone: "a file is missing"
    case .unreadable(let path, let failure): "\(redacted(path)): \(failure)"
    case .refused(let refusal): refusal.description
    case .timedOut: "its file system has not responded within 2 s"
    }
  }
}

/// Reads each source on a thread of its own, because clients wait for the start, and a mount can hang.
enum SourceReader {
  typealias Reading = Result<PairBytes, SourceFailure>
  typealias ReadFile = @Sendable (_ path: String) throws(PathWalk.Failure) -> [UInt8]

  /// The daemon's limit for a chain or a key.
  static let bytesMax = 1 << 20
  private static let timeLimit = Duration.seconds(2)

  private final class Job: Sendable {
    let reading = Mutex(Reading.failure(.timedOut))
  }

  static func read(_ sources: [PairSource], with readFile: @escaping ReadFile) -> [Reading] {
    let deadline = MonotonicTime.now() + timeLimit
    let jobs = sources.map { _ in Job() }
    var threads: [NamedThread] = []
    for (source, job) in zip(sources, jobs) {
      do throws(SystemError) {
        let thread = try NamedThread(named: "source") {
          let reading = read(source, with: readFile)
          job.reading.withLock { $0 = reading }
        }
        threads.append(thread)
      } catch {
        let failure = SourceFailure.unreadable(path: source.chain, .unreadable(error.code))
        job.reading.withLock { $0 = .failure(failure) }
      }
    }
    for thread in threads { _ = thread.join(within: max(.zero, deadline - .now())) }
    return jobs.map { job in job.reading.withLock { $0 } }
  }

  static func read(_ source: PairSource, with readFile: ReadFile) -> Reading {
    var contents: [String: [UInt8]] = [:]
    var failure: SourceFailure?
    for path in [source.chain, source.key] where contents[path] == nil {
      do { contents[path] = try readFile(path) } catch {
        switch error {
        case .file(.unreadable(ENOENT, _)), .file(.unreadable(ENOTDIR, _)): return .failure(.gone)
        case .file(let cause): failure = failure ?? .unreadable(path: path, cause)
        case .refused(let refusal): failure = failure ?? .refused(refusal)
        }
      }
    }
    if let failure { return .failure(failure) }
    return .success(PairBytes(chain: contents[source.chain] ?? [], key: contents[source.key] ?? []))
  }
}
