/// The `event` key of a log line. Operators alert on it and tests wait for it, so a released name
/// never changes, while messages may. The manual describes each one.
package enum Event: String, CaseIterable, Sendable {
  // Process
  case starting
  case listening
  case connectionLimit = "connection_limit"
  case configWarning = "config_warning"
  case drainStarted = "drain_started"
  case drainEnded = "drain_ended"
  case stopping
  case stopped
  case shutdownTimeout = "shutdown_timeout"
  case requestsDropped = "requests_dropped"
  case forcedExit = "forced_exit"
  case threadAbandoned = "thread_abandoned"
  case workerStuck = "worker_stuck"
  case workerRecovered = "worker_recovered"
  case sdNotifyFailed = "sd_notify_failed"
  case loggingEnabled = "logging_enabled"
  case loggingDisabled = "logging_disabled"
  case logLinesDropped = "log_lines_dropped"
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
  case acceptFailed = "accept_failed"
  case connectionLimitReached = "connection_limit_reached"
  case connectionFailed = "connection_failed"
  case listenerFailed = "listener_failed"
  case overloadStarted = "overload_started"
  case overloadEnded = "overload_ended"
  case internalError = "internal_error"

  // Discovery
  case activeNodeChanged = "active_node_changed"
  case activeNodeSuspect = "active_node_suspect"
  case noActiveNode = "no_active_node"
  case multipleActiveNodes = "multiple_active_nodes"
  case multipleClusters = "multiple_clusters"
  case lastKnownNode = "last_known_node"
  case stateFileIgnored = "state_file_ignored"
  case stateFileFailed = "state_file_failed"
  case clusterChanged = "cluster_changed"
  case nodeStateChanged = "node_state_changed"
  case nodeUnusable = "node_unusable"
  case targetRefused = "target_refused"
  case discoveryFailed = "discovery_failed"
  case discoveryRecovered = "discovery_recovered"
  case discoveryWarning = "discovery_warning"
  case discoveryExpired = "discovery_expired"
  case discoveryStuck = "discovery_stuck"
  case discoveryResumed = "discovery_resumed"
  case discoveryPollFailed = "discovery_poll_failed"
  case consulResponsePartial = "consul_response_partial"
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
  case tlsReloadStuck = "tls_reload_stuck"
  case tlsReloadResumed = "tls_reload_resumed"
  case directoryWatchFailed = "directory_watch_failed"
  case ticketKeysRestored = "ticket_keys_restored"
  case ticketKeysStale = "ticket_keys_stale"
  case ticketRotationFailed = "ticket_rotation_failed"
  case ticketStateFailed = "ticket_state_failed"
}
