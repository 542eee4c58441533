# Prometheus alerting rules: list this file in `rule_files`.
#
# Each runbook_url points to the runbook that the Debian package installs. Replace the prefix if you
# publish the manual elsewhere.
#
# `severity: critical` should page; `warning` can wait until the morning. Where an alert has both,
# let Alertmanager inhibit the warning. The thresholds suit the default options.
#
# last_over_time carries a value over failed scrapes: otherwise each would resolve the alert or
# restart its `for`.
groups:
  - name: vault-redirector
    rules:
      # The value is 1 if discovery gets no response, and 0 if it finds no active node. With
      # separate alerts, a cluster that alternates between the two would fire neither.
      - alert: VaultRedirectorNoActiveNode
        expr: >-
          (last_over_time(vault_redirector_active_node_known[5m]) == 0)
          + last_over_time(vault_redirector_discovery_stale[5m])
        # An election takes up to 45 s with Consul storage, and the last scrape during it counts
        # until the next successful one, which can be a minute later.
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: >-
            {{ $labels.instance }} has no active Vault node{{ if $value }}, because it gets no valid
            response from Consul or any Vault node{{ end }}
          description: >-
            {{ if $value }}Vault itself may be healthy.{{ else }}No eligible node has been active
            for longer than an election takes.{{ end }} Requests are held, then get 503.
          runbook_url: file:///usr/share/doc/vault-redirector/docs/runbook.md#vaultredirectornoactivenode
          runbook: >-
            {{ if $value }}Read last_error in /vault-redirector-health, then fix the Consul agent,
            its token or the network.{{ else }}/vault-redirector-health gives each node's rejection
            reason. Unseal or restart nodes that are down. For a certificate error or
            --allow-target, fix the options; for a slow node, raise --probe-timeout. If other
            redirectors have an active node, compare this host's Consul agent, network and options
            with theirs.{{ end }}

      - alert: VaultRedirectorDiscoveryStale
        expr: last_over_time(vault_redirector_discovery_stale[5m]) == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ $labels.instance }} gets no valid response from Consul or any Vault node
          description: >-
            New nodes are not discovered. With --verify-target, known nodes are still probed and
            redirects follow the active one.
          runbook_url: file:///usr/share/doc/vault-redirector/docs/runbook.md#vaultredirectordiscoverystale
          runbook: >-
            Read last_error in /vault-redirector-health, then fix the Consul agent, its token or the
            network.

      - alert: VaultRedirectorDiscoveryStale
        expr: >-
          last_over_time(vault_redirector_discovery_stale[5m]) == 1
          and last_over_time(vault_redirector_discovery_confirmation_age_seconds[5m]) > 30
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: >-
            {{ $labels.instance }} cannot confirm which Vault node is active
          description: >-
            Health checks fail, and a failover would go unnoticed. Clients are redirected to the
            last active node for --stale-limit (5 minutes), then get 503.
          runbook_url: file:///usr/share/doc/vault-redirector/docs/runbook.md#vaultredirectordiscoverystale
          runbook: >-
            Read last_error in /vault-redirector-health, then fix the Consul agent, its token or the
            network.

      - alert: VaultRedirectorActiveNodeUnconfirmed
        expr: >-
          last_over_time(vault_redirector_active_node_known[5m]) == 1
          and last_over_time(vault_redirector_active_candidates[5m]) == 0
          and last_over_time(vault_redirector_discovery_stale[5m]) == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: >-
            {{ $labels.instance }} redirects to a node that does not confirm it is active
          description: >-
            The last active node gives no valid response, and no other node is active. It stays the
            target, because clients may still reach it.
          runbook_url: file:///usr/share/doc/vault-redirector/docs/runbook.md#vaultredirectoractivenodeunconfirmed
          runbook: >-
            /vault-redirector-health gives each node's state. Check the active node's log and the
            network path from this redirector.

      # Names are resolved every ten seconds. The threshold catches a missing record,
      # but not an occasional resolver failure.
      - alert: VaultRedirectorNameNotFound
        expr: rate(vault_redirector_discovery_lookups_total{result="error"}[5m]) > 0.02
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ $labels.instance }} cannot resolve the name of a Vault node or of Consul
          description: >-
            The last known addresses stay in use. Clients may still be redirected to the name, and
            fail if they cannot resolve it either.
          runbook_url: file:///usr/share/doc/vault-redirector/docs/runbook.md#vaultredirectornamenotfound
          runbook: >-
            The dns_failed log event has the name. Fix its DNS record or this host's resolvers. If
            the node is gone, remove its --vault-addr.

      - alert: VaultRedirectorLastKnownNode
        expr: last_over_time(vault_redirector_discovery_last_known_node[5m]) == 1
        for: 10m # Outlasts a reboot of the other known nodes.
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ $labels.instance }} knows no Vault node but the leader
          description: >-
            No other seed or past leader responds. If the leader is removed without a step-down,
            its successor is not found, and clients get 503.
          runbook_url: file:///usr/share/doc/vault-redirector/docs/runbook.md#vaultredirectorlastknownnode
          runbook: >-
            Set --vault-seed to a DNS name for all nodes, or a load balancer in front of them. Until
            then, step the leader down before you remove it.

      # On a port without clients, a scanner alone can set the gauge. It lasts for a minute after the
      # last connection, so `for` ignores a short scan. As on the status page, `admin` is no outage.
      # Below one failure in five seconds, the cause may be a single stray client of a quiet port.
      - alert: VaultRedirectorListenerFailing
        expr: >-
          last_over_time(vault_redirector_listener_failing[5m]) == 1
          unless ignoring (cause) rate(vault_redirector_listener_failures_total[5m]) < 0.2
        for: 3m
        labels:
          severity: '{{ if eq $labels.listener "admin" }}warning{{ else }}critical{{ end }}'
        annotations: &listener
          summary: >-
            Nearly all connections to the {{ $labels.listener }} port of {{ $labels.instance }}
            fail: {{ $labels.cause }}
          description: >-
            They end for the same reason before they are served. This does not fail the health
            check, so load balancers may keep sending clients.
          runbook_url: file:///usr/share/doc/vault-redirector/docs/runbook.md#vaultredirectorlistenerfailing
          runbook: >-
            {{ $cause := $labels.cause }}
            {{- if eq $cause "unexpected_proxy_header" }}Turn the PROXY header off at the load
            balancer, or for a client port set --proxy-protocol and --proxy-protocol-from.
            {{- else if eq $cause "missing_proxy_header" }}Turn the PROXY header on at the load
            balancer, in the version of --proxy-protocol, or remove that option.
            {{- else if eq $cause "untrusted_proxy_source" }}Add the load balancer's subnets to
            --proxy-protocol-from.
            {{- else if eq $cause "plain_http" }}Use https:// in clients and health checks.
            {{- else if eq $cause "unexpected_tls" }}Use http://, or set --cert-path for a client
            port.
            {{- else if eq $cause "certificate_rejected" }}Check the certificate's chain, names and
            dates, and that clients trust its CA.
            {{- else if eq $cause "client_certificate" }}Check the clients' certificates,
            --client-ca and --client-crl.
            {{- else if eq $cause "handshake_failed" }}Check TLS versions and ciphers; -vv logs each
            failure.
            {{- else if eq $cause "bad_request" }}Check that clients and the load balancer send
            HTTP/1.1.
            {{- else if eq $cause "address_limit" }}Raise the per-IP limits, or use --proxy-protocol
            behind a load balancer.
            {{- else if eq $cause "full" }}Raise --max-connections, or add redirectors.
            {{- else if eq $cause "node_closed" }}Make --passthrough-proxy-protocol agree with
            proxy_protocol_behavior in Vault's listener.
            {{- else if eq $cause "node_unreachable" }}Check the active node's address, the route
            and the firewall.
            {{- end }}

      - alert: VaultRedirectorListenerFailing
        expr: >-
          last_over_time(vault_redirector_listener_failing[5m]) == 1
          and ignoring (cause) rate(vault_redirector_listener_failures_total[5m]) < 0.2
        for: 3m
        labels: {severity: warning}
        annotations: *listener

      # In a real loop every 307 is followed by a 508. Anyone can provoke a 508 by sending the
      # node's name as Host, so this must not page.
      - alert: VaultRedirectorRedirectsLoop
        expr: >-
          (sum without (code, method) (rate(vault_redirector_http_requests_total{code="508"}[5m]))
          > 0.1) > (sum without (code, method) (rate(vault_redirector_http_requests_total{
          code="307"}[5m])) > 0.1) / 3
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: >-
            Redirect loop at {{ $labels.instance }}
          description: >-
            Requests arrive with the active node's name as Host and get 508. If that name resolves
            to this redirector or its load balancer, clients cannot reach Vault.
          runbook_url: file:///usr/share/doc/vault-redirector/docs/runbook.md#vaultredirectorredirectsloop
          runbook: >-
            Resolve the target of vault_redirector_active_node_info from a client's host. Fix its
            DNS record, or redirect to another name (--target, --target-template).

      - alert: VaultRedirectorDrains
        expr: last_over_time(vault_redirector_draining[5m]) == 1
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ $labels.instance }} has been draining for an hour
          description: >-
            Its health checks fail, so load balancers send clients to other redirectors.
          runbook_url: file:///usr/share/doc/vault-redirector/docs/runbook.md#vaultredirectordrains
          runbook: >-
            If maintenance is over, end the drain on that host: systemctl kill -s RTMIN+2
            vault-redirector

      - alert: VaultRedirectorSeveralActiveNodes
        expr: last_over_time(vault_redirector_active_candidates[5m]) > 1
        for: 3m # Vault's tags in Consul can lag by a minute after an election.
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ $labels.instance }} sees {{ $value }} active Vault nodes
          description: >-
            Clients may be redirected to the wrong one: a node of another cluster with the same
            service name, or a stale registration in Consul.
          runbook_url: file:///usr/share/doc/vault-redirector/docs/runbook.md#vaultredirectorseveralactivenodes
          runbook: >-
            Run vault-redirector --print-target with the service's options. Remove the wrong
            --vault-addr or the stale registration. With Consul, --require-tag separates clusters
            and --verify-target skips dead nodes.

      - alert: VaultRedirectorMultipleClusters
        expr: last_over_time(vault_redirector_clusters[5m]) > 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ $labels.instance }} sees nodes of {{ $value }} Vault clusters
          description: >-
            Clients stay with the current cluster. Without --cluster-id, they may be redirected to
            another one if it goes down.
          runbook_url: file:///usr/share/doc/vault-redirector/docs/runbook.md#vaultredirectormultipleclusters
          runbook: >-
            The status page shows which nodes belong to another cluster. Remove them from
            --vault-addr, --vault-seed or Consul, or pin the right cluster with --cluster-id.

      - alert: VaultRedirectorActiveNodeUnstable
        expr: increase(vault_redirector_active_node_changes_total[1h]) > 10
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: >-
            The active Vault node has changed {{ $value | humanize }} times in an hour
          description: >-
            {{ $labels.instance }} sees repeated elections. An election counts twice if no node was
            active in between.
          runbook_url: file:///usr/share/doc/vault-redirector/docs/runbook.md#vaultredirectoractivenodeunstable
          runbook: >-
            Check Vault's log for the cause of the lost leadership: slow storage, restarts or clock
            jumps.

      - alert: VaultRedirectorDown
        expr: up == 0 and last_over_time(vault_redirector_start_time_seconds[7d])
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: >-
            Prometheus cannot scrape {{ $labels.instance }}
          description: >-
            The process or its host is down, or --admin is unreachable.
          runbook_url: file:///usr/share/doc/vault-redirector/docs/runbook.md#vaultredirectordown
          runbook: >-
            Run systemctl status vault-redirector on that host, and read the end of the log.

      - alert: VaultRedirectorDown
        expr: sum by (job) (up and last_over_time(vault_redirector_start_time_seconds[7d])) == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: >-
            Prometheus cannot scrape any redirector of {{ $labels.job }}
          description: >-
            Either all redirectors are down, or Prometheus cannot reach them.
          runbook_url: file:///usr/share/doc/vault-redirector/docs/runbook.md#vaultredirectordown
          runbook: >-
            Try a client. If it fails, start the redirectors and read their logs. Meanwhile, clients
            can use the active Vault node's own address.

      # When service discovery drops a target, its `up` disappears and VaultRedirectorDown cannot
      # fire. The first part finds a job that has lost all its redirectors, even if it has other
      # targets. The second covers a Prometheus that has scraped none for a week, or ever.
      - alert: VaultRedirectorAbsent
        expr: >-
          (count by (job) (last_over_time(vault_redirector_start_time_seconds[7d]))
          unless count by (job) (up and last_over_time(vault_redirector_start_time_seconds[7d])))
          or absent_over_time(vault_redirector_start_time_seconds[7d])
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: >-
            Prometheus finds no redirector{{ with $labels.job }} in {{ . }}{{ end }}
          description: >-
            Either no replica is running, or service discovery no longer lists them. No other alert
            can report their problems.
          runbook_url: file:///usr/share/doc/vault-redirector/docs/runbook.md#vaultredirectorabsent
          runbook: >-
            Try a client. If it fails, ask the scheduler why no replica runs; meanwhile, clients can
            use the active Vault node's own address. If it works, fix the scrape configuration.

      - alert: VaultRedirectorRestartsOften
        expr: changes(vault_redirector_start_time_seconds[1h]) > 2
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ $labels.instance }} has restarted {{ $value }} times in an hour
          description: >-
            Each restart closes all connections. Without --ticket-key-state, every client then needs
            a full TLS handshake.
          runbook_url: file:///usr/share/doc/vault-redirector/docs/runbook.md#vaultredirectorrestartsoften
          runbook: >-
            Read the log before each start for the cause: out of memory (MemoryMax=), a stuck worker
            or an invalid option.

      - alert: VaultRedirectorInternalErrors
        expr: increase(vault_redirector_internal_errors_total[1h]) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ $labels.instance }} has had internal errors
          description: >-
            Each error is a bug that closed one connection. No restart is needed.
          runbook_url: file:///usr/share/doc/vault-redirector/docs/runbook.md#vaultredirectorinternalerrors
          runbook: >-
            Report the internal_error log event with the version and the options.

      # Automatic renewal replaces a certificate when a third of its lifetime is left, within a day.
      # Vault Agent waits until a tenth is left, unless lease_renewal_threshold is lower: set that
      # to 0.6, or change these fractions. A CA lives for years, so the thresholds are capped at
      # 180 and 60 days.
      - alert: VaultRedirectorCertificateExpires
        expr: >-
          last_over_time(vault_redirector_tls_certificate_not_after_timestamp_seconds[5m]) - time()
          < clamp_max(last_over_time(vault_redirector_tls_certificate_lifetime_seconds[5m]) / 3,
          180 * 86400)
        for: 1d
        labels: {severity: warning}
        annotations: &certificate
          summary: >-
            A certificate of {{ $labels.instance }} {{ if gt $value 0.0 }}expires in
            {{ $value | humanizeDuration }}{{ else }}has expired{{ end }}: {{ $labels.cn }}
          description: >-
            Role {{ $labels.role }}, serial {{ $labels.serial }}. Clients reject an expired leaf or
            chain, and the redirector rejects the clients of an expired client_ca.
          runbook_url: file:///usr/share/doc/vault-redirector/docs/runbook.md#vaultredirectorcertificateexpires
          runbook: >-
            Find out why renewal failed, and replace the file. It is reloaded within ten seconds, or
            on SIGHUP; the log reports a failed reload.

      - alert: VaultRedirectorCertificateExpires
        expr: >-
          last_over_time(vault_redirector_tls_certificate_not_after_timestamp_seconds[5m]) - time()
          < clamp_max(last_over_time(vault_redirector_tls_certificate_lifetime_seconds[5m]) / 6,
          60 * 86400)
          unless last_over_time(
          vault_redirector_tls_certificate_not_after_timestamp_seconds{role="leaf"}[5m]) - time()
          >= 7 * 86400
        for: 5m
        labels: {severity: critical}
        annotations: *certificate

      # CRLs are renewed later than certificates, hence the smaller fractions. Vault rebuilds one
      # when a sixth is left: 12 of 72 hours.
      - alert: VaultRedirectorRevocationListExpires
        expr: >-
          last_over_time(vault_redirector_tls_crl_next_update_timestamp_seconds[5m]) - time()
          < last_over_time(vault_redirector_tls_crl_lifetime_seconds[5m]) / 8
        for: 5m
        labels: {severity: warning}
        annotations: &list
          summary: >-
            A CRL of {{ $labels.instance }} {{ if gt $value 0.0 }}expires in
            {{ $value | humanizeDuration }}{{ else }}has expired{{ end }}: {{ $labels.issuer }}
          description: >-
            Without a valid CRL, all clients with certificates from this issuer are rejected.
          runbook_url: file:///usr/share/doc/vault-redirector/docs/runbook.md#vaultredirectorrevocationlistexpires
          runbook: >-
            Replace the --client-crl file with the CA's current CRL. If the CA has no newer one,
            have it issue one.

      - alert: VaultRedirectorRevocationListExpires
        expr: >-
          last_over_time(vault_redirector_tls_crl_next_update_timestamp_seconds[5m]) - time()
          < last_over_time(vault_redirector_tls_crl_lifetime_seconds[5m]) / 16
        for: 5m
        labels: {severity: critical}
        annotations: *list

      - alert: VaultRedirectorTicketKeysOld
        expr: >-
          time() - last_over_time(vault_redirector_tls_ticket_keys_modified_timestamp_seconds[5m])
          > 2 * 86400
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: >-
            The session ticket keys of {{ $labels.instance }} are {{ $value | humanizeDuration }}
            old
          description: >-
            A stolen key decrypts the recorded TLS 1.2 connections that used its tickets, so keys
            must be short-lived.
          runbook_url: file:///usr/share/doc/vault-redirector/docs/runbook.md#vaultredirectorticketkeysold
          runbook: >-
            Fix the job that rotates --ticket-key-file, and replace the file on all redirectors that
            share it.

      - alert: VaultRedirectorReloadFails
        expr: last_over_time(vault_redirector_tls_reload_consecutive_failures[5m]) > 0
        for: 5m # Some tools write the key well after the certificate.
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ $labels.instance }} cannot reload a TLS file
          description: >-
            The previous content stays in use: a certificate that will expire, or an outdated CRL. A
            restart would fail, or serve a certificate that clients reject.
          runbook_url: file:///usr/share/doc/vault-redirector/docs/runbook.md#vaultredirectorreloadfails
          runbook: >-
            Run vault-redirector --check-config with the service's options: it names the file and
            the error.

      # Scanners cause the other reasons: no TLS, old versions and ciphers, broken messages.
      - record: vault_redirector:tls_handshake_failures:ratio5m
        expr: >-
          sum without (reason) (rate(vault_redirector_tls_handshake_failures_total{
          reason=~"unknown_ca|certificate_.+|client_certificate_.+|internal_error"}[5m]))
          / (sum without (reason) (rate(vault_redirector_tls_handshake_failures_total{
          reason=~"unknown_ca|certificate_.+|client_certificate_.+|internal_error"}[5m]))
          + sum without (version, resumed) (rate(vault_redirector_tls_handshakes_total[5m])))

      - alert: VaultRedirectorHandshakesFail
        expr: vault_redirector:tls_handshake_failures:ratio5m > 0.05
        for: 10m
        labels: {severity: warning}
        annotations: &handshakes
          summary: >-
            {{ $value | humanizePercentage }} of TLS handshakes with {{ $labels.instance }} fail
          description: >-
            Clients reject the server certificate, or the server rejects theirs. Scanners and
            outdated protocols are not counted.
          runbook_url: file:///usr/share/doc/vault-redirector/docs/runbook.md#vaultredirectorhandshakesfail
          runbook: >-
            See which reason of vault_redirector_tls_handshake_failures_total grows. For unknown_ca
            and certificate_*, serve a chain that clients trust. For client_certificate_*, check
            --client-ca and --client-crl, or the client if it is only one.

      # Excludes client_certificate_missing, because scanners have no certificate and must not
      # page. The minimum rate ignores a few stray failures on a quiet server.
      - alert: VaultRedirectorHandshakesFail
        expr: >-
          sum without (reason) (rate(vault_redirector_tls_handshake_failures_total{
          reason=~"unknown_ca|certificate_.+|client_certificate_.+|internal_error",
          reason!="client_certificate_missing"}[5m]))
          / (sum without (reason) (rate(vault_redirector_tls_handshake_failures_total{
          reason=~"unknown_ca|certificate_.+|client_certificate_.+|internal_error",
          reason!="client_certificate_missing"}[5m]))
          + sum without (version, resumed) (rate(vault_redirector_tls_handshakes_total[5m]))) > 0.5
          and sum without (reason) (rate(vault_redirector_tls_handshake_failures_total{
          reason=~"unknown_ca|certificate_.+|client_certificate_.+|internal_error",
          reason!="client_certificate_missing"}[5m])) > 0.05
        for: 5m
        labels: {severity: critical}
        annotations: *handshakes

      - alert: VaultRedirectorHandshakesShed
        expr: >-
          sum without (reason) (rate(vault_redirector_tls_handshakes_shed_total[5m]))
          / (sum without (reason) (rate(vault_redirector_tls_handshakes_shed_total[5m]))
          + sum without (version, resumed) (rate(vault_redirector_tls_handshakes_total[5m]))) > 0.05
        for: 10m # Outlasts the reconnect burst after an election or a deploy.
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ $labels.instance }} sheds {{ $value | humanizePercentage }} of its TLS handshakes
          description: >-
            The connection rate has exceeded CPU capacity for ten minutes. Connections that the
            kernel drops are counted separately, in vault_redirector_listen_drops_total.
          runbook_url: file:///usr/share/doc/vault-redirector/docs/runbook.md#vaultredirectorhandshakesshed
          runbook: >-
            Find the client that keeps reconnecting and limit it (--max-handshakes-per-ip). If there
            is none, use a P-256 certificate, and add cores or redirectors.

      - alert: VaultRedirectorConnectionsFull
        expr: increase(vault_redirector_accept_pauses_total[5m]) > 0
        for: 6m # Outlasts the range plus an election, in which held clients take up slots.
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ $labels.instance }} cannot accept new connections
          description: >-
            The connection limit is reached, or file descriptors or memory are exhausted, and no
            connection can be evicted. New clients wait in the backlog.
          runbook_url: file:///usr/share/doc/vault-redirector/docs/runbook.md#vaultredirectorconnectionsfull
          runbook: >-
            If a few addresses hold most connections (ss -tn), set --max-connections-per-ip.
            Otherwise raise the limit; with -v, the connection_limit log event says what it derives
            from.

      - alert: VaultRedirectorLogDropsLines
        expr: increase(vault_redirector_log_messages_dropped_total[10m]) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ $labels.instance }} has dropped {{ $value | humanize }} log lines
          description: >-
            The reader of its standard error is slow or has stopped. Clients are still served.
          runbook_url: file:///usr/share/doc/vault-redirector/docs/runbook.md#vaultredirectorlogdropslines
          runbook: >-
            Check that journald, or whatever reads the log, is running and has disk space. If it
            cannot keep up with the access log, set --access-log off.
