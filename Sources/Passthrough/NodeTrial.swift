import Glibc
package import Sys

/// The result of connecting to a node as a relay would, for `--diagnose`.
package enum NodeTrial {
  case accepted
  case unreachable(SystemError)
  case headerRejected
}

extension PassthroughSettings {
  /// Tests a connection to the node. It blocks for a few seconds at most.
  ///
  /// If a PROXY header is configured, this sends the header and then a plain HTTP request.
  /// - A node that accepts the header responds in HTTP. Even a TLS port does, with Go's "Client
  ///   sent an HTTP request to an HTTPS server".
  /// - A node that rejects the header closes the connection, or on a plain port responds with 400.
  package func tryNode(at address: SocketAddress, usesTLS: Bool) -> NodeTrial {
    do throws(SystemError) {
      let poller = try Poller()
      let end = MonotonicTime.now() + connectTimeout
      let socket = try StreamSocket(connectingTo: address)
      try poller.add(socket.fileDescriptor, .write, token: 0)
      guard try poller.wait(until: end) > 0, try socket.hasConnected() else {
        throw SystemError("connect", code: ETIMEDOUT)
      }
      guard let outbound, let local = socket.localAddress else { return .accepted }
      let header = outbound.header(from: local, to: address)
      let request = header + Array("GET /v1/sys/health HTTP/1.0\r\n\r\n".utf8)
      _ = socket.send(request.span)
      try poller.modify(socket.fileDescriptor, .read, token: 0)
      _ = try poller.wait(until: end)
      let response = BufferPool(faults: Faults()).withScratch(atLeast: 256) { block in
        _ = socket.receive(into: &block)
        return String(decoding: block.indices.prefix(256).map { block[$0] }, as: UTF8.self)
      }
      let isBadRequest = response.dropFirst("HTTP/1.0 ".count).hasPrefix("400")
      return response.hasPrefix("HTTP/") && (usesTLS || !isBadRequest) ? .accepted : .headerRejected
    } catch {
      return .unreachable(error)
    }
  }
}
