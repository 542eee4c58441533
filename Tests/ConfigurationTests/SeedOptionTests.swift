import Discovery
import Testing

@testable import Configuration

struct SeedOptionTests {
  @Test(arguments: [
    ("", false), ("-S", true), ("--target-template https://{node}.example.com", false),
  ])
  func seedsAreAList(line: String, requiresHTTPS: Bool) throws {
    let seeds = "--vault-seed http://a,https://b:8200 --vault-seed https://c"
    let configuration = try configure("\(seeds) \(line)", ["CONSUL_HTTP_ADDR": consul])
    #expect(configuration.consulHostPort == nil)
    guard case .seeds(let urls, let https) = configuration.discovery.source else {
      Issue.record("the source is not seeds")
      return
    }
    #expect(urls.addresses.count == 3)
    #expect(https == requiresHTTPS)
  }

  @Test(arguments: [
    "--vault-seed https://a", "--vault-addr https://a", "\(consul) -S --verify-target",
  ])
  func theClusterIsPinnedWhereverNodesAreProbed(line: String) throws {
    #expect(try configure(line).discovery.probeSettings?.clusterID == nil)
    #expect(try configure("\(line) --cluster-id c1").discovery.probeSettings?.clusterID == "c1")
  }

  @Test(arguments: [
    ("\(consul) --vault-seed https://a", "--vault-seed", "CONSUL_HOST_PORT"),
    ("--vault-seed https://a --vault-addr https://b", "--vault-seed", "--vault-addr"),
    ("--vault-seed a:8200", "--vault-seed", "not a URL"),
    ("--vault-seed https://a,https://a", "--vault-seed", "twice"),
    ("--vault-seed https://me:secret@a", "--vault-seed", "password"),
    ("--vault-seed https://a --require-tag a", "--require-tag", "with --vault-seed"),
    ("--vault-seed https://a --target-template https://{dc}", "--target-template", "Consul"),
    ("\(consul) --cluster-id c1", "--cluster-id", "--verify-target"),
  ])
  func usageErrors(line: String, flag: String, part: String) throws {
    let error = try #require(failure(line))
    #expect(error.exitCode == .usage)
    #expect(error.description.hasPrefix(flag), "\(error)")
    #expect(error.description.contains(part), "\(error)")
    #expect(!error.description.contains("secret"))
  }
}
