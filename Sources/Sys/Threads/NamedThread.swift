import CLinux
import Glibc
import Synchronization

/// A thread with a name. Its owner joins or detaches it.
package final class NamedThread: Sendable {
  private let thread: Mutex<pthread_t?>
  private let id = ThreadID()
  package let name: String

  /// - Parameter name: the name in ps and gdb, which show its first 15 bytes.
  /// - Throws: EAGAIN if the system is out of threads or memory.
  package init(
    named name: String, _ body: sending @escaping () -> Void
  ) throws(SystemError) {
    self.name = name
    let start = ThreadStart(name: name, id: id, body: body)
    // The new thread releases this reference. If no thread was started, it is released below.
    let reference = unsafe Unmanaged.passRetained(start)
    var thread = pthread_t()
    let code = unsafe pthread_create(
      &thread, nil,
      { pointer in
        guard let pointer = unsafe pointer else { return nil }
        let start = unsafe Unmanaged<ThreadStart>.fromOpaque(pointer).takeRetainedValue()
        start.id.value.store(clinux_gettid(), ordering: .relaxed)
        unsafe clinux_name_thread(start.name)
        start.body()
        return nil
      }, reference.toOpaque())
    if code != 0 {
      unsafe reference.release()
      throw SystemError("pthread_create", code: code)
    }
    self.thread = Mutex(thread)
  }

  /// How long the thread has run or waited for a CPU; nil if the kernel does not report it, or the
  /// thread has ended.
  package var busyTime: Duration? {
    let id = id.value.load(ordering: .relaxed)
    // The first two numbers are nanoseconds: on a CPU, and waiting for one.
    let times = kernelNumbers(in: "/proc/self/task/\(id)/schedstat")
    return times.count > 1 ? .nanoseconds(times[0] &+ times[1]) : nil
  }

  /// Waits until the thread has ended. A second call returns at once.
  package func join() {
    let thread = thread.withLock { $0.take() }
    guard let thread else { return }
    // The thread is joinable, and its id was just removed from `thread`, so it is joined only once.
    _ = pthread_join(thread, nil)
  }

  /// Waits up to `limit` for the thread to end, and detaches the thread if it is still running.
  ///
  /// - Returns: whether the thread has ended. A second call returns true at once.
  package func join(within limit: Duration) -> Bool {
    let thread = thread.withLock { $0.take() }
    guard let thread else { return true }
    // The thread is joinable, and its id was just removed from `thread`, so it is joined or
    // detached only once.
    if clinux_join(thread, limit.wholeNanoseconds) == 0 { return true }
    _ = pthread_detach(thread)
    return false
  }

  package func detach() {
    let thread = thread.withLock { $0.take() }
    guard let thread else { return }
    // The thread is joinable, and its id was just removed from `thread`, so nothing joins or
    // detaches it again.
    _ = pthread_detach(thread)
  }
}

/// Detects a hung thread. The watched thread calls `beat` in each loop iteration, and another
/// thread calls `check` once a second. Counting checks instead of seconds avoids a false alarm when
/// the whole process is suspended, because the checks then stop too.
package final class Heartbeat: Sendable {
  private let missed = Atomic(0)
  private let missedMax: Int

  /// - Parameter missedMax: how many checks may pass without a `beat` before the thread counts as
  ///   hung.
  package init(missedMax: Int) {
    self.missedMax = missedMax
  }

  package func beat() {
    missed.store(0, ordering: .releasing)
  }

  /// Counts one check, and returns whether the thread is hung.
  package func check() -> Bool {
    missed.add(1, ordering: .acquiringAndReleasing).newValue > missedMax
  }
}

/// A thread's ID (gettid(2)); 0 until it runs.
private final class ThreadID: Sendable {
  let value = Atomic<Int32>(0)
}

private final class ThreadStart {
  let name: String
  let id: ThreadID
  let body: () -> Void

  init(name: String, id: ThreadID, body: @escaping () -> Void) {
    self.name = String(name.prefix(15))
    self.id = id
    self.body = body
  }
}
