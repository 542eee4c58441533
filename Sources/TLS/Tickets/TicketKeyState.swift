import Glibc
import Sys

/// The random session ticket keys of a process, in a file for the next process, so that clients
/// resume their sessions after a restart.
///
/// This is a stored format:
///
/// | Bytes | Content |
/// |---|---|
/// | 29 | ASCII `vault-redirector ticket keys`, and a space |
/// | 1 | the version, ASCII `1` |
/// | 8 | the time of the last rotation: Unix seconds, big-endian |
/// | 80 each | one to three keys, newest first: name (16), AES-256 key (32), HMAC key (32) |
/// | 32 | SHA-256 of all preceding bytes |
///
/// The keys need no dates: one key is made per rotation interval, so a key's position gives its
/// age. The digest detects corruption, not tampering.
///
/// The file is not fsynced, because losing it costs only full handshakes.
package struct TicketKeyState: Sendable {
  private static let magic = Array("vault-redirector ticket keys ".utf8)
  private static let version = UInt8(ascii: "1")
  private static let headerBytes = magic.count + 1 + 8
  private static let digestBytes = 32

  /// The newest key first; at least one.
  let keys: [TicketKey]
  /// The Unix time of the last rotation. A rotation that was missed while the daemon was stopped
  /// counts at its scheduled time.
  package let rotated: Int64

  init(keys: [TicketKey], rotated: Int64) {
    self.keys = keys
    self.rotated = rotated
  }

  /// Reads a file that `write` has made; nil if there is none.
  ///
  /// - Parameter now: Unix time.
  /// - Throws: why no key of the file may be used.
  package init?(path: String, at now: Int64) throws(TLSError) {
    guard let file = try Self.replaceableFile(at: path) else { return nil }
    if file.mode & 0o077 != 0 {
      throw .ticketKeys(path: path, reason: "is accessible to other users: use chmod 0600")
    }
    guard let state = file.withBytes({ TicketKeyState($0) }) else {
      throw .ticketKeys(path: path, reason: "is damaged, or of another version")
    }
    if now < state.rotated {
      let date = WallClock.text(state.rotated)
      throw .ticketKeys(path: path, reason: "is from the future (\(date)): check the clock")
    }
    if state.rotationsDue(at: now) >= TicketKeyRing.countMax {
      let date = WallClock.text(state.rotated)
      throw .ticketKeys(path: path, reason: "its keys have expired, the newest dates from \(date)")
    }
    self = state
  }

  /// Returns why a process of this user could not use or write the file, or nil if it could.
  /// Nothing is written. A file that another user owns is not checked, because the service may run
  /// as its owner.
  package static func check(path: String, at now: Int64) -> TLSError? {
    var status = stat()
    // lstat(2) fills `status` if it returns 0.
    if unsafe lstat(path, &status) == 0, status.st_uid != geteuid() { return nil }
    do {
      _ = try TicketKeyState(path: path, at: now)
    } catch {
      return error
    }
    let remedy = "RuntimeDirectory= in a unit makes one below /run, at the service's next start"
    return ReplaceableFile.directoryProblem(of: path, remedy: remedy).map {
      .ticketKeys(path: path, reason: $0)
    }
  }

  /// The number of rotations that were due since the newest key was made.
  func rotationsDue(at now: Int64) -> Int {
    Int((now - rotated) / TicketKeyRing.rotationInterval.components.seconds)
  }

  /// Writes the file atomically, with mode 0600. The daemon does so at its start and at each
  /// rotation. This can block indefinitely: do not call it on a worker's thread.
  ///
  /// - Throws: why the file cannot be written.
  package func write(to path: String) throws(TLSError) {
    _ = try Self.replaceableFile(at: path)
    var bytes = SecretBytes(
      capacity: Self.headerBytes + keys.count * TicketKey.randomBytes + Self.digestBytes)
    for byte in Self.magic + [Self.version] { bytes.append(byte) }
    for shift in stride(from: 56, through: 0, by: -8) {
      bytes.append(UInt8(truncatingIfNeeded: rotated >> Int64(shift)))
    }
    for key in keys { key.append(to: &bytes) }
    for byte in bytes.withBytes(sha256) { bytes.append(byte) }
    do {
      try bytes.withBytes { bytes throws(SystemError) in try replaceFile(at: path, with: bytes) }
    } catch {
      let reason = SystemError.text(of: error.code)
      throw .ticketKeys(path: path, reason: "cannot be written: \(reason)")
    }
  }
}

// MARK: - The file

extension TicketKeyState {
  /// The file at `path`; nil if there is none.
  ///
  /// - Throws: if `write` must not replace the file.
  private static func replaceableFile(at path: String) throws(TLSError) -> FileContents? {
    let file: FileContents?
    do {
      file = try ReplaceableFile.read(path, bytesMax: PEMFile.bytesMax, followsLink: false) {
        // Compare only the bytes that are there, so that a truncated or empty state file may be
        // replaced.
        $0.withBytes { bytes in zip(bytes.indices, magic).allSatisfy { bytes[$0] == $1 } }
      }
    } catch {
      switch error {
      case .unread(.unreadable(ELOOP, _)):
        throw .ticketKeys(path: path, reason: "is a symbolic link: give the path of its target")
      case .unread(let failure): throw .file(path: path, failure)
      case .otherContent: throw .ticketKeys(path: path, reason: "\(error)")
      }
    }
    if let file, !file.isOwn {
      throw .ticketKeys(path: path, reason: "belongs to another user: remove it")
    }
    return file
  }

  /// Decodes a file; nil if it is not exactly as `write` makes it.
  private init?(_ bytes: Span<UInt8>) {
    let end = bytes.count - Self.digestBytes
    let (count, rest) = (end - Self.headerBytes).quotientAndRemainder(
      dividingBy: TicketKey.randomBytes)
    guard 1...TicketKeyRing.countMax ~= count, rest == 0, bytes[Self.magic.count] == Self.version,
      sha256(bytes.extracting(..<end)) == (end..<bytes.count).map({ bytes[$0] })
    else { return nil }
    var keys: [TicketKey] = []
    for start in stride(from: Self.headerBytes, to: end, by: TicketKey.randomBytes) {
      guard let key = TicketKey(bytes.extracting(start..<start + TicketKey.randomBytes)) else {
        return nil
      }
      keys.append(key)
    }
    let rotated = (Self.magic.count + 1..<Self.headerBytes).reduce(Int64(0)) {
      $0 << 8 | Int64(bytes[$1])
    }
    // No clock shows a time before 1970.
    if rotated < 0 { return nil }
    self.init(keys: keys, rotated: rotated)
  }
}
