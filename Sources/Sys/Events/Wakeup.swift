import CLinux
import Glibc

/// Wakes a thread that waits in a poller. Any thread may signal it (eventfd(2)).
package final class Wakeup: Sendable {
  private let descriptor: FileDescriptor

  /// - Throws: the error of eventfd(2) where the process has no descriptors left.
  package init() throws(SystemError) {
    let number = try systemCall("eventfd") {
      eventfd(0, Int32(EFD_CLOEXEC | EFD_NONBLOCK))
    }
    descriptor = FileDescriptor(owning: number)
  }

  /// The descriptor to register for reading. It stays owned here.
  package var number: Int32 { descriptor.number }

  /// Wakes the thread. May be called from any thread. Several signals before the next `clear` count
  /// as one.
  package func signal() {
    var one: UInt64 = 1
    // This fails only when the counter is full, and then the thread is woken anyway.
    _ = unsafe write(descriptor.number, &one, 8)
  }

  /// Resets the signal. The woken thread calls this before it checks why it was woken.
  package func clear() {
    var count: UInt64 = 0
    // EAGAIN means that there was no signal since the last call.
    _ = unsafe read(descriptor.number, &count, 8)
  }
}
