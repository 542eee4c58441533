# Prometheus alerting rules: list this file in `rule_files`.
#
# SET YOUR NUMBER OF VAULT NODES in the first rule, VaultRedirectorNodeMissing. It assumes three.
#
# Each alert has a one-sentence summary and a runbook_url. Effects and remedies are only in the
# runbook. The links point to the copy that the Debian package installs: replace their prefix if you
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
      # The number of nodes is not learned from history: a new redirector has none, and a lasting
      # fault would become the norm. A single usable node is left to VaultRedirectorNoStandby.
      #
      # An excluded node would get no client as the leader, so it is not usable. A state without such a
      # node has no series in excluded_nodes, hence the `or`.
      #
      # A state's series ends with its last node. So the sum is carried over failed scrapes, and not
      # each series, which would count a node twice after a change of its state.
      #
      # A redirector with seeds need not know every node, so it is exempt until it lists a faulty node
      # or seed. If your seed lists every node, you can delete the exemption, here and in the next rule.
      - alert: VaultRedirectorNodeMissing
        expr: |-
          last_over_time(sum without (state) (
            (vault_redirector_vault_nodes - vault_redirector_excluded_nodes
              or vault_redirector_vault_nodes)
            and vault_redirector_vault_nodes{
              state=~"active|standby|performance-standby|rate-limited|unknown"})[5m:1m])
          > 1
          < 3 # SET THIS to your number of Vault nodes.
          and last_over_time(vault_redirector_active_node_known[5m]) == 1
          unless ignoring (source, result) ( # The exemption for seeds.
            last_over_time(vault_redirector_discovery_requests_total{source="seed"}[5m])
            unless ignoring (source, result, state) last_over_time(vault_redirector_vault_nodes{
              state!~"active|standby|performance-standby|rate-limited|unknown"}[5m]))
        for: 30m # Outlasts a standby's reboot and unseal.
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ $labels.instance }} sees only {{ $value }} usable Vault nodes
          runbook_url: file:///usr/share/doc/vault-redirector/docs/runbook.md#vaultredirectornodemissing

      # Remove this rule if your redirectors never see a standby; the runbook lists such sites.
      - alert: VaultRedirectorNoStandby
        expr: |-
          last_over_time(vault_redirector_active_node_known[5m]) == 1
          unless ignoring (state) (
            vault_redirector_vault_nodes{state=~"standby|performance-standby|rate-limited|unknown"} > 0
            unless vault_redirector_vault_nodes == vault_redirector_excluded_nodes)
          unless ignoring (source, result) ( # The exemption for seeds.
            last_over_time(vault_redirector_discovery_requests_total{source="seed"}[5m])
            unless ignoring (source, result, state) last_over_time(vault_redirector_vault_nodes{
              state!~"active|standby|performance-standby|rate-limited|unknown"}[5m]))
        for: 30m # Outlasts a standby's reboot and unseal.
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ $labels.instance }} sees no Vault standby that could take over
          runbook_url: file:///usr/share/doc/vault-redirector/docs/runbook.md#vaultredirectornostandby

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
          runbook_url: file:///usr/share/doc/vault-redirector/docs/runbook.md#vaultredirectornoactivenode

      - alert: VaultRedirectorDiscoveryStale
        expr: last_over_time(vault_redirector_discovery_stale[5m]) == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ $labels.instance }} gets no valid response from Consul or any Vault node
          runbook_url: file:///usr/share/doc/vault-redirector/docs/runbook.md#vaultredirectordiscoverystale

      - alert: VaultRedirectorDiscoveryStale
        expr: >-
          last_over_time(vault_redirector_discovery_stale[5m]) == 1
          and last_over_time(vault_redirector_discovery_confirmation_age_seconds[5m]) > 30
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: >-
            {{ $labels.instance }} cannot confirm which Vault node is active
          runbook_url: file:///usr/share/doc/vault-redirector/docs/runbook.md#vaultredirectordiscoverystale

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
          runbook_url: file:///usr/share/doc/vault-redirector/docs/runbook.md#vaultredirectoractivenodeunconfirmed

      # Standbys get new certificates first, so this comes before the active node is affected.
      # The series ends with the fault, so last_over_time would prolong it.
      - alert: VaultRedirectorNodeUntrusted
        expr: vault_redirector_vault_nodes{state="untrusted"} > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ $labels.instance }} rejects the certificate of {{ $value }} of the Vault nodes
          runbook_url: file:///usr/share/doc/vault-redirector/docs/runbook.md#vaultredirectornodeuntrusted

      # Other tools renew the nodes' certificates, Vault Agent as late as at 95 % of the lifetime.
      # The status page and the log have the same two steps.
      - alert: VaultRedirectorNodeCertificateExpires
        expr: >-
          last_over_time(vault_redirector_node_certificate_not_after_timestamp_seconds[5m]) - time()
          <= clamp_max(last_over_time(vault_redirector_node_certificate_lifetime_seconds[5m]) * 0.04,
          60 * 86400)
        for: 5m
        labels: {severity: warning}
        annotations: &node
          summary: >-
            A certificate by which {{ $labels.instance }} verifies {{ $labels.node }}
            {{ if gt $value 0.0 }}expires in {{ $value | humanizeDuration }}{{ else }}has
            expired{{ end }}: {{ $labels.cn }}
          runbook_url: file:///usr/share/doc/vault-redirector/docs/runbook.md#vaultredirectornodecertificateexpires

      - alert: VaultRedirectorNodeCertificateExpires
        expr: >-
          last_over_time(vault_redirector_node_certificate_not_after_timestamp_seconds[5m]) - time()
          <= clamp_max(last_over_time(vault_redirector_node_certificate_lifetime_seconds[5m]) * 0.01,
          7 * 86400)
        for: 5m
        labels: {severity: critical}
        annotations: *node

      # Names are resolved every ten seconds. The threshold catches a missing record,
      # but not an occasional resolver failure.
      - alert: VaultRedirectorNameNotFound
        expr: rate(vault_redirector_discovery_lookups_total{result="error"}[5m]) > 0.02
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ $labels.instance }} cannot resolve the name of a Vault node or of Consul
          runbook_url: file:///usr/share/doc/vault-redirector/docs/runbook.md#vaultredirectornamenotfound

      - alert: VaultRedirectorLastKnownNode
        expr: last_over_time(vault_redirector_discovery_last_known_node[5m]) == 1
        for: 10m # Outlasts a reboot of the other known nodes.
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ $labels.instance }} knows no Vault node but the leader
          runbook_url: file:///usr/share/doc/vault-redirector/docs/runbook.md#vaultredirectorlastknownnode

      - alert: VaultRedirectorActiveNodeDeregistered
        expr: last_over_time(vault_redirector_active_node_deregistered[5m]) == 1
        for: 5m # Outlasts a restart of the node's Consul agent.
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ $labels.instance }} redirects to a Vault node that Consul no longer lists
          runbook_url: file:///usr/share/doc/vault-redirector/docs/runbook.md#vaultredirectoractivenodederegistered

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
          runbook_url: file:///usr/share/doc/vault-redirector/docs/runbook.md#vaultredirectorlistenerfailing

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
          runbook_url: file:///usr/share/doc/vault-redirector/docs/runbook.md#vaultredirectorredirectsloop

      - alert: VaultRedirectorDrains
        expr: last_over_time(vault_redirector_draining[5m]) == 1
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ $labels.instance }} has been draining for an hour
          runbook_url: file:///usr/share/doc/vault-redirector/docs/runbook.md#vaultredirectordrains

      - alert: VaultRedirectorSeveralActiveNodes
        expr: last_over_time(vault_redirector_active_candidates[5m]) > 1
        for: 3m # Vault's tags in Consul can lag by a minute after an election.
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ $labels.instance }} sees {{ $value }} active Vault nodes
          runbook_url: file:///usr/share/doc/vault-redirector/docs/runbook.md#vaultredirectorseveralactivenodes

      - alert: VaultRedirectorMultipleClusters
        expr: last_over_time(vault_redirector_clusters[5m]) > 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ $labels.instance }} sees nodes of {{ $value }} Vault clusters
          runbook_url: file:///usr/share/doc/vault-redirector/docs/runbook.md#vaultredirectormultipleclusters

      - alert: VaultRedirectorActiveNodeUnstable
        expr: increase(vault_redirector_active_node_changes_total[1h]) > 10
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: >-
            The active Vault node has changed {{ $value | humanize }} times in an hour
          runbook_url: file:///usr/share/doc/vault-redirector/docs/runbook.md#vaultredirectoractivenodeunstable

      - alert: VaultRedirectorDown
        expr: up == 0 and last_over_time(vault_redirector_start_time_seconds[7d])
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: >-
            Prometheus cannot scrape {{ $labels.instance }}
          runbook_url: file:///usr/share/doc/vault-redirector/docs/runbook.md#vaultredirectordown

      - alert: VaultRedirectorDown
        expr: sum by (job) (up and last_over_time(vault_redirector_start_time_seconds[7d])) == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: >-
            Prometheus cannot scrape any redirector of {{ $labels.job }}
          runbook_url: file:///usr/share/doc/vault-redirector/docs/runbook.md#vaultredirectordown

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
          runbook_url: file:///usr/share/doc/vault-redirector/docs/runbook.md#vaultredirectorabsent

      - alert: VaultRedirectorRestartsOften
        expr: changes(vault_redirector_start_time_seconds[1h]) > 2
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ $labels.instance }} has restarted {{ $value }} times in an hour
          runbook_url: file:///usr/share/doc/vault-redirector/docs/runbook.md#vaultredirectorrestartsoften

      - alert: VaultRedirectorInternalErrors
        expr: increase(vault_redirector_internal_errors_total[1h]) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ $labels.instance }} has had internal errors
          runbook_url: file:///usr/share/doc/vault-redirector/docs/runbook.md#vaultredirectorinternalerrors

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
          runbook_url: file:///usr/share/doc/vault-redirector/docs/runbook.md#vaultredirectorcertificateexpires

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
          runbook_url: file:///usr/share/doc/vault-redirector/docs/runbook.md#vaultredirectorrevocationlistexpires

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
          runbook_url: file:///usr/share/doc/vault-redirector/docs/runbook.md#vaultredirectorticketkeysold

      - alert: VaultRedirectorReloadFails
        expr: last_over_time(vault_redirector_tls_reload_consecutive_failures[5m]) > 0
        for: 5m # Some tools write the key well after the certificate.
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ $labels.instance }} cannot read or reload a file, or refuses a changed source
          runbook_url: file:///usr/share/doc/vault-redirector/docs/runbook.md#vaultredirectorreloadfails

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
          runbook_url: file:///usr/share/doc/vault-redirector/docs/runbook.md#vaultredirectorhandshakesfail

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
          runbook_url: file:///usr/share/doc/vault-redirector/docs/runbook.md#vaultredirectorhandshakesshed

      - alert: VaultRedirectorConnectionsFull
        expr: increase(vault_redirector_accept_pauses_total[5m]) > 0
        for: 6m # Outlasts the range plus an election, in which held clients take up slots.
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ $labels.instance }} cannot accept new connections
          runbook_url: file:///usr/share/doc/vault-redirector/docs/runbook.md#vaultredirectorconnectionsfull

      - alert: VaultRedirectorLogDropsLines
        expr: increase(vault_redirector_log_messages_dropped_total[10m]) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ $labels.instance }} has dropped {{ $value | humanize }} log lines
          runbook_url: file:///usr/share/doc/vault-redirector/docs/runbook.md#vaultredirectorlogdropslines
