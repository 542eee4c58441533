import CLinux
import Glibc

/// Three hashes of a client's address, each from 0 to 4095, which the kernel can calculate as well.
/// All addresses of an IPv6 /64 are one client. The seeds are random, so that nobody can find
/// addresses with the same hashes.
package struct AddressHashes: Sendable {
  /// The number of different values of each hash.
  package static let valueCount = 4096
  /// The number of hashes. With two, one of 1,700 clients would be taken for one of a hundred busy
  /// ones, and could not connect for the whole storm; with three, it is one of 70,000.
  package static let count = 3
  // Multiplicative hashing (Knuth, The Art of Computer Programming, volume 3, §6.4), twice: once
  // would not spread addresses that follow each other.
  fileprivate static let factors: [UInt32] = [0x9E37_79B1, 0x85EB_CA77, 0x27D4_EB2F]
  fileprivate static let mixFactor: UInt32 = 0xC2B2_AE3D
  fileprivate static let mixShift: UInt32 = 15
  fileprivate static let shift: UInt32 = 20

  /// One for each hash.
  fileprivate let seeds = factors.map { _ in UInt32.random(in: 0 ... .max) }
  fileprivate let foldingSeed = UInt32.random(in: 0 ... .max)
  /// Odd, so that no bit is lost.
  fileprivate let foldingFactor = UInt32.random(in: 0 ... .max) | 1

  /// Chooses random seeds.
  package init() {}

  /// The hashes of an address. The port does not matter.
  package func callAsFunction(_ address: SocketAddress) -> [Int] {
    (0..<Self.count).map { hash($0, of: address) }
  }

  /// One of them, by its index from 0 to less than `count`.
  ///
  /// - Parameter extraBits: up to 20 more bits behind it, which the kernel does not use.
  package func hash(_ index: Int, of address: SocketAddress, extraBits: Int = 0) -> Int {
    let product = (folded(address) ^ seeds[index]) &* Self.factors[index]
    let mixed = (product ^ (product >> Self.mixShift)) &* Self.mixFactor
    return Int(mixed >> (Int(Self.shift) - extraBits))
  }

  /// The lot of a connection from this address and port, from 0 to less than 1. A `SegmentFilter`
  /// lets it pass if the lot is below the share that may.
  package func lot(of peer: SocketAddress) -> Double {
    Double((folded(peer) ^ UInt32(peer.port) ^ foldingSeed) &* Self.mixFactor) / 0x1p32
  }

  /// The client in 32 bits.
  fileprivate func folded(_ address: SocketAddress) -> UInt32 {
    let (upper, lower) = (
      UInt32(address.high >> 32), UInt32(truncatingIfNeeded: address.high)
    )
    if address.family == .ipv4 { return upper }
    // Without the secrets, the owner of a large network could choose one with the same result.
    let product = (upper ^ foldingSeed) &* foldingFactor
    return (product ^ (product >> Self.mixShift)) &* foldingFactor &+ lower
  }
}

/// A filter that the kernel applies to the first segment (SYN) of each new connection. It drops
/// some of them, before the connection costs anything. The client's kernel sends it again after one
/// second, then after two more (RFC 6298 §5), and it passes when more of them may.
///
/// This is a classic BPF program (socket(7), SO_ATTACH_FILTER), which needs no privilege.
package struct SegmentFilter {
  private static let pass = UInt32.max
  private static let drop: UInt32 = 0

  private var program: [sock_filter] = []

  /// Whose connections pass. Shares are from 0 to 1. For the same share, a segment that is sent
  /// again has the same fate.
  package struct Rules: Equatable {
    fileprivate let busy: [[Bool]]
    fileprivate let busyPassing: Double
    fileprivate let exempt: Set<SocketAddress>
    fileprivate let othersPassing: Double

    /// - Parameters:
    ///   - busy: for each hash, whether clients with this value are busy. A client is busy if all
    ///     of its hashes are.
    ///   - busyPassing: the share of the busy clients' connections that pass.
    ///   - exempt: clients whose connections all pass unless they are busy; at most 1,024.
    ///   - othersPassing: the share for all the rest.
    package init(
      busy: [[Bool]], busyPassing: Double, exempt: Set<SocketAddress> = [],
      othersPassing: Double = 1
    ) {
      (self.busy, self.busyPassing) = (busy, busyPassing)
      (self.exempt, self.othersPassing) = (exempt, othersPassing)
    }
  }

  /// A filter that drops every new connection.
  package static var closed: SegmentFilter {
    var filter = SegmentFilter()
    filter.add(BPF_RET, drop)
    return filter
  }

  /// The beginning of each program.
  private init() {
    // Only the SYN of a new connection has this flag and not ACK.
    add(BPF_LD | BPF_B | BPF_ABS, 13)
    add(BPF_ALU | BPF_AND, 0x12)
    passUnless(BPF_JEQ, 0x02)
  }

  /// Creates a filter. Without `install` it does nothing.
  package init(_ hashes: AddressHashes, _ rules: Rules) {
    self.init()
    addFoldedAddress(hashes)
    // `AddressHashes.lot`.
    add(BPF_LD | BPF_H | BPF_ABS, 0 as UInt32)
    add(BPF_MISC | BPF_TAX)
    add(BPF_LD | BPF_MEM, 0 as UInt32)
    add(BPF_ALU | BPF_XOR | BPF_X)
    add(BPF_ALU | BPF_XOR, hashes.foldingSeed)
    add(BPF_ALU | BPF_MUL, AddressHashes.mixFactor)
    add(BPF_ST, 3)
    var notBusy: [Int] = []
    for row in 0..<AddressHashes.count {
      addBit(of: rules.busy[row], row: row, hashes)
      add(BPF_JMP | BPF_JEQ, 1 as UInt32, yes: 1)
      notBusy.append(program.count)
      add(BPF_JMP | BPF_JA)
    }
    addLottery(passing: rules.busyPassing)
    add(BPF_RET, Self.drop)
    for jump in notBusy { program[jump].k = UInt32(program.count - jump - 1) }
    addLottery(passing: rules.othersPassing)
    add(BPF_LD | BPF_MEM, 0)
    for address in rules.exempt {
      add(BPF_JMP | BPF_JEQ, hashes.folded(address), no: 1)
      add(BPF_RET, Self.pass)
    }
    add(BPF_RET, Self.drop)
  }

  /// Applies the filter to a listening socket, in place of an earlier one.
  ///
  /// - Returns: false if the system refuses it.
  package func install(on socket: ListeningSocket) -> Bool {
    if attach(to: socket.number) { return true }
    // Before Linux 6.8, there may be room for only one (net.core.optmem_max).
    Self.remove(from: socket.number)
    return attach(to: socket.number)
  }

  private func attach(to socket: Int32) -> Bool {
    var program = program
    // The kernel copies the program.
    return unsafe program.withUnsafeMutableBufferPointer { instructions in
      var whole = unsafe sock_fprog(
        len: UInt16(instructions.count), filter: instructions.baseAddress)
      return unsafe setsockopt(
        socket, SOL_SOCKET, SO_ATTACH_FILTER, &whole,
        socklen_t(MemoryLayout<sock_fprog>.size)) == 0
    }
  }

  /// Removes the filter from a socket, if it has one.
  package static func remove(from socket: Int32) {
    var unused: Int32 = 0
    // This fails only where there is no filter.
    _ = unsafe setsockopt(
      socket, SOL_SOCKET, SO_DETACH_FILTER, &unused, socklen_t(MemoryLayout<Int32>.size))
  }

  // MARK: The program

  private mutating func add(_ code: Int32, _ value: UInt32 = 0, yes: Int = 0, no: Int = 0) {
    program.append(
      sock_filter(code: UInt16(code), jt: UInt8(yes), jf: UInt8(no), k: value))
  }

  private mutating func add(_ code: Int32, _ value: Int32) {
    add(code, UInt32(bitPattern: value))
  }

  private mutating func passUnless(_ test: Int32, _ value: UInt32) {
    add(BPF_JMP | test, value, yes: 1)
    add(BPF_RET, Self.pass)
  }

  /// Lets this share of the lots pass. The lot is in the fourth cell of memory.
  private mutating func addLottery(passing: Double) {
    add(BPF_LD | BPF_MEM, 3)
    passUnless(BPF_JGT, UInt32(clamping: Int64(passing * 4_294_967_296)))
  }

  /// Loads 1 if the client is busy by this one of its hashes, and 0 otherwise.
  private mutating func addBit(of busy: [Bool], row: Int, _ hashes: AddressHashes) {
    add(BPF_LD | BPF_MEM, 0)
    add(BPF_ALU | BPF_XOR, hashes.seeds[row])
    add(BPF_ALU | BPF_MUL, AddressHashes.factors[row])
    add(BPF_MISC | BPF_TAX)
    add(BPF_ALU | BPF_RSH, AddressHashes.mixShift)
    add(BPF_ALU | BPF_XOR | BPF_X)
    add(BPF_ALU | BPF_MUL, AddressHashes.mixFactor)
    add(BPF_ALU | BPF_RSH, AddressHashes.shift)
    add(BPF_ST, 1)
    add(BPF_ALU | BPF_RSH, 5)
    addSearch(Self.words(busy))
    add(BPF_ST, 2)
    add(BPF_LD | BPF_MEM, 1)
    add(BPF_ALU | BPF_AND, 31)
    add(BPF_MISC | BPF_TAX)
    add(BPF_LD | BPF_MEM, 2)
    add(BPF_ALU | BPF_RSH | BPF_X)
    add(BPF_ALU | BPF_AND, 1)
  }

  /// Stores what `AddressHashes` hashes in the first cell of memory. Offsets from SKF_NET_OFF count
  /// from the IP header.
  private mutating func addFoldedAddress(_ hashes: AddressHashes) {
    add(BPF_LD | BPF_B | BPF_ABS, SKF_NET_OFF)
    add(BPF_ALU | BPF_RSH, 4)
    add(BPF_JMP | BPF_JEQ, 6 as UInt32, yes: 2)
    add(BPF_LD | BPF_W | BPF_ABS, SKF_NET_OFF + 12)
    add(BPF_JMP | BPF_JA, 10 as UInt32)
    add(BPF_LD | BPF_W | BPF_ABS, SKF_NET_OFF + 8)
    add(BPF_ALU | BPF_XOR, hashes.foldingSeed)
    add(BPF_ALU | BPF_MUL, hashes.foldingFactor)
    add(BPF_MISC | BPF_TAX)
    add(BPF_ALU | BPF_RSH, AddressHashes.mixShift)
    add(BPF_ALU | BPF_XOR | BPF_X)
    add(BPF_ALU | BPF_MUL, hashes.foldingFactor)
    add(BPF_MISC | BPF_TAX)
    add(BPF_LD | BPF_W | BPF_ABS, SKF_NET_OFF + 12)
    add(BPF_ALU | BPF_ADD | BPF_X)
    add(BPF_ST, 0 as UInt32)
  }

  /// Replaces an index by the word of that index. BPF has no tables, so this is a binary search.
  private mutating func addSearch(_ words: [UInt32]) {
    let search = Self.search(words[...])
    let end = program.count + search.count
    for instruction in search {
      var instruction = instruction
      if instruction.code == BPF_JMP | BPF_JA { instruction.k = UInt32(end - program.count - 1) }
      program.append(instruction)
    }
  }

  /// Each leaf ends with a jump behind the search, whose distance `addSearch` sets.
  private static func search(_ words: ArraySlice<UInt32>) -> [sock_filter] {
    if Set(words).count <= 1 {
      return [
        sock_filter(code: UInt16(BPF_LD | BPF_IMM), jt: 0, jf: 0, k: words.first ?? 0),
        sock_filter(code: UInt16(BPF_JMP | BPF_JA), jt: 0, jf: 0, k: 0),
      ]
    }
    let middle = words.startIndex + words.count / 2
    let (lower, upper) = (search(words[..<middle]), search(words[middle...]))
    // At most 191 instructions, as 64 words have.
    let test = sock_filter(
      code: UInt16(BPF_JMP | BPF_JGE), jt: UInt8(lower.count), jf: 0, k: UInt32(middle))
    return [test] + lower + upper
  }

  /// Packs 32 values into each word, the first one in the lowest bit.
  private static func words(_ busy: [Bool]) -> [UInt32] {
    stride(from: 0, to: busy.count, by: 32).map { start in
      (0..<32).reduce(0) { $0 | (busy[start + $1] ? 1 << UInt32($1) : 0) }
    }
  }
}
