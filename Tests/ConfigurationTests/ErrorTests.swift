import Testing

@testable import Configuration

struct ErrorTests {
  /// Options beside Consul's address, the flag that the error is about, and part of its message.
  private static let usage: [(String, String, String)] = [
    ("--prot 1", "--prot", "--port"), ("--po 7", "--po", "unknown option"),
    ("--check", "--check", "unknown option"), ("-xh", "-x", "unknown option"),
    ("-cert-path=x", "-cert-path", "two dashes"), ("-hold 5", "-hold", "two dashes"),
    ("-ca-cert=x", "-ca-cert", "unknown option"),
    ("more", "CONSUL_HOST_PORT", "'more'"), ("--port", "--port", "needs a value"),
    ("--port -S", "--port", "needs a value"), ("--checkid=", "--checkid", "empty"),
    ("--bind ,", "--bind", "empty"), ("-vPx", "--port", "from 0 to 65535, got 'x'"),
    ("-P -1", "--port", "'-1'"), ("-P 65536", "--port", "65535"),
    ("--workers 0", "--workers", "from 1 to 256"), ("--backlog 0", "--backlog", "from 1 up"),
    ("--max-connections 999999999999", "--max-connections", "RLIMIT_NOFILE"),
    ("--max-head 1", "--max-head", "from 128"), ("--max-body -1", "--max-body", "a size"),
    ("--hold soon", "--hold", "1m30s"), ("--head-timeout 0", "--head-timeout", "from 50ms"),
    ("--https=maybe", "--https", "true or false"), ("--access-log loud", "--access-log", "'loud'"),
    ("--proxy-protocol v3", "--proxy-protocol", "off, v1, v2, any"),
    ("--tls-min 1.1", "--tls-min", "1.2, 1.3"),
    ("--log-format xml", "--log-format", "logfmt, json"),
    ("--active-tag é", "--active-tag", "ASCII"), ("--bind ::1,here", "--bind", "'here'"),
    ("--admin 9090", "--admin", "127.0.0.1:9090"), ("--admin :9090", "--admin", "loopback"),
    ("--health-listen unix:/a", "--health-listen", "Unix socket"),
    ("-P 9 --admin 127.0.0.1:9", "--admin", "another listener"),
    ("-P 9 --bind 127.0.0.1 --health-listen :9", "--health-listen", "another listener"),
    ("--bind 0.0.0.0,127.0.0.1", "--bind", "another listener"),
    ("--proxy-protocol v1", "--proxy-protocol", "--proxy-protocol-from"),
    ("--proxy-protocol-from 10/8", "--proxy-protocol-from", "CIDR"),
    ("-k a", "--key-path", "--cert-path"), ("-c a,b -k a", "--cert-path", "--key-path"),
    ("-k cred:a", "--key-path", "LoadCredential=a:"),
    ("--ticket-key-state cred:a", "--ticket-key-state", "writable"),
    ("--target ip -I", "--target", "--ip"), ("--select tag -C a", "--select", "--checkid"),
    ("--vault-addr https://a", "--vault-addr", "CONSUL_HOST_PORT"),
    ("--port \"80\"", "--port", "quotes"), ("--hold 5␣#␣seconds", "--hold", "comment"),
    ("--allow-target 'a'", "--allow-target", "quotes"),
    // Ignoring these would drop a protection.
    ("--client-ca a", "--client-ca", "without --cert-path"),
    ("--client-crl a", "--client-crl", "without --client-ca"),
    ("--client-verify required", "--client-verify", "without --client-ca"),
    ("--proxy-protocol-from ::1", "--proxy-protocol-from", "without --proxy-protocol"),
    ("-S --target-template http://{node}", "--https", "with http://"),
    ("--vault-addr https://a --require-tag a", "--require-tag", "with --vault-addr"),
    ("--vault-addr https://a --verify-target", "--verify-target", "with --vault-addr"),
    ("--vault-addr http://a --vault-cacert a", "--vault-cacert", "with http://"),
  ]

  @Test(arguments: usage)
  func usageErrors(line: String, flag: String, part: String) throws {
    let error = try #require(failure("\(consul) \(line)"))
    #expect(error.exitCode == .usage)
    #expect(error.flags.first == flag)
    #expect(error.description.hasPrefix(flag), "\(error)")
    #expect(error.description.contains(part), "\(error)")
  }

  @Test(arguments: [
    ("PORT", "http", "got 'http'"), ("HTTPS", "maybe", "true or false"), ("CLIENT_CA", "", "empty"),
    ("ALLOW_TARGET", " ,", "empty"), ("VERBOSE", "10", "from 0 to 9"),
    ("ALLOW_TARGET", "a,10.0.0.0/99", "CIDR"), ("CLIENT_CA", "a", "without --cert-path"),
    ("HOLD", "\"5\"", "quotes"), ("PORTS", "1", "VAULT_REDIRECTOR_PORT?"),
    ("client_ca", "a", "VAULT_REDIRECTOR_CLIENT_CA"), ("VERSION", "1", "unknown"),
    ("PORT_443_TCP_ADDRESS", "a", "unknown"), ("PORT_x_TCP", "a", "unknown"),
    ("SERVICE_HOSTS", "a", "unknown"), ("METRICS_PORT_443", "a", "unknown"),
  ])
  func anErrorNamesItsVariable(suffix: String, value: String, part: String) throws {
    let name = "VAULT_REDIRECTOR_" + suffix
    let error = try #require(failure(consul, [name: value]))
    #expect(error.exitCode == .usage)
    #expect(error.description.hasPrefix("\(name): "), "\(error)")
    #expect(error.description.contains(part), "\(error)")
  }

  @Test(arguments: [
    ("\n-Phttp", 2, "--port: expected"), ("--prot 1", 1, "unknown option"),
    ("--allow-target a\n--allow-target /\n--allow-target b", 2, "--allow-target"),
    ("--service\n127.0.0.1:1", 1, "needs a value"), ("-S -I", 1, "one option per line"),
    ("--service 'a", 1, "unterminated"), ("--service ''", 1, "empty"), ("@g", 1, "another"),
    ("--", 1, "command line"), ("-S\n--client-ca a", 2, "no effect"),
    ("secret:1", 1, "second argument"), ("CONSUL_HTTP_TOKEN=secret", 1, "is a variable"),
    ("secret", 1, "expected an option"), ("token: secret", 1, "expected an option"),
    ("token=secret:1", 1, "expected an option"), ("--token secret", 1, "unknown option"),
  ])
  func anErrorNamesItsLine(text: String, line: Int, part: String) throws {
    let error = try #require(failure("\(consul) @f", files: ["f": text]))
    #expect(error.origin == .file("f", line: line))
    #expect(error.description.hasPrefix("f:\(line): "), "\(error)")
    #expect(error.message.contains(part), "\(error)")
    #expect(!error.description.contains("secret"))
  }

  @Test func anErrorOnTheCommandLineDoesNotNameTheFile() {
    let error = failure("\(consul) @f --allow-target /", files: ["f": "--allow-target a"])
    #expect(error?.origin == .commandLine)
  }

  @Test(arguments: [
    "http://user:secret@b:8500", "http://b/?t=secret", "http://u:secret,a@b", "NAME=secret",
    "hvs.secretsecretsecretsecret", "-----BEGIN␣PRIVATE␣KEY-----␣secret", "secret\nsecret",
  ])
  func noErrorShowsASecret(value: String) {
    let typed = FlagSpec.all.values.filter { flag in
      flag.valueType?.init(argument: value) == nil
    }
    #expect(typed.contains { $0.name == "--port" })
    let lines = typed.flatMap { ["\($0.name)=\(value)", "\($0.name) \(value)"] }
    for line in lines + [value, "--token \(value)", "--token=\(value)", "-x\(value)"] {
      let errors = merge("\(consul) \(line)").errors
      #expect(!errors.isEmpty, "\(errors)")
      #expect(!errors.contains { $0.description.contains("secret") }, "\(errors)")
    }
  }
}
