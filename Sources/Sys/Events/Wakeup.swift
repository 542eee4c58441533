import CLinux
import Glibc

/// Wakes a thread that waits in a poller. Any thread may signal it (eventfd(2)).
package final class Wakeup: Sendable {
  private let descriptor: FileDescriptor

  package init() throws(SystemError) {
    let fd = try systemCall("eventfd") {
      eventfd(0, Int32(EFD_CLOEXEC | EFD_NONBLOCK))
    }
    descriptor = FileDescriptor(owning: fd)
  }

  /// The descriptor for a poller. Do not close it.
  package var fileDescriptor: Int32 { descriptor.rawValue }

  /// Wakes the thread. Several signals before the next `clear` count as one.
  package func signal() {
    var one: UInt64 = 1
    // This fails only when the counter is full, and then the thread is woken anyway.
    _ = unsafe write(descriptor.rawValue, &one, 8)
  }

  /// Resets the signal. The woken thread must call this before it looks for work, or it could miss
  /// a signal.
  package func clear() {
    var count: UInt64 = 0
    // EAGAIN means that there was no signal since the last call.
    _ = unsafe read(descriptor.rawValue, &count, 8)
  }
}
