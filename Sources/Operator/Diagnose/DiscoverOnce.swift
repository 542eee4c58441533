import Configuration
import Discovery
import Sys
import Telemetry

/// Runs one round of discovery, as a daemon with this configuration would. It reads the state file,
/// but ignores the saved target.
func discoverOnce(_ configuration: DaemonConfiguration, timeLimit: Duration = .seconds(15))
  -> NodeTable
{
  var discovery = configuration.discovery
  // Discovery excludes a node whose address is one of the redirector's own listeners. This command
  // opens no listener, so take those addresses from the configuration.
  discovery.targets.listeners = configuration.endpoints.map(\.address)
  if let path = configuration.stateFile {
    discovery.saved = SavedState.read(path, or: discovery.saved, log: .silent).withoutTarget
  }
  // Probing many nodes needs many file descriptors. If the limit cannot be raised, the result names
  // the nodes that were not probed.
  try? FileDescriptor.raiseLimit()
  return discoverNodes(discovery, log: .silent, timeLimit: timeLimit)
}
