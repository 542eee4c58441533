import Glibc
import Testing

@testable import Sys

/// Tests sockets with a path, with a name in the abstract namespace, and from a service manager.
struct UnixSocketTests {
  private let directory: String

  init() throws {
    var name = Array("/tmp/unix-sockets.XXXXXX".utf8CString)
    // mkdtemp(3) replaces the last six characters of the array.
    try #require(unsafe mkdtemp(&name) != nil)
    directory = String(untilNUL: name)
  }

  private var path: String { "\(directory)/socket" }

  private func listen(at text: String) throws -> ListeningSocket {
    try ListeningSocket(binding: try #require(UnixAddress(text)), backlog: 8)
  }

  /// Connects a client. The caller owns its descriptor, which closes the socket.
  private func connect(to text: String) throws -> FileDescriptor {
    let client = FileDescriptor(owning: socket(AF_UNIX, Int32(SOCK_STREAM.rawValue), 0))
    // The pointer is used only during the call.
    _ = unsafe try #require(UnixAddress(text)).withSockaddr {
      (address, length) throws(SystemError) in
      try systemCall("connect") { unsafe Glibc.connect(client.rawValue, address, length) }
    }
    return client
  }

  private var mode: mode_t? {
    var status = stat()
    return unsafe lstat(path, &status) == 0 ? status.st_mode : nil
  }

  @Test(arguments: [
    "", "socket", "./socket", "unix:/socket", "/" + String(repeating: "x", count: 107),
  ])
  func anInvalidAddressIsRejected(text: String) {
    #expect(UnixAddress(text) == nil)
  }

  @Test(arguments: [
    "/" + String(repeating: "x", count: 106), "@" + String(repeating: "x", count: 106),
  ])
  func theLongestAddressIsAccepted(text: String) {
    #expect(UnixAddress(text)?.description == text)
  }

  @Test(arguments: ["path", "abstract"]) func aClientIsServed(kind: String) throws {
    let address = kind == "path" ? path : "@\(directory)"
    let listener = try listen(at: address)
    let client = try connect(to: address)
    guard case .connection(let server, let peer) = listener.accept() else {
      Issue.record("no connection was accepted")
      return
    }
    #expect(peer == .unix)
    #expect(peer.isLoopback)
    #expect(!peer.isUnspecified)
    #expect("\(peer)" == "unix")
    #expect(listener.address == .unix)
    #expect(AddressBlock("0.0.0.0/0")?.contains(peer) == false)
    let text = Array("hello".utf8)
    #expect(server.send(text.span) == .bytes(5))
    let isFlushed = server.isFlushed
    #expect(isFlushed)
    #expect(unsafe write(client.rawValue, text, 5) == 5)
    #expect(server.unreadBytes == 5)
    #expect(server.discard(3) == .bytes(3))
    #expect(server.discard(8) == .bytes(2))
    #expect(server.discard(8) == .wouldBlock)
    shutdown(client.rawValue, Int32(SHUT_WR))
    #expect(server.discard(8) == .endOfStream)
  }

  @Test func theFileIsForItsGroupAndIsRemovedAtTheEnd() throws {
    let listener = try listen(at: path)
    #expect(mode == S_IFSOCK | 0o660)
    listener.stop()
    #expect(mode == nil)
    do { _ = try listen(at: path) }
    #expect(mode == nil)
  }

  @Test func aSocketInUseIsNotReplaced() throws {
    let listener = try listen(at: path)
    #expect(throws: SystemError("bind", code: EADDRINUSE)) { _ = try listen(at: path) }
    _ = try connect(to: path)
    listener.stop()
  }

  @Test func aCheckLeavesEverythingAsItIs() throws {
    let address = try #require(UnixAddress(path))
    try address.check()
    #expect(mode == nil)
    let listener = try listen(at: path)
    try address.check()
    _ = try connect(to: path)
    listener.stop()
    for (text, code) in [(directory, EADDRINUSE), ("\(directory)/none/socket", ENOENT)] {
      let address = try #require(UnixAddress(text))
      let error = #expect(throws: SystemError.self) { try address.check() }
      #expect(error?.code == code)
    }
  }

  @Test func aStaleSocketIsReplaced() throws {
    let left = FileDescriptor(owning: socket(AF_UNIX, Int32(SOCK_STREAM.rawValue), 0))
    // As in `connect`.
    _ = unsafe try #require(UnixAddress(path)).withSockaddr {
      (address, length) throws(SystemError) in
      try systemCall("bind") { unsafe bind(left.rawValue, address, length) }
    }
    let listener = try listen(at: path)
    _ = try connect(to: path)
    listener.stop()
  }

  @Test func aRegularFileIsNeverRemoved() throws {
    close(unsafe creat(path, 0o600))
    #expect(throws: SystemError("bind", code: EADDRINUSE)) { _ = try listen(at: path) }
    #expect(mode == S_IFREG | 0o600)
    unsafe unlink(path)
    let listener = try listen(at: path)
    unsafe unlink(path)
    close(unsafe creat(path, 0o600))
    listener.stop()
    #expect(mode == S_IFREG | 0o600)
  }

  @Test func anActivatedSocketKeepsListening() throws {
    let manager = try listen(at: path)
    for _ in 0..<2 {
      let activated = ActivatedSocket(dup(manager.fileDescriptor), name: "admin")
      #expect(activated.kind == .listening)
      #expect(activated.address == .unix)
      let client = try connect(to: path)
      let listener = try ListeningSocket(activated, backlog: 8)
      guard case .connection = listener.accept() else {
        Issue.record("no connection was accepted")
        return
      }
      listener.stop()
      _ = client
    }
    _ = try connect(to: path)
    #expect(manager.isReadable)
  }

  @Test func socketActivationNeedsAListeningSocket() throws {
    let stream = Int32(SOCK_STREAM.rawValue)
    let datagram = Int32(SOCK_DGRAM.rawValue)
    #expect(ActivatedSocket(socket(AF_INET, stream, 0), name: "").kind == .connection)
    #expect(ActivatedSocket(socket(AF_INET, datagram, 0), name: "").kind == .other)
    #expect(ActivatedSocket(unsafe open("/dev/null", O_RDONLY), name: "").kind == .other)
    #expect(ActivatedSocket(1 << 20, name: "").kind == .other)
  }
}
