import CLinux
import Glibc

/// The events that a registered descriptor waits for. They are level-triggered.
package struct Interest: OptionSet, Hashable, Sendable {
  package let rawValue: UInt8

  package init(rawValue: UInt8) {
    self.rawValue = rawValue
  }

  /// EPOLLIN.
  package static let read = Interest(rawValue: 1)
  /// EPOLLOUT.
  package static let write = Interest(rawValue: 2)
  /// The peer has shut down its sending side (EPOLLRDHUP). Received bytes alone cause no event.
  package static let hangup = Interest(rawValue: 4)
  /// If several pollers share the descriptor, an event need not wake them all (EPOLLEXCLUSIVE).
  package static let exclusive = Interest(rawValue: 8)

  var events: UInt32 {
    var events: UInt32 = 0
    if contains(.read) { events |= EPOLLIN.rawValue }
    if contains(.write) { events |= EPOLLOUT.rawValue }
    if contains(.hangup) { events |= EPOLLRDHUP.rawValue }
    if contains(.exclusive) { events |= EPOLLEXCLUSIVE.rawValue }
    return events
  }
}

package struct PollEvent: Sendable {
  package let token: UInt64
  /// There is something to read, or both directions are closed (EPOLLIN, EPOLLHUP).
  package let isReadable: Bool
  /// EPOLLOUT.
  package let isWritable: Bool
  /// The socket has an error (EPOLLERR): the peer reset the connection or is unreachable.
  package let isBroken: Bool
  /// Both directions are closed (EPOLLHUP). Bytes that arrived earlier may still be there to read.
  package let isShutDown: Bool
  /// The peer has shut down its sending side (EPOLLRDHUP).
  package let isHangup: Bool
}

extension Duration {
  /// This duration as a timeout for `Poller.wait`: up to one millisecond longer, and never
  /// negative.
  package var pollMilliseconds: Int32 {
    Int32(clamping: max(0, wholeNanoseconds / 1_000_000 + 1))
  }
}

/// An epoll instance. Confined to one thread.
@safe
package final class Poller {
  private static let eventsMax = 128

  private let descriptor: FileDescriptor
  // Owned by this object alone: allocated in `init`, freed in `deinit`. epoll_wait initializes the
  // events that it reports.
  private let events: UnsafeMutablePointer<epoll_event>
  private var count = 0

  package init() throws(SystemError) {
    let fd = try systemCall("epoll_create1") { epoll_create1(Int32(EPOLL_CLOEXEC)) }
    descriptor = FileDescriptor(owning: fd)
    unsafe events = .allocate(capacity: Self.eventsMax)
  }

  deinit {
    unsafe events.deallocate()
  }

  /// Registers a descriptor, which stays owned by the caller. Its events carry `token`.
  package func add(_ fd: Int32, _ interest: Interest, token: UInt64) throws(SystemError) {
    try control(EPOLL_CTL_ADD, fd, interest, token)
  }

  package func modify(_ fd: Int32, _ interest: Interest, token: UInt64) throws(SystemError) {
    try control(EPOLL_CTL_MOD, fd, interest, token)
  }

  /// Removes a descriptor, which must still be open.
  package func remove(_ fd: Int32) throws(SystemError) {
    try control(EPOLL_CTL_DEL, fd, [], 0)
  }

  private func control(
    _ operation: Int32, _ fd: Int32, _ interest: Interest, _ token: UInt64
  ) throws(SystemError) {
    // epoll_data is a union. Only its 64-bit member is ever written and read here.
    var event = unsafe epoll_event()
    unsafe event.events = interest.events
    unsafe event.data.u64 = token
    _ = try systemCall("epoll_ctl") {
      unsafe epoll_ctl(descriptor.rawValue, operation, fd, &event)
    }
  }

  /// - Parameter milliseconds: the longest wait; -1: no limit, 0: do not wait.
  /// - Returns: the number of events, or 0 after a timeout or a signal. Read each with `event`.
  /// - Throws: the error of epoll_wait(2), which only a bug can cause.
  package func wait(milliseconds: Int32) throws(SystemError) -> Int {
    count = 0
    // The kernel writes at most `eventsMax` events, the capacity of `events`.
    let result = unsafe epoll_wait(
      descriptor.rawValue, events, Int32(Self.eventsMax), milliseconds)
    if result < 0 {
      let code = errno
      if code == EINTR { return 0 }
      throw SystemError("epoll_wait", code: code)
    }
    count = Int(result)
    return count
  }

  /// Waits for events until `end`, or up to one millisecond longer.
  package func wait(until end: MonotonicTime) throws(SystemError) -> Int {
    try wait(milliseconds: (end - .now()).pollMilliseconds)
  }

  /// `index` must be less than the result of the last `wait`.
  @inline(__always)
  package func event(_ index: Int) -> PollEvent {
    precondition(index < count, "the last wait did not report this event")
    // epoll_wait has written the first `count` events.
    let event = unsafe events[index]
    let flags = unsafe event.events
    return PollEvent(
      token: unsafe event.data.u64,
      isReadable: flags & (EPOLLIN.rawValue | EPOLLHUP.rawValue) != 0,
      isWritable: flags & EPOLLOUT.rawValue != 0, isBroken: flags & EPOLLERR.rawValue != 0,
      isShutDown: flags & EPOLLHUP.rawValue != 0,
      isHangup: flags & EPOLLRDHUP.rawValue != 0)
  }
}
