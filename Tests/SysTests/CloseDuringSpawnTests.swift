import Glibc
import Synchronization
import Sys
import TestSupport
import Testing

/// Other tests close a socket and look at its peer at once. `CTestEnvironment` makes that safe.
struct CloseDuringSpawnTests {
  /// Closes sockets without a pause, and counts those whose peers did not see the close at once.
  private final class Closer: Sendable {
    let unseen = Atomic(0)
    let isStopped = Atomic(false)

    func run() {
      while !isStopped.load(ordering: .relaxed) {
        var pair: [Int32] = [-1, -1]
        let type = Int32(SOCK_STREAM.rawValue) | O_CLOEXEC | O_NONBLOCK
        // The array has room for the two descriptors that socketpair(2) writes.
        precondition(unsafe socketpair(AF_UNIX, type, 0, &pair) == 0)
        close(pair[0])
        var byte: UInt8 = 0
        // read(2) writes at most this one byte.
        if unsafe read(pair[1], &byte, 1) != 0 { unseen.add(1, ordering: .relaxed) }
        close(pair[1])
      }
    }
  }

  @Test func aPeerSeesEachCloseAtOnce() throws {
    let closer = Closer()
    let thread = try NamedThread(named: "closer") { closer.run() }
    let spawns = Result { for _ in 0..<50 { try Subprocess.run("true") } }
    closer.isStopped.store(true, ordering: .relaxed)
    thread.join()
    try spawns.get()
    let unseen = closer.unseen.load(ordering: .relaxed)
    #expect(unseen == 0)
  }

  @Test func anExitTestInheritsNoSocket() async {
    let inheritable = socket(AF_INET, Int32(SOCK_STREAM.rawValue), 0)
    defer { close(inheritable) }
    await #expect(processExitsWith: .success) {
      let sockets = (3..<FD_SETSIZE).filter { descriptor in
        var status = stat()
        // fstat(2) writes the structure during the call.
        return unsafe fstat(descriptor, &status) == 0 && status.st_mode & S_IFMT == S_IFSOCK
      }
      exit(sockets.isEmpty ? 0 : 1)
    }
  }
}
