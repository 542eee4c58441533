import Glibc
import TestSupport
import Testing

@testable import Operator

/// The kernel's TCP tables, as files in a directory.
@Suite struct TCPListenersTests {
  let directory = Scratch.file("net")

  init() {
    // mkdir(2) only reads the string.
    unsafe mkdir(directory, 0o755)
  }

  private func write(_ table: String, rows: [(port: String, state: String)]) throws {
    let heading = "  sl  local_address rem_address   st tx_queue rx_queue tr tm->when retrnsmt\n"
    let lines = rows.map {
      "   0: 00000000:\($0.port) 00000000:0000 \($0.state) 00000000:00000000 00:00000000 00000000"
        + "    33        0 4711 1 0000000000000000 100 0 0 10 0\n"
    }
    try Scratch.write(heading + lines.joined(), to: "\(directory)/\(table)")
  }

  private var ports: [UInt16]? { TCPListeners(in: directory)?.sockets.map(\.port) }

  @Test(arguments: ["tcp", "tcp6"]) func aTableOfAnySizeShowsItsListeners(large: String) throws {
    try write("tcp", rows: [("1F90", "0A"), ("1F91", "0A"), ("D431", "06")])
    try write("tcp6", rows: [("01BB", "0A"), ("D432", "06")])
    // truncate(2) only reads the string. The added gigabyte takes no space.
    try #require(unsafe truncate("\(directory)/\(large)", 1 << 30) == 0)
    #expect(ports == [8080, 8081, 443])
  }

  @Test func readingStopsAtTheFirstSocketInAnotherState() throws {
    try write("tcp", rows: [("1F90", "0A"), ("D431", "06"), ("1F91", "0A")])
    #expect(ports == [8080])
  }

  @Test func onlyAMissingTableMeansNoIPv6() throws {
    try write("tcp", rows: [("1F90", "0A")])
    #expect(ports == [8080])
    // mkdir(2) only reads the string. A directory can be opened, and not read.
    unsafe mkdir("\(directory)/tcp6", 0o755)
    #expect(ports == nil)
  }
}
