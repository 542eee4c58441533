/// The `event` key of a log line. Operators alert on these names, and tests wait for them. So
/// renaming a released event needs a step in the upgrade instructions, while messages may change
/// freely. The manual describes each event.
package enum Event: String, CaseIterable, Sendable {
  // Process
  case starting
  case listening
  /// Reports the connection limit at startup. The key `from` says what sets the limit.
  case connectionLimit = "connection_limit"
  case configWarning = "config_warning"
  case drainStarted = "drain_started"
  case drainEnded = "drain_ended"
  /// A shutdown, or a step of a quick restart, has begun. If a restart has to drain instead of
  /// being quick, `reason` says why.
  case stopping
  case stopped
  /// A shutdown has closed passthrough connections that were quiet. `connections` counts them.
  case quietRelaysClosed = "quiet_relays_closed"
  case shutdownTimeout = "shutdown_timeout"
  /// The process exits with unfinished requests.
  case requestsDropped = "requests_dropped"
  case forcedExit = "forced_exit"
  /// The process exits without waiting for a stuck thread.
  case threadAbandoned = "thread_abandoned"
  /// A worker or relay thread missed its heartbeats. The remedy is a restart.
  case workerStuck = "worker_stuck"
  case workerRecovered = "worker_recovered"
  case sdNotifyFailed = "sd_notify_failed"
  case loggingEnabled = "logging_enabled"
  case loggingDisabled = "logging_disabled"
  case logLinesDropped = "log_lines_dropped"
  /// Nodes change too often to log each change. Discovery logs up to 200 lines at once, and then
  /// one per second. Each kind of line, such as warnings, has its own limit.
  case logRateLimited = "log_rate_limited"

  // Clients
  case access
  case passthrough
  case passthroughConnectFailed = "passthrough_connect_failed"
  case passthroughLoop = "passthrough_loop"
  case passthroughUnroutable = "passthrough_unroutable"
  case connectionClosed = "connection_closed"
  case tlsFailed = "tls_failed"
  case unsafeRedirectRefused = "unsafe_redirect_refused"
  case redirectLoop = "redirect_loop"
  case proxyHeaderRefused = "proxy_header_refused"
  case proxySourceRefused = "proxy_source_refused"
  /// Out of file descriptors or memory: raise `LimitNOFILE=`, or lower `--max-connections`.
  case acceptFailed = "accept_failed"
  /// New clients wait, because no connection can be evicted. Logged at most once a minute per
  /// thread.
  case connectionLimitReached = "connection_limit_reached"
  /// A connection cannot be set up.
  case connectionFailed = "connection_failed"
  /// A listener cannot be polled.
  case listenerFailed = "listener_failed"
  /// Nearly all of a listener's connections fail. Logged again each minute.
  case listenerFailing = "listener_failing"
  case listenerRecovered = "listener_recovered"
  case overloadStarted = "overload_started"
  /// No handshake has been delayed or shed for ten seconds.
  case overloadEnded = "overload_ended"
  case internalError = "internal_error"

  // Discovery
  case activeNodeChanged = "active_node_changed"
  case activeNodeSuspect = "active_node_suspect"
  case activeNodeInMaintenance = "active_node_in_maintenance"
  case activeNodeDeregistered = "active_node_deregistered"
  case pauseStarted = "pause_started"
  case pauseExpired = "pause_expired"
  case failoverCompleted = "failover_completed"
  /// There is no target, and requests go to the previous target (`node`) instead of getting 503.
  /// That node may be dead, or still active beyond a network partition. `failover_completed` does
  /// not count these requests as `refused`.
  case fallbackStarted = "fallback_started"
  /// There is no target. Logged at startup, and for each new `reason`.
  case noActiveNode = "no_active_node"
  /// Several nodes appear to be active. With Consul, this is normal for a minute after an election.
  case multipleActiveNodes = "multiple_active_nodes"
  case multipleClusters = "multiple_clusters"
  case lastKnownNode = "last_known_node"
  /// The state file at `path` is unusable at startup, as after a change of discovery options.
  case stateFileIgnored = "state_file_ignored"
  case stateFileFailed = "state_file_failed"
  case targetUnresolved = "target_unresolved"
  case clusterChanged = "cluster_changed"
  case nodeStateChanged = "node_state_changed"
  case nodeUnusable = "node_unusable"
  /// A node's certificate expires soon. Logged once, and once more when the expiry becomes
  /// critical. If nodes share the certificate, `node` names the first.
  case nodeCertificateExpiring = "node_certificate_expiring"
  case targetRefused = "target_refused"
  case discoveryFailed = "discovery_failed"
  case discoveryRecovered = "discovery_recovered"
  case discoveryWarning = "discovery_warning"
  case discoveryExpired = "discovery_expired"
  /// The discovery thread is blocked, as when the file system of a token or CA file hangs.
  case discoveryStuck = "discovery_stuck"
  case discoveryResumed = "discovery_resumed"
  /// libcurl lacks memory or file descriptors.
  case discoveryPollFailed = "discovery_poll_failed"
  case consulResponsePartial = "consul_response_partial"
  /// The Consul server has lost its leader.
  case consulResponseStale = "consul_response_stale"
  case consulTokenReloadFailed = "consul_token_reload_failed"
  case dnsFailed = "dns_failed"
  case dnsRecovered = "dns_recovered"
  case dnsChanged = "dns_changed"
  case localAddressesUnknown = "local_addresses_unknown"

  // TLS files
  case certificateReloaded = "certificate_reloaded"
  case certificateUnchanged = "certificate_unchanged"
  case certificateExpiring = "certificate_expiring"
  case certificateExpired = "certificate_expired"
  case crlExpiring = "crl_expiring"
  case crlExpired = "crl_expired"
  case tlsFileWarning = "tls_file_warning"
  case tlsReloadFailed = "tls_reload_failed"
  case sourceRefused = "source_refused"
  /// A restart would find a CA file, a client certificate or key, or Consul's token file unusable.
  /// These files are checked every 30 s, and at SIGHUP.
  case outboundFileUnusable = "outbound_file_unusable"
  case tlsReloadStuck = "tls_reload_stuck"
  case tlsReloadResumed = "tls_reload_resumed"
  /// inotify cannot watch a directory. Logged at debug level.
  case directoryWatchFailed = "directory_watch_failed"
  case ticketKeysRestored = "ticket_keys_restored"
  case ticketKeysStale = "ticket_keys_stale"
  /// OpenSSL cannot generate a key.
  case ticketRotationFailed = "ticket_rotation_failed"
  case ticketStateFailed = "ticket_state_failed"
}
