import Synchronization
import Sys

/// A certificate authority that runs the `openssl` command. It can also issue certificates that
/// have expired or are not valid yet.
package struct Authority: Sendable {
  /// The PEM files of a certificate and its key.
  package struct Pair: Sendable {
    package let certificate: String
    package let key: String

    package init(certificate: String, key: String) {
      self.certificate = certificate
      self.key = key
    }
  }

  package static let p256 = ["ec", "-pkeyopt", "ec_paramgen_curve:P-256"]
  package static let leafExtensions = """
    basicConstraints=CA:FALSE
    subjectAltName=DNS:localhost,IP:127.0.0.1,IP:::1
    """

  /// So many days from now, as `openssl ca` reads it.
  package static func date(inDays days: Double) -> String {
    WallClock.text(WallClock.now() + Int64(days * 86_400)).filter(\.isNumber) + "Z"
  }

  package let pair: Pair
  private let configuration: String
  private let database = Database()

  /// The copies of an authority share it.
  private final class Database: Sendable {
    let lock = Mutex(())
  }

  /// Creates a root, or an intermediate that `issuer` signs.
  ///
  /// - Parameter existingKey: for a root that extends the life of another.
  package init(
    _ name: String, issuer: Authority? = nil, key: [String] = p256, digest: String = "sha256",
    existingKey: String? = nil
  ) throws {
    let extensions = "basicConstraints=critical,CA:TRUE\nkeyUsage=critical,keyCertSign,cRLSign"
    if let issuer {
      pair = try issuer.issue(name, key: key, extensions: extensions, digest: digest)
    } else {
      pair = Pair(
        certificate: Scratch.file("\(name).pem"), key: existingKey ?? Scratch.file("\(name).key"))
      let keyOptions =
        existingKey.map { ["-key", $0] } ?? ["-newkey"] + key + ["-keyout", pair.key]
      let lines = extensions.split(separator: "\n").flatMap { ["-addext", String($0)] }
      try Self.openssl(
        ["req", "-x509", "-nodes", "-days", "30", "-config", "/dev/null", "-subj", "/CN=\(name)"]
          + ["-\(digest)", "-out", pair.certificate] + keyOptions + lines)
    }
    configuration = try Scratch.write(
      """
      [ca]
      default_ca = this
      [this]
      database = \(try Scratch.write("", "\(name).index"))
      new_certs_dir = \(Scratch.directory)
      rand_serial = yes
      unique_subject = no
      certificate = \(pair.certificate)
      private_key = \(pair.key)
      default_md = sha256
      default_days = 30
      default_crl_days = 30
      policy = any
      [any]
      organizationName = optional
      commonName = optional
      """, "\(name).cnf")
  }

  /// Issues a certificate for `/O=Example/CN=name`, with a new key unless `existingKey` names one.
  /// Dates have the form that `openssl ca` reads: `20200101000000Z`.
  package func issue(
    _ name: String, organization: String? = "Example", key: [String] = Authority.p256,
    extensions: String = leafExtensions, from start: String? = nil, until end: String? = nil,
    existingKey: String? = nil, digest: String = "sha256"
  ) throws -> Pair {
    let new = Pair(
      certificate: Scratch.file("\(name).pem"), key: existingKey ?? Scratch.file("\(name).key"))
    let request = Scratch.file("\(name).csr")
    let subject = (organization.map { "/O=\($0)" } ?? "") + "/CN=\(name)"
    let keyOptions = existingKey.map { ["-key", $0] } ?? ["-newkey"] + key + ["-keyout", new.key]
    try Self.openssl(
      ["req", "-new", "-nodes", "-config", "/dev/null", "-subj", subject, "-out", request]
        + keyOptions)
    var arguments = ["-batch", "-notext", "-in", request]
    arguments += [
      "-out", new.certificate, "-extfile", try Scratch.write(extensions, "\(name).ext"),
    ]
    arguments += ["-md", digest]
    if let start { arguments += ["-startdate", start] }
    if let end { arguments += ["-enddate", end] }
    try ca(arguments)
    return new
  }

  /// A server's certificate that is its own CA, with a new key unless `existingKey` names one.
  package static func selfSigned(_ name: String, existingKey: String? = nil) throws -> Pair {
    let new = Pair(
      certificate: Scratch.file("\(name).pem"), key: existingKey ?? Scratch.file("\(name).key"))
    let keyOptions = existingKey.map { ["-key", $0] } ?? ["-newkey"] + p256 + ["-keyout", new.key]
    try openssl(
      ["req", "-x509", "-nodes", "-days", "30", "-config", "/dev/null", "-subj", "/CN=\(name)"]
        + ["-addext", "subjectAltName=DNS:\(name)", "-out", new.certificate] + keyOptions)
    return new
  }

  package func revoke(_ certificate: String) throws {
    try ca(["-revoke", certificate])
  }

  /// Writes the current revocation list to a new file and returns its path.
  package func revocationList(
    lastUpdate: String = "20200101000000Z", nextUpdate: String? = nil
  ) throws -> String {
    let path = Scratch.file("list.crl")
    var arguments = ["-gencrl", "-out", path]
    if let nextUpdate {
      arguments += ["-crl_lastupdate", lastUpdate, "-crl_nextupdate", nextUpdate]
    }
    try ca(arguments)
    return path
  }

  /// Runs `openssl ca`, which does not lock its database.
  private func ca(_ arguments: [String]) throws {
    try database.lock.withLock { _ in
      try Self.openssl(["ca", "-config", configuration] + arguments)
    }
  }

  private static func openssl(_ arguments: [String]) throws {
    // The command spends most of its time loading the system's CAs, even where it verifies nothing.
    let command = ["env", "SSL_CERT_FILE=/dev/null", "openssl"] + arguments
    let (status, output) = try Subprocess(command).wait()
    if status != 0 { throw Subprocess.Failed(description: output) }
  }
}
