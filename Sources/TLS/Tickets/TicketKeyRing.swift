import COpenSSL
import Synchronization
import Sys

/// The keys that encrypt session tickets. A *ticket* is a session's encrypted state, which the
/// client keeps and presents to resume without a full handshake.
///
/// This folder holds these keys and their files. `TLSContext` installs the ring in OpenSSL, and the
/// daemon's `TicketKeyRotation` rotates it. The keys are of one of two kinds:
///
/// - Random keys, which `TicketKeyState` can save across a restart. The newest key encrypts, and
///   the two before it still decrypt.
/// - Keys from a `TicketKeyFile` that several servers share, as with HAProxy's `tls-ticket-keys`.
///   The second to last key encrypts, and the last three decrypt. A new key is added last, so it
///   only decrypts until the next key is added. Thus every server knows a key before any server
///   encrypts with it.
///
/// A ticket from a key that only decrypts is accepted, and the client gets a new ticket.
///
/// The process has one ring, so tickets survive a certificate reload. But they stop resuming if the
/// certificate's DNS names or the client CAs change (see `setSessionIDContext`).
package final class TicketKeyRing: Sendable {
  /// The interval at which the owner must call `rotate`. Because the two previous keys still
  /// decrypt, a ticket stays valid for at least two intervals.
  package static let rotationInterval = Duration.seconds(12 * 3600)
  /// How long a client may keep a ticket, in seconds: twice the rotation interval.
  static let ticketSeconds = 24 * 3600
  /// The maximum number of random keys in a ring. A key is dropped three rotations after it was
  /// made.
  static let countMax = 3

  private struct Keys {
    var encrypting: TicketKey
    var decrypting: [TicketKey]
    /// When random keys were last rotated, in Unix time.
    var rotated: Int64
    var areFromFile = false
  }

  private let keys: Mutex<Keys>

  /// Starts with one random key.
  ///
  /// - Parameter now: Unix time.
  /// - Throws: `.library` if OpenSSL has no random bytes.
  package init(at now: Int64 = WallClock.now()) throws(TLSError) {
    let key = try TicketKey.random()
    keys = Mutex(Keys(encrypting: key, decrypting: [key], rotated: now))
  }

  /// Creates a ring with the random keys of an earlier process. It makes up for the rotations that
  /// were missed in between, so each key expires when it would have in that process.
  ///
  /// - Throws: `.library` if OpenSSL has no random bytes.
  package init(_ state: TicketKeyState, at now: Int64) throws(TLSError) {
    var keys = state.keys
    var rotated = state.rotated
    for _ in 0..<state.rotationsDue(at: now) {
      keys.insert(try .random(), at: 0)
      rotated += Self.rotationInterval.components.seconds
    }
    self.keys = Mutex(
      Keys(encrypting: keys[0], decrypting: Array(keys.prefix(Self.countMax)), rotated: rotated))
  }

  /// The random keys, in the form that is saved for the next process.
  package var state: TicketKeyState {
    keys.withLock { TicketKeyState(keys: $0.decrypting, rotated: $0.rotated) }
  }

  /// Encrypts with a new random key from now on.
  ///
  /// - Parameter now: Unix time.
  /// - Returns: false if the keys come from a file; these stay in effect.
  /// - Throws: `.library` if OpenSSL has no random bytes.
  @discardableResult
  package func rotate(at now: Int64 = WallClock.now()) throws(TLSError) -> Bool {
    let key = try TicketKey.random()
    return keys.withLock { keys in
      if keys.areFromFile { return false }
      keys.encrypting = key
      // If the process was suspended, several rotations may be due. Drop each key that would have
      // expired meanwhile.
      let due = TicketKeyState(keys: keys.decrypting, rotated: keys.rotated).rotationsDue(at: now)
      keys.decrypting = [key] + keys.decrypting.prefix(max(0, Self.countMax - max(1, due)))
      keys.rotated = now
      return true
    }
  }

  /// - Returns: true if tickets are now encrypted with another key than before.
  @discardableResult
  func replace(with file: TicketKeyFile) -> Bool {
    keys.withLock { keys in
      let isNew = !keys.encrypting.equals(file.encrypting)
      keys.encrypting = file.encrypting
      keys.decrypting = file.decrypting
      keys.areFromFile = true
      return isNew
    }
  }

  private var encrypting: TicketKey { keys.withLock { $0.encrypting } }

  /// Finds the key whose name is in a ticket; nil if there is none. `isOld` is true if another key
  /// encrypts now, so that the client should get a new ticket.
  private func decrypting(_ name: UnsafePointer<UInt8>) -> (key: TicketKey, isOld: Bool)? {
    let keys = self.keys.withLock { $0 }
    // The caller passes a name of `TicketKey.nameBytes` bytes.
    let key = keys.decrypting.first { unsafe $0.isNamed(name) }
    return key.map { ($0, $0 !== keys.encrypting) }
  }
}

// MARK: - OpenSSL callbacks

extension TicketKeyRing {
  /// Makes `context` encrypt and decrypt its tickets with the keys of this ring.
  func install(in context: OpaquePointer) throws(TLSError) {
    unsafe SSL_CTX_set_timeout(context, Self.ticketSeconds)
    // Unretained: each `TLSSession` retains its `TLSContext`, which retains this ring.
    let ring = unsafe Unmanaged.passUnretained(self).toOpaque()
    guard unsafe SSL_CTX_set_ex_data(context, 0, ring) == 1,
      unsafe SSL_CTX_set_tlsext_ticket_key_evp_cb(context, Self.prepare) == 1
    else { throw .fromErrorQueue() }
  }

  /// OpenSSL's callback. Returns 1 to continue, 2 to continue and replace the ticket, 0 to have a
  /// full handshake, or -1 to fail.
  private static let prepare:
    @convention(c) (
      OpaquePointer?, UnsafeMutablePointer<UInt8>?, UnsafeMutablePointer<UInt8>?, OpaquePointer?,
      OpaquePointer?, Int32
    ) -> Int32 = { ssl, name, iv, cipher, mac, encrypts in
      // OpenSSL passes pointers to a name and an IV of 16 bytes each. They are writable when a
      // ticket is encrypted, and readable when it is decrypted.
      guard let ssl = unsafe ssl, let name = unsafe name, let iv = unsafe iv,
        let data = unsafe SSL_CTX_get_ex_data(SSL_get_SSL_CTX(ssl), 0)
      else { return -1 }
      // `install` stored the pointer. The ring is alive, because the session's `TLSContext` retains
      // it.
      let ring = unsafe Unmanaged<TicketKeyRing>.fromOpaque(data).takeUnretainedValue()
      if encrypts == 1 {
        let key = ring.encrypting
        guard unsafe RAND_bytes(iv, 16) == 1,
          unsafe key.prepare(cipher: cipher, mac: mac, iv: iv, encrypts: true)
        else { return -1 }
        unsafe key.copyName(to: name)
        return 1
      }
      guard let (key, isOld) = unsafe ring.decrypting(name) else { return 0 }
      guard unsafe key.prepare(cipher: cipher, mac: mac, iv: iv, encrypts: false) else {
        return -1
      }
      // Replace the ticket if its key is old, and always in TLS 1.3. There a client uses a ticket
      // only once, so that an observer cannot link its connections (RFC 8446 §C.4).
      return unsafe isOld || SSL_version(ssl) == TLSVersion.tls13.rawValue ? 2 : 1
    }
}
