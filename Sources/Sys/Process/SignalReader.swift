import CLinux
import Glibc

/// Blocks signals for the whole process, so that the main thread can read them one by one
/// (signalfd(2)).
package final class SignalReader: Sendable {
  private let descriptor: FileDescriptor

  /// Blocks `signals` for this thread and all threads that it starts later, and ignores SIGPIPE,
  /// SIGXFSZ and SIGTTOU. Call it before the first thread starts.
  package init(_ signals: [Int32]) throws(SystemError) {
    Self.block(signals)
    var set = Self.set(of: signals)
    // The kernel reads the set during the call only.
    let fd = try systemCall("signalfd") {
      unsafe signalfd(-1, &set, Int32(SFD_CLOEXEC))
    }
    descriptor = FileDescriptor(owning: fd)
  }

  /// Blocks `signals`, so that they stay pending instead of ending or stopping the process. Also
  /// ignores SIGPIPE, SIGXFSZ and SIGTTOU.
  package static func block(_ signals: [Int32]) {
    // With these signals ignored, a write fails instead of ending the process: with EPIPE on a
    // closed connection, and with EFBIG on a log file at its size limit (RLIMIT_FSIZE). The code
    // that writes handles these errors.
    Glibc.signal(SIGPIPE, SIG_IGN)
    Glibc.signal(SIGXFSZ, SIG_IGN)
    // With `stty tostop`, SIGTTOU would stop a background job that writes to the terminal.
    Glibc.signal(SIGTTOU, SIG_IGN)
    change(SIG_BLOCK, signals)
  }

  /// Restores the effect of `signals`, so that they can end the process. Call it on a thread that
  /// has blocked them, once they are no longer read.
  package static func unblock(_ signals: [Int32]) {
    change(SIG_UNBLOCK, signals)
  }

  private static func change(_ how: Int32, _ signals: [Int32]) {
    var set = set(of: signals)
    // This cannot fail, because `how` and the pointer are valid.
    _ = unsafe pthread_sigmask(how, &set, nil)
  }

  private static func set(of signals: [Int32]) -> sigset_t {
    var set = sigset_t()
    // Both functions write only to the set.
    unsafe sigemptyset(&set)
    for signal in signals { unsafe sigaddset(&set, signal) }
    return set
  }

  /// The signals that start and end a drain: SIGRTMIN+1 and SIGRTMIN+2. The C library decides
  /// SIGRTMIN at run time (signal(7)).
  package static let drain = __libc_current_sigrtmin() + 1
  package static let undrain = __libc_current_sigrtmin() + 2

  /// Blocks until the next signal arrives.
  package func next() throws(SystemError) -> Int32 {
    var info = signalfd_siginfo()
    // The kernel writes at most one structure.
    _ = try systemCall("read") {
      unsafe read(descriptor.rawValue, &info, MemoryLayout<signalfd_siginfo>.size)
    }
    return Int32(bitPattern: info.ssi_signo)
  }

  /// The descriptor for a poller. Do not close it.
  package var fileDescriptor: Int32 { descriptor.rawValue }
}
