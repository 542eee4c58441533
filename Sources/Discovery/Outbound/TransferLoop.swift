import CCurl
import Glibc
import Synchronization
import Sys

/// Runs any number of transfers in parallel on one thread (libcurl's multi interface).
///
/// Confined to that thread, except for `waker`.
@safe
final class TransferLoop {
  typealias Finished = (query: Query, result: Result<OutboundResponse, OutboundFailure>)

  static let connectionsMax = Prober.nodesMax + 1
  /// How long the loop sleeps at most when curl_multi_poll(3) fails.
  private static let pauseAfterFailure = Duration.milliseconds(100)

  private var multi: UnsafeMutableRawPointer
  /// Lets any thread end the wait in the current or the next call of `turn`.
  let waker: Waker
  /// The running transfers, keyed by the address of their handles.
  private var running: [UInt: (query: Query, transfer: Transfer)] = [:]
  /// The idle connections that are watched. If a node closes one, the node may have failed, so the
  /// loop reports the close.
  private var idle: [Query: (socket: Int32, server: String)] = [:]
  /// When each socket was opened. libcurl can limit the age of connections only from 7.80 on.
  private var openedAt: [Int32: MonotonicTime] = [:]
  /// Whether the last call of curl_multi_poll(3) failed.
  private(set) var isFailing = false

  /// Calls curl_global_init(3), so create a loop before any other thread can do that.
  init() {
    precondition(CurlLibrary.setUpCode == CURLE_OK, "libcurl cannot be set up")
    unsafe multi = Self.makeMulti()
    waker = Waker(UInt(bitPattern: unsafe multi))
  }

  private static func makeMulti() -> UnsafeMutableRawPointer {
    guard let multi = unsafe curl_multi_init() else { fatalError("libcurl is out of memory") }
    // By default, libcurl keeps only four connections per running transfer, so a fifth node would
    // need a new connection for each probe.
    let code = unsafe ccurl_multi_set_long(multi, CURLMOPT_MAXCONNECTS, connectionsMax)
    precondition(code == CURLM_OK, "libcurl refuses an option it was built with")
    return unsafe multi
  }

  deinit {
    cancelAll()
    waker.replace(with: 0)
    // All easy handles have been removed, as curl_multi_cleanup(3) requires.
    unsafe curl_multi_cleanup(multi)
  }

  func start(_ request: OutboundRequest, for query: Query) {
    let transfer = Transfer(request)
    running[transfer.id] = (query, transfer)
    // Stop watching this server's idle connections, because this request may reuse one. The
    // response would make the socket readable, which `wait` would report as a closed connection.
    idle = idle.filter { $0.value.server != request.server }
    let code = unsafe curl_multi_add_handle(multi, transfer.handle)
    precondition(code == CURLM_OK, "libcurl refuses a fresh handle")
  }

  func cancelAll() {
    for (_, transfer) in running.values { remove(transfer) }
  }

  /// Cancels all queries and closes all idle connections, so that servers present their
  /// certificates again.
  func forgetConnections() {
    cancelAll()
    idle = [:]
    let old = unsafe multi
    unsafe multi = Self.makeMulti()
    // `replace` takes the waker's lock, so after it no thread uses the old handle.
    waker.replace(with: UInt(bitPattern: unsafe multi))
    unsafe curl_multi_cleanup(old)
  }

  /// Runs the transfers, and waits until something happens, `waker` is used, or `timeout` is over.
  ///
  /// - Returns: the queries that have begun to connect, the finished transfers, and the queries
  ///   whose watched idle connection has ended, each once.
  func turn(timeout: Duration) -> (connecting: [Query], finished: [Finished], ended: [Query]) {
    var connecting = perform()
    let finished = takeFinished()
    guard finished.isEmpty else { return (connecting, finished, []) }
    let ended = wait(timeout)
    connecting += perform()
    return (connecting, takeFinished(), ended)
  }

  /// - Returns: the queries whose idle connection has become readable: it has ended, or is about
  ///   to.
  private func wait(_ timeout: Duration) -> [Query] {
    // Stop watching the sockets that libcurl has closed. If a new socket has reused the descriptor,
    // the new socket is watched by mistake. Its first event then looks like a closed connection,
    // which makes discovery probe the nodes early. That is the only harm: a watch reads nothing,
    // and ends at its first event.
    idle = idle.filter { fcntl($0.value.socket, F_GETFD) >= 0 }
    let watched = Array(idle)
    var sockets = watched.map {
      curl_waitfd(fd: $0.value.socket, events: Int16(CURL_WAIT_POLLIN), revents: 0)
    }
    // Rounded up, or the thread would spin during the last fraction of a millisecond.
    let milliseconds = Int32(
      clamping: max(0, (timeout + .nanoseconds(999_999)).wholeMilliseconds))
    let code = unsafe sockets.withUnsafeMutableBufferPointer { buffer in
      unsafe curl_multi_poll(multi, buffer.baseAddress, UInt32(buffer.count), milliseconds, nil)
    }
    isFailing = code != CURLM_OK
    if isFailing {
      // Memory or descriptors have run out. Sleep, or the thread would spin.
      let pause = min(timeout, Self.pauseAfterFailure)
      Glibc.poll(nil, 0, Int32(clamping: max(1, pause.wholeMilliseconds)))
      return []
    }
    let ended = watched.indices.filter { sockets[$0].revents != 0 }.map { watched[$0].key }
    for query in ended { idle[query] = nil }
    return ended
  }

  /// - Returns: the queries that have begun to connect.
  private func perform() -> [Query] {
    var count: Int32 = 0
    let code = unsafe curl_multi_perform(multi, &count)
    precondition(code == CURLM_OK, "libcurl's multi handle is unusable")
    let connecting = running.values.filter { !$0.transfer.newSockets.isEmpty }
    for (_, transfer) in connecting {
      for socket in transfer.newSockets { openedAt[socket] = .now() }
      transfer.newSockets = []
    }
    return connecting.map(\.query)
  }

  private func takeFinished() -> [Finished] {
    var finished: [Finished] = []
    var code = CURLE_OK
    while let handle = unsafe ccurl_finished(multi, &code) {
      guard let (query, transfer) = running[UInt(bitPattern: handle)] else { continue }
      let result = transfer.finish(code)
      if case .success(let response) = result, let socket = transfer.keptSocket {
        let request = transfer.request
        let opened = openedAt[socket] ?? .zero
        let isNeededNext = request.followedStatuses.contains(response.status)
        if let limit = request.connectionAgeMax, .now() - opened >= limit, !isNeededNext {
          // The connection is too old, so shut it down. libcurl will find it dead, and reconnect.
          // From 8.22 on, libcurl may first try one send on it.
          shutdown(socket, Int32(SHUT_RDWR))
          idle = idle.filter { $0.value.socket != socket }
        } else if request.watchesConnection {
          idle[query] = (socket, request.server)
        }
      }
      remove(transfer)
      finished.append((query, result))
    }
    return finished
  }

  private func remove(_ transfer: Transfer) {
    unsafe curl_multi_remove_handle(multi, transfer.handle)
    running[transfer.id] = nil
  }
}

/// Wakes a `TransferLoop`; does nothing once the loop is gone.
final class Waker: Sendable {
  /// The address of the loop's multi handle; 0 once the loop is gone. The handle stays valid while
  /// a thread holds this lock.
  private let handle: Mutex<UInt>

  fileprivate init(_ handle: UInt) {
    self.handle = Mutex(handle)
  }

  /// Called before the old handle is cleaned up. It waits for the lock, so no thread uses that
  /// handle afterwards.
  fileprivate func replace(with new: UInt) {
    handle.withLock { $0 = new }
  }

  /// May be called from any thread (curl_multi_wakeup(3)).
  func wake() {
    handle.withLock { address in
      // The handle exists: it is replaced under this lock before it is cleaned up.
      _ = unsafe UnsafeMutableRawPointer(bitPattern: address).map { unsafe curl_multi_wakeup($0) }
    }
  }
}
