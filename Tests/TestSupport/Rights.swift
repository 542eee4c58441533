/// What the tests may do on this machine, found by trying it: root in a container may lack a right.
package enum Rights {
  package static let mayChown = succeeds {
    try Subprocess.run("chown", "4242:4243", Scratch.write("", "chown"))
  }

  package static let maySwitchUser = succeeds {
    try Subprocess.run("setpriv", "--reuid", "4242", "--regid", "4243", "--clear-groups", "true")
  }

  private static func succeeds(_ probe: () throws -> String) -> Bool {
    (try? probe()) != nil
  }
}
