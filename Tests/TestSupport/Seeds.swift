import Sys

/// The slowest tests run all their seeds and variants only if `REDIRECTOR_ALL_SEEDS` is set, as by
/// `scripts/test --ci` and `--all`.
package enum Seeds {
  package static let runsAll = processEnvironment()["REDIRECTOR_ALL_SEEDS", default: ""] != ""

  /// All of them, or else the first.
  package static func sample<Case>(_ cases: [Case]) -> [Case] {
    runsAll ? cases : Array(cases.prefix(1))
  }
}
