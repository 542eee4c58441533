import Glibc
import Testing

@testable import Sys

struct ServiceManagerTests {
  @Test func `all assignments arrive in one message, once somebody listens`() throws {
    let name = "@manager-\(UInt64.random(in: 0 ... .max))"
    let manager = try #require(try ServiceManager(environment: ["NOTIFY_SOCKET": name]))
    #expect(throws: SystemError("sendto", code: ECONNREFUSED)) { try manager.notify(["READY=1"]) }
    let fd = socket(AF_UNIX, Int32(SOCK_DGRAM.rawValue), 0)
    defer { close(fd) }
    // The pointer is used only during the call.
    _ = unsafe try #require(UnixAddress(name)).withSockaddr {
      (address, length) throws(SystemError) in
      try systemCall("bind") { unsafe bind(fd, address, length) }
    }
    try manager.notify(["READY=1", "STATUS=well"])
    var message = [CChar](repeating: 0, count: 64)
    // The last byte stays 0.
    _ = unsafe recv(fd, &message, 63, Int32(MSG_DONTWAIT))
    #expect(String(untilNUL: message) == "READY=1\nSTATUS=well")
  }

  @Test(arguments: [true, false]) func `a watchdog is for one process`(isOurs: Bool) throws {
    let manager = try ServiceManager(environment: [
      "NOTIFY_SOCKET": "@manager", "WATCHDOG_USEC": "3000000",
      "WATCHDOG_PID": "\(isOurs ? getpid() : getppid())",
    ])
    #expect(manager?.watchdogTimeout == (isOurs ? .seconds(3) : nil))
  }

  @Test func `a watchdog of centuries can be added to the clock`() throws {
    let manager = try ServiceManager(environment: [
      "NOTIFY_SOCKET": "@manager", "WATCHDOG_USEC": "\(Int64.max)",
    ])
    #expect(manager?.watchdogTimeout == .seconds(86_400))
  }
}
