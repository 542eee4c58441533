import Configuration
import Discovery
import Sys
import Telemetry

/// One round of discovery, as a daemon with this configuration would see it.
func discoverOnce(_ configuration: DaemonConfiguration, timeLimit: Duration = .seconds(15))
  -> NodeTable
{
  var discovery = configuration.discovery
  // Nothing is bound here, but a daemon with these options would not redirect to itself.
  discovery.targets.listeners = configuration.endpoints.map(\.address)
  if let path = configuration.stateFile {
    discovery.saved = SavedState.read(path, or: discovery.saved, log: .silent).withoutTarget
  }
  // Many nodes need many descriptors. If this fails, the table names the nodes that were not probed.
  try? FileDescriptor.raiseLimit()
  return discoverNodes(discovery, log: .silent, timeLimit: timeLimit)
}
