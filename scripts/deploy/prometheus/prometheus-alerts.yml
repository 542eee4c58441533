# Prometheus alerting rules: list this file in `rule_files`.
#
# SET YOUR NUMBER OF VAULT NODES in the first rule, VaultRedirectorNodeMissing. It assumes three.
#
# Each alert has a one-sentence summary and a runbook_url. The runbook has the effects and the
# likely causes, and the comments here have the rarer ones. The links point to the copy that the
# Debian package installs: replace their prefix if you publish the manual elsewhere.
#
# `severity: critical` should page; `warning` can wait until the morning. Where an alert has both,
# let Alertmanager inhibit the warning. The thresholds suit the default options.
#
# last_over_time carries a value over failed scrapes: otherwise each would resolve the alert or
# restart its `for`. But it also carries a series that has ended, such as that of a replaced
# certificate. So the rules for such series look for vault_redirector_start_time_seconds, which every
# successful scrape has. VaultRedirectorNodeCertificateExpires does not, because a node's series also
# ends while the node misses a probe. It can therefore fire briefly for a certificate that is gone.
#
# A target label must not have the name of one of the redirector's labels, because Prometheus would
# rename the redirector's. With honor_labels and a target label `state`, VaultRedirectorNodeMissing
# cannot fire.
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
      #
      # The exemption is the marked line and the three lines after it.
      #
      # This rule and the next have these limits:
      # - They see a blocked path only with probes.
      # - They can fire falsely if a tag of your own in --require-tag follows the leader, or,
      #   without probes, if only some nodes register themselves and a script tags the others.
      # - If checks decide without probes, they notice a standby without a check only if -C names
      #   it.
      # - A node that is registered twice may count twice, and hide a missing node.
      # - With seeds, they miss an api_addr outside --allow-target, nodes that have left the seed's
      #   DNS name, and excluded nodes in a healthy state.
      # - With a load balancer as the seed, they see only present and past leaders, and count the
      #   seed once for each of its addresses. A dead seed raises them although the cluster is
      #   healthy: repair it, or remove it from --vault-seed or from its DNS name.
      #
      # After a host is rebuilt, its Consul agent may log "Node name ... is reserved". Stop the old
      # host's agent, and restart the new one. Choose another node_name only if clients are not sent
      # to that name, which is the default target.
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

      # Remove this rule if your redirectors never see a usable standby. That is so with one Vault
      # node, with one --vault-addr that follows the leader, with a tag of your own in --require-tag
      # that only the leader has, or without probes if a Consul check is critical on every standby.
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
      #
      # Rarer causes, by the nodes' state:
      # - standby: without probes, no node may have the check that -C names.
      # - unreachable: IPAddressAllow=, or a node that needs a longer --probe-timeout.
      # - unauthorized: the node requires VAULT_CLIENT_CERT and VAULT_CLIENT_KEY.
      # - rate-limited: a quota covers the probes.
      # - unreachable or standby-without-active, with DynamoDB: the table's reads are used up if the
      #   new leader logs "acquired lock" and nothing more. Stopping the redirectors is no reliable
      #   remedy.
      # - sealed, with PostgreSQL: the node logs "error restoring leases", with "too many clients"
      #   or "remaining connection slots are reserved". Limit the connections, then restart and
      #   unseal the nodes one at a time, the sealed ones first.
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
            response from Consul or, if Consul is not used, from any Vault node{{ end }}
          runbook_url: file:///usr/share/doc/vault-redirector/docs/runbook.md#vaultredirectornoactivenode

      # While only the warning fires, --verify-target still follows the active node among the known
      # nodes, but new nodes are not discovered.
      - alert: VaultRedirectorDiscoveryStale
        expr: last_over_time(vault_redirector_discovery_stale[5m]) == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ $labels.instance }} gets no valid response from Consul or, if Consul is not used,
            from any Vault node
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
      #
      # With Consul, if no node is trusted, --stale-limit starts only at the next election. An
      # earlier node_certificate_expiring in the log names the certificate that has expired. Rarer
      # causes are a wrong clock, a second registration under the node's IP address, and a node that
      # allows only ML-KEM.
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
      #
      # Because of `for`, a certificate that lives for two hours or less expires before the warning
      # fires, and one that lives for eight hours or less before the critical alert.
      #
      # Vault ignores a changed path in tls_cert_file until it restarts. OpenBao needs a SIGHUP too,
      # unless tls_auto_reload is set. An intermediate with a new key needs new leaves. The metric
      # has the new date after about a minute, or at once after a reload of the redirector.
      # If ca.pem has the old intermediate, replace that with its root.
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
      #
      # If the name is a node's former api_addr, run `consul services deregister -id ID` on that
      # node. Its agent would undo a removal from the catalog.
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
      #
      # On the passthrough port, unexpected_proxy_header can also be a loop. HAProxy's ssl-hello-chk
      # causes handshake_failed, because it offers no TLS 1.2.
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
      #
      # VictoriaMetrics causes such a loop: it repeats the request on the same connection.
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

      # As when one host dies while the other is drained. The drain of an only redirector is planned.
      - alert: VaultRedirectorDrains
        expr: >-
          min by (job) (vault_redirector_draining) == 1
          and count by (job) (up and last_over_time(vault_redirector_start_time_seconds[7d])) > 1
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: >-
            Every redirector of {{ $labels.job }} that responds is draining
          runbook_url: file:///usr/share/doc/vault-redirector/docs/runbook.md#vaultredirectordrains

      # The cause is a second cluster under the same name, a clone, a stale registration, or a node
      # with two addresses. A running node registers again within 60 s after you deregister it.
      # --require-tag also separates clusters, and --verify-target skips dead nodes.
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

      # systemd's result `watchdog` is a bug to report, unless the host is overloaded.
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

      - record: vault_redirector:tls_certificate_left:seconds
        expr: >-
          (vault_redirector_tls_certificate_not_after_timestamp_seconds
          or (last_over_time(vault_redirector_tls_certificate_not_after_timestamp_seconds[5m])
          unless ignoring (cn, serial, key, role) vault_redirector_start_time_seconds)) - time()

      # Automatic renewal replaces a certificate when a third of its lifetime is left, within a day.
      # Vault Agent waits until a tenth is left, unless lease_renewal_threshold is lower: set that
      # to 0.6, or change these fractions. A CA lives for years, so the thresholds are capped at
      # 180 and 60 days.
      #
      # For a CA under LoadCredential=, change the file that systemd loads, and restart.
      - alert: VaultRedirectorCertificateExpires
        expr: >-
          vault_redirector:tls_certificate_left:seconds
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
          vault_redirector:tls_certificate_left:seconds
          < clamp_max(last_over_time(vault_redirector_tls_certificate_lifetime_seconds[5m]) / 6,
          60 * 86400)
          unless vault_redirector:tls_certificate_left:seconds{role="leaf"} >= 7 * 86400
        for: 5m
        labels: {severity: critical}
        annotations: *certificate

      - record: vault_redirector:tls_crl_left:seconds
        expr: >-
          (vault_redirector_tls_crl_next_update_timestamp_seconds
          or (last_over_time(vault_redirector_tls_crl_next_update_timestamp_seconds[5m])
          unless ignoring (issuer) vault_redirector_start_time_seconds)) - time()

      # CRLs are renewed later than certificates, hence the smaller fractions. Vault rebuilds one
      # when a sixth is left: 12 of 72 hours.
      - alert: VaultRedirectorRevocationListExpires
        expr: >-
          vault_redirector:tls_crl_left:seconds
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
          vault_redirector:tls_crl_left:seconds
          < last_over_time(vault_redirector_tls_crl_lifetime_seconds[5m]) / 16
        for: 5m
        labels: {severity: critical}
        annotations: *list

      - alert: VaultRedirectorTicketKeysOld
        expr: >-
          time() - last_over_time(vault_redirector_tls_ticket_keys_modified_timestamp_seconds[5m])
          > 2 * 86400
          unless (vault_redirector_start_time_seconds
          unless vault_redirector_tls_ticket_keys_modified_timestamp_seconds)
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: >-
            The session ticket keys of {{ $labels.instance }} are {{ $value | humanizeDuration }}
            old
          runbook_url: file:///usr/share/doc/vault-redirector/docs/runbook.md#vaultredirectorticketkeysold

      - alert: VaultRedirectorReloadFails
        expr: >-
          last_over_time(vault_redirector_tls_reload_consecutive_failures[5m]) > 0
          unless (vault_redirector_start_time_seconds
          unless vault_redirector_tls_reload_consecutive_failures)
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

      # The event connection_limit_reached names the port. --max-connections-per-ip helps unless the
      # load balancer hides the clients' addresses.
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
