import Sys
import Telemetry
import Testing

struct LogLimiterTests {
  @Test func oneLinePassesAndTheOthersAreCounted() {
    var limiter = LogLimiter()
    let start = MonotonicTime(nanoseconds: 0)
    #expect(limiter.permit(start) == 0)
    #expect(limiter.permit(start + .seconds(1)) == nil)
    #expect(limiter.permit(start + .seconds(2)) == nil)
    #expect(limiter.permit(start + .seconds(11)) == 2)
    #expect(limiter.permit(start + .seconds(22)) == 0)
  }
}
