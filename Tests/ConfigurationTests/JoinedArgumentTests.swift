import TestSupport
import Testing

@testable import Configuration

/// systemd passes `${OPTS}` as one argument, whose spaces are written as `␣` here.
struct JoinedArgumentTests {
  private static let remedy = "$OPTS instead of ${OPTS}"

  /// A command line, its exit code, and how its message begins.
  @Test(arguments: [
    ("-S␣-P␣8443␣127.0.0.1:8500", ExitCode.usage, "-S: "),
    ("127.0.0.1:8500␣-v␣--https", .usage, "several options"),
    ("-P␣8443␣-S", .usage, "-P: "),
    ("-S␣127.0.0.1:8500", .usage, "-S: "),
    ("␣-S␣-P␣8443", .usage, "-S: "),
    ("--https␣--port␣8443", .usage, "--https: "),
    ("--port=8443␣-S \(consul)", .usage, "--port: "),
    ("--port 8443␣-S \(consul)", .usage, "--port: "),
    ("--prot␣8443␣-S", .usage, "several options"),
    ("--vault-addr=https://a␣-v", .usage, "--vault-addr: "),
    ("--allow-target=a/99␣-v \(consul)", .usage, "--allow-target: "),
    ("-c␣{chain}␣-k␣{key}␣-S␣127.0.0.1:8500", .usage, "-c: "),
    ("-S \(consul) --cert-path={chain}␣--key-path={key}", .noInput, "--cert-path: "),
    ("\(consul) a:1␣-v", .usage, "several options"),
    ("-- 127.0.0.1:8500␣-v", .usage, "several options"),
    ("@{missing}␣-v", .noInput, "several options"),
  ])
  func theErrorNamesTheCauseAndQuotesNoMore(line: String, code: ExitCode, start: String) throws {
    let withSecret = words(line).map { word in
      word.contains(" ") ? word.replacing(" ", with: "␣") + "␣hunter2" : word
    }
    for line in [line, withSecret.joined(separator: " ")] {
      let error = try #require(try startupFailure(line))
      #expect(error.exitCode == code)
      #expect(error.description.hasPrefix(start), "\(error)")
      #expect(error.description.contains(Self.remedy), "\(error)")
      let report = try checkConfig(line).lines
      #expect(report.allSatisfy { $0.contains(Self.remedy) || $0.contains("missing") }, "\(report)")
      #expect(!(report + [error.description]).contains { $0.contains("hunter2") }, "\(report)")
    }
  }

  @Test(arguments: [
    ("-c certs␣-old/hunter2.pem", ExitCode.noInput, "No such file or directory"),
    (
      "--verify-target --vault-cacert certs␣-old/hunter2.pem", .noInput, "No such file or directory"
    ),
    ("@certs␣-old/hunter2", .noInput, "No such file or directory"),
    (
      "-c {chain} -k {key} --tls-ciphers NOPE␣-SHA1␣hunter2", .configuration,
      "OpenSSL does not accept the value"
    ),
    ("--prot␣hunter2", .usage, " --prot is an unknown option"),
    ("--prot=hunter2␣-v", .usage, " --prot is an unknown option"),
    ("--prot␣hunter2=1", .usage, " --prot is an unknown option"),
    ("-xhunter2␣-v", .usage, " -x is an unknown option"),
  ])
  func aFixedReasonFollowsTheGuess(words: String, code: ExitCode, reason: String) throws {
    let line = "-S \(consul) \(words)"
    let error = try #require(try startupFailure(line))
    #expect(error.exitCode == code)
    for text in [error.description, try checkConfig(line).lines.joined()] {
      #expect(text.contains(Self.remedy))
      #expect(text.contains(reason))
      #expect(!text.contains("hunter2"))
    }
  }

  @Test(arguments: ["-Sv␣-P␣8443", "--poll␣7", "--port␣8443", "-- a:1␣-v"])
  func aKnownOptionIsNotCalledUnknown(line: String) throws {
    let error = try #require(try startupFailure(line))
    #expect(error.description.hasSuffix(Self.remedy))
  }

  @Test func anotherErrorIsStillShown() throws {
    let error = try #require(failure("--tls-ciphers HIGH␣-SHA1"))
    #expect(error.description.contains("CONSUL_HOST_PORT: missing"), "\(error)")
  }

  @Test func aValueThatWorksIsNoError() throws {
    let line = "-S \(consul) -P␣8443 -c {chain} -k {key} --tls-ciphers ECDHE+AESGCM␣-SHA1"
    #expect(try startupFailure(line) == nil)
  }

  @Test func aFileWithSuchANameKeepsItsOwnError() throws {
    let path = try Scratch.write("", "old -v.pem").replacing(" ", with: "␣")
    let error = try #require(try startupFailure("-S \(consul) -c \(path)"))
    #expect(error.description.hasSuffix("is empty"), "\(error)")

    let inFile = try #require(failure("@a␣-v", files: ["a -v": "--prot 1"]))
    #expect(inFile.description.contains("did you mean --port?"), "\(inFile)")
  }
}
