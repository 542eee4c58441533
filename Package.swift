// swift-tools-version: 6.3
import PackageDescription

// Each target's dependency list says what it may import. `scripts/check` has SwiftPM enforce that.

let isSimulation = Context.environment["REDIRECTOR_SIMULATION"] != nil
// Where the builder publishes the source. Nobody can own a name under `.invalid` (RFC 6761).
let sourceURL =
  Context.environment["REDIRECTOR_SOURCE_URL"].flatMap { $0.isEmpty ? nil : $0 }
  ?? "https://unpublished.invalid/vault-redirector"

var safety: [SwiftSetting] = [
  .strictMemorySafety(),
  .enableUpcomingFeature("ExistentialAny"),
  .enableUpcomingFeature("InternalImportsByDefault"),
  // Run-time exclusivity checks cost a tenth of a redirect. Unit tests and simulators keep them.
  .unsafeFlags(
    isSimulation ? [] : ["-enforce-exclusivity=unchecked"], .when(configuration: .release)),
]
// Set by `scripts/check` and CI. A newer compiler's warning must not fail a user's build.
if Context.environment["REDIRECTOR_WARNINGS_AS_ERRORS", default: ""] != "" {
  safety.append(.treatAllWarnings(as: .error))
}
// Set by `scripts/test --ci`. The seeded tests spend most of their time in the modules that get these
// settings. Unoptimized generic code allocates at each step, which a sanitizer makes very slow.
var simulated = safety
if Context.environment["REDIRECTOR_OPTIMIZE_TESTS"] != nil {
  simulated.append(.unsafeFlags(["-O", "-assert-config", "Debug"]))
}

let package = Package(
  name: "vault-redirector",
  products: [.executable(name: "vault-redirector", targets: ["vault-redirector"])],
  dependencies: [
    .package(url: "https://github.com/apple/swift-argument-parser", exact: "1.8.2"),
    .package(url: "https://github.com/apple/swift-log", exact: "1.16.2"),
  ],
  targets: [
    // Layer 0: C
    .systemLibrary(name: "COpenSSL", pkgConfig: "openssl", providers: [.apt(["libssl-dev"])]),
    .systemLibrary(
      name: "CCurl", pkgConfig: "libcurl", providers: [.apt(["libcurl4-openssl-dev"])]),
    .target(name: "CLinux"),
    .target(name: "CBuild", cSettings: [.define("SOURCE_URL", to: sourceURL.debugDescription)]),

    // Layer 1
    .target(name: "Sys", dependencies: ["CLinux"], swiftSettings: simulated),
    .target(name: "HTTP1", swiftSettings: safety),
    .target(
      name: "Telemetry", dependencies: ["Sys", .product(name: "Logging", package: "swift-log")],
      swiftSettings: safety),

    // Layer 2
    .target(name: "Serving", dependencies: ["Sys", "Telemetry"], swiftSettings: safety),
    .target(name: "TLS", dependencies: ["Sys", "COpenSSL"], swiftSettings: safety),
    .target(name: "ProxyProtocol", dependencies: ["Sys"], swiftSettings: safety),
    .target(name: "Handover", dependencies: ["Sys"], swiftSettings: safety),
    .target(name: "Redirect", dependencies: ["HTTP1", "Sys"], swiftSettings: simulated),

    // Layer 3
    .target(
      name: "Frontend",
      dependencies: ["Serving", "Sys", "TLS", "ProxyProtocol", "HTTP1", "Telemetry"],
      swiftSettings: safety),
    .target(
      name: "Passthrough",
      dependencies: ["Serving", "Sys", "ProxyProtocol", "Redirect", "Telemetry"],
      swiftSettings: safety),
    .target(
      name: "Discovery", dependencies: ["CCurl", "TLS", "Redirect", "Telemetry", "Sys"],
      swiftSettings: simulated),
    .target(
      name: "Status", dependencies: ["Redirect", "Serving", "TLS", "Telemetry", "Sys"],
      swiftSettings: safety),

    // Layer 4
    .target(
      name: "Configuration",
      dependencies: [
        "Frontend", "Passthrough", "Discovery", "TLS", "ProxyProtocol", "Redirect", "Sys",
        "Telemetry", "CBuild",
        .product(name: "ArgumentParser", package: "swift-argument-parser"),
      ],
      swiftSettings: simulated),
    .target(
      name: "Daemon",
      dependencies: [
        "Configuration", "Frontend", "Passthrough", "Discovery", "Status", "TLS", "Redirect", "Sys",
        "HTTP1", "Handover", "Serving", "Telemetry",
      ],
      swiftSettings: safety),
    .target(
      name: "Operator",
      dependencies: [
        "Configuration", "Discovery", "Frontend", "Passthrough", "ProxyProtocol", "Redirect", "Sys",
        "TLS", "Telemetry", "Handover",
      ],
      swiftSettings: safety),
    .executableTarget(
      name: "vault-redirector", dependencies: ["Configuration", "Daemon", "Operator", "Sys"],
      swiftSettings: safety),

    // What tests of two modules share.
    .target(name: "GuardPage", path: "Tests/GuardPage", swiftSettings: safety),
    .target(name: "CTestEnvironment", path: "Tests/CTestEnvironment", publicHeadersPath: "."),
    .target(
      name: "TestSupport", dependencies: ["Sys", "Telemetry", "CTestEnvironment"],
      path: "Tests/TestSupport", swiftSettings: safety),
    .target(
      name: "RelaySimulation",
      dependencies: ["Passthrough", "Redirect", "Serving", "Sys", "Telemetry", "TestSupport"],
      path: "Tests/RelaySimulation", exclude: ["defects"], swiftSettings: safety),

    .testTarget(name: "SysTests", dependencies: ["Sys", "TestSupport"], swiftSettings: safety),
    .testTarget(
      name: "HTTP1Tests", dependencies: ["HTTP1", "GuardPage"], swiftSettings: safety),
    .testTarget(name: "TelemetryTests", dependencies: ["Telemetry", "Sys"], swiftSettings: safety),
    .testTarget(
      name: "TLSTests", dependencies: ["TLS", "Sys", "TestSupport"], swiftSettings: safety),
    .testTarget(
      name: "ProxyProtocolTests", dependencies: ["ProxyProtocol", "Sys", "GuardPage"],
      swiftSettings: safety),
    .testTarget(
      name: "RedirectTests", dependencies: ["Redirect", "HTTP1", "Sys", "TestSupport"],
      swiftSettings: safety),
    .testTarget(
      name: "FrontendTests",
      dependencies: [
        "Frontend", "HTTP1", "ProxyProtocol", "Serving", "Sys", "TLS", "Telemetry", "TestSupport",
      ],
      swiftSettings: safety),
    .testTarget(
      name: "ServingTests", dependencies: ["Serving", "Sys", "Telemetry", "TestSupport"],
      swiftSettings: safety),
    .testTarget(
      name: "PassthroughTests",
      dependencies: ["Passthrough", "Redirect", "RelaySimulation", "Serving", "Sys", "Telemetry"],
      swiftSettings: safety),
    .testTarget(
      name: "DiscoveryTests",
      dependencies: ["CCurl", "Discovery", "Redirect", "Sys", "TLS", "Telemetry", "TestSupport"],
      exclude: ["Fixtures"], swiftSettings: safety),
    .testTarget(
      name: "StatusTests",
      dependencies: ["Status", "Redirect", "Serving", "TLS", "Telemetry", "Sys"],
      swiftSettings: safety),
    .testTarget(
      name: "ConfigurationTests",
      dependencies: [
        "Configuration", "Discovery", "Frontend", "Redirect", "Sys", "TLS", "Telemetry",
        "TestSupport",
      ],
      swiftSettings: safety),
    .testTarget(
      name: "DaemonTests",
      dependencies: [
        "Configuration", "Daemon", "Discovery", "HTTP1", "Redirect", "Serving", "Status", "Sys",
        "Handover", "Telemetry", "TestSupport", "TLS",
      ],
      swiftSettings: safety),
    .testTarget(
      name: "OperatorTests",
      dependencies: [
        "Configuration", "Discovery", "Handover", "Operator", "Redirect", "Sys", "TLS",
        "TestSupport",
      ],
      exclude: ["defects", "Fixtures"], swiftSettings: safety),
    .testTarget(
      name: "EndToEndTests", dependencies: ["vault-redirector", "COpenSSL", "Sys", "TestSupport"],
      swiftSettings: safety),
  ],
  swiftLanguageModes: [.v6]
)

// The seeded simulators reach into modules with `@testable import`, which a plain release build
// does not allow. `scripts/simulate` sets this variable, and the flags that they need.
if isSimulation {
  package.targets.append(
    .executableTarget(
      name: "Simulation",
      dependencies: [
        "Frontend", "Discovery", "TLS", "ProxyProtocol", "Redirect", "Sys", "HTTP1", "Telemetry",
        "Serving", "COpenSSL", "RelaySimulation", "TestSupport",
        .product(name: "Logging", package: "swift-log"),
      ],
      path: "Tests/Simulation", exclude: ["defects", "Clusters/defects"],
      swiftSettings: simulated))
}
