import Sys

/// One socket of a relayed connection. Releasing it closes the socket, which also ends its polling.
final class RelaySocket {
  let socket: StreamSocket
  var keepalive = Keepalive.usual {
    didSet { if keepalive != oldValue { socket.setKeepalive(keepalive) } }
  }
  private var registered: Interest?

  init(_ socket: consuming StreamSocket) {
    self.socket = socket
  }

  /// - Parameter interest: nil removes the socket from the poller, which would otherwise keep
  ///   reporting a closed connection.
  func poll(for interest: Interest?, with poller: Poller, token: UInt64) throws(SystemError) {
    guard interest != registered else { return }
    if let interest, registered == nil {
      try poller.add(socket.fileDescriptor, interest, token: token)
    } else if let interest {
      try poller.modify(socket.fileDescriptor, interest, token: token)
    } else {
      try poller.remove(socket.fileDescriptor)
    }
    registered = interest
  }

  /// Sets how the socket will close. Without a reset, the kernel still sends the queued bytes, but
  /// gives up on a stalled peer after 60 s.
  func prepareClose(resets: Bool) {
    if resets {
      socket.resetOnClose()
    } else {
      socket.limitLinger(to: Timeout(seconds: 60))
    }
  }
}
