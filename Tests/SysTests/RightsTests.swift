import TestSupport
import Testing

struct RightsTests {
  @Test func onlyARefusalIsAMissingRight() throws {
    #expect(try Rights.isPermitted(["true"]))
    #expect(try !Rights.isPermitted(["sh", "-c", "echo 'x: Operation not permitted'; exit 1"]))
    #expect(throws: Subprocess.Failed.self) { try Rights.isPermitted(["/no/such/tool"]) }
    #expect(throws: Subprocess.Failed.self) { try Rights.isPermitted(["env", "--no-such-option"]) }
  }
}
