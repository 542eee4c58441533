extension World {
  /// Checks that a worker without work sleeps. If the poller reports the same event forever, the
  /// worker spins.
  func checkSleep() throws(Violation) {
    let progress = self.progress
    let isAwake = busy.isEmpty && exhaustedIterationsLeft == 0 && probe.isAwake
    // Bytes in flight justify being awake. Looking for them is slow, so it starts only after 16
    // iterations without progress.
    let isIdle = idleIterations < 16 || !hasBytesInFlight
    guard progress == lastProgress, isAwake, isIdle else {
      lastProgress = progress
      idleIterations = 0
      return
    }
    idleIterations += 1
    if idleIterations > 64 {
      throw Violation(
        "nothing runs in a busy loop",
        "awake for \(idleIterations) iterations without progress: \(probe.sampleConnection)")
    }
  }
}
