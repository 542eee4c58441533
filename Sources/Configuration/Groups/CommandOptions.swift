import ArgumentParser

/// What to do instead of serving.
struct CommandOptions: ParsableArguments {
  @Flag(
    help: """
      Validate options, files and addresses, print the TLS and discovery settings, and exit with \
      0, or 78 on an error.
      """)
  var checkConfig = false

  @Option(
    "Check whether --cert-path can replace the live chain in this file, and exit with 0, 65 if it "
      + "lacks one of its names, or 69 if clients would reject it. (default: none)")
  var checkReplacement: InputFile?

  @Flag(
    help:
      "Run discovery once, print the nodes and the target, and exit with 0, or 69 if it has none."
  )
  var printTarget = false

  @Flag(
    help: """
      Check the certificate, Consul, the nodes and the redirect target as a client sees it, print \
      OK, WARN or FAIL with a remedy for each, and exit with 0, or 69 on a FAIL.
      """)
  var diagnose = false

  @Flag(help: "Print the result of --print-target or --diagnose as JSON.")
  var json = false

  @Flag(
    name: [.customShort("V"), .long],
    help: "Show the versions of this program, of Swift and of OpenSSL, and exit.")
  var version = false
}
