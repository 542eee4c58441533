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

  /// - Parameter interest: nil removes it from the poller, which would otherwise report a closed
  ///   connection without end.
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

  /// Without a reset, the kernel still sends what is queued, but not for ever.
  func prepareClose(resets: Bool) {
    if resets {
      socket.resetOnClose()
    } else {
      socket.limitLinger(to: Timeout(seconds: 60))
    }
  }
}
