# Alerts for Prometheus: name this file in `rule_files`.
#
# `severity: critical` is meant to wake somebody, `warning` can wait until the morning. Where an
# alert has both, let Alertmanager inhibit the warning. The thresholds suit the default options.
#
# last_over_time carries a value over failed scrapes: otherwise each of them would end the alert, or
# begin its `for` again.
groups:
  - name: vault-redirector
    rules:
      # The value is 1 if nothing answers, and 0 if the answer is that no node is active. With an
      # alert for each, nodes that alternate between the two would set off neither.
      - alert: VaultRedirectorNoActiveNode
        expr: >-
          (last_over_time(vault_redirector_active_node_known[5m]) == 0)
          + last_over_time(vault_redirector_discovery_stale[5m])
        for: 1m # An election takes less, also with Vault's data in Consul.
        labels: {severity: critical}
        annotations:
          summary: >-
            {{ $labels.instance }} knows no active Vault node{{ if $value }}, because it gets no
            usable answer from Consul, or from any Vault node{{ end }}
          description: >-
            {{ if $value }}Vault itself may be well.{{ else }}No node that it may use has been
            active for longer than an election takes.{{ end }} Clients wait for --hold, and then get
            503.
          runbook_url: https://github.com/manheim/vault-redirector/blob/HEAD/Sources/vault-redirector/vault-redirector.docc/Runbook.md#vaultredirectornoactivenode
          runbook: >-
            {{ if $value }}Read last_error in /vault-redirector-health. Then mend Consul's agent,
            its token, or the network to the nodes. Restart Vault only if its nodes are down. Do not
            restart redirectors: they would forget the last known node.{{ else }}Ask for
            /vault-redirector-health: it gives the reason for each node that is not used. If that is a
            certificate or --allow-target, mend the options. Otherwise
            unseal or restart those nodes. If one works, but its health check times out, raise
            --probe-timeout. If other redirectors know an active node, compare what Consul, the
            network and the options are for this one.{{ end }}

      - alert: VaultRedirectorDiscoveryStale
        expr: last_over_time(vault_redirector_discovery_stale[5m]) == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.instance }} gets no usable answer from Consul, or from any Vault node'
          description: >-
            With --verify-target, the nodes that are known still say themselves which one is active,
            and clients are sent there. New nodes are not found.
          runbook_url: https://github.com/manheim/vault-redirector/blob/HEAD/Sources/vault-redirector/vault-redirector.docc/Runbook.md#vaultredirectordiscoverystale
          runbook: &answers >-
            Read last_error in /vault-redirector-health. Then mend Consul's agent, its token, or the
            network to Vault. Do not restart the redirector: it would forget the last known node.

      - alert: VaultRedirectorDiscoveryStale
        expr: >-
          last_over_time(vault_redirector_discovery_stale[5m]) == 1
          and last_over_time(vault_redirector_discovery_confirmation_age_seconds[5m]) > 30
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: 'Nothing confirms to {{ $labels.instance }} which Vault node is active'
          description: >-
            Clients are sent to the last active node for --stale-limit (5 minutes), and then get
            503. A failover would go unnoticed, and health is 503 already.
          runbook_url: https://github.com/manheim/vault-redirector/blob/HEAD/Sources/vault-redirector/vault-redirector.docc/Runbook.md#vaultredirectordiscoverystale
          runbook: *answers

      - alert: VaultRedirectorActiveNodeUnconfirmed
        expr: >-
          last_over_time(vault_redirector_active_node_known[5m]) == 1
          and last_over_time(vault_redirector_active_candidates[5m]) == 0
          and last_over_time(vault_redirector_discovery_stale[5m]) == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: 'Clients of {{ $labels.instance }} are sent to a node that does not say it is active'
          description: >-
            The last active node does not answer as Vault does, and no other node is active. It is
            kept, because the fault may be on the way to it.
          runbook_url: https://github.com/manheim/vault-redirector/blob/HEAD/Sources/vault-redirector/vault-redirector.docc/Runbook.md#vaultredirectoractivenodeunconfirmed
          runbook: >-
            Ask for /vault-redirector-health: it gives the state of each node. Then look into the
            log of the active one, and at what is between it and this redirector.

      # Names in --vault-addr are looked up every ten seconds. This is a name that is lost, and not a
      # name server that fails now and then.
      - alert: VaultRedirectorNameNotFound
        expr: rate(vault_redirector_discovery_lookups_total{result="error"}[5m]) > 0.02
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot look up a Vault node's name"
          description: >-
            Its last known addresses stay in use, and clients may still be sent to this name. Those
            that cannot look it up either do not reach Vault.
          runbook_url: https://github.com/manheim/vault-redirector/blob/HEAD/Sources/vault-redirector/vault-redirector.docc/Runbook.md#vaultredirectornamenotfound
          runbook: >-
            The log names it: "cannot be looked up". Mend its DNS record, or this machine's name
            servers. If the name is gone for good, correct --vault-addr.

      # Clients that come back were redirected before: if all of them do, half of the answers are 508.
      # Anybody can cause a 508 with the node's name as Host, so that this must not wake anybody.
      - alert: VaultRedirectorRedirectsLoop
        expr: >-
          (sum without (code, method) (rate(vault_redirector_http_requests_total{code="508"}[5m]))
          > 0.1) > (sum without (code, method) (rate(vault_redirector_http_requests_total{
          code="307"}[5m])) > 0.1) / 3
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Clients come back to {{ $labels.instance }} with the active node's name"
          description: >-
            They get 508. If that name leads to this redirector, or to its load balancer, clients do
            not reach Vault.
          runbook_url: https://github.com/manheim/vault-redirector/blob/HEAD/Sources/vault-redirector/vault-redirector.docc/Runbook.md#vaultredirectorredirectsloop
          runbook: >-
            Look up the host of vault_redirector_active_node_info as a client does, and correct its
            DNS record, or send clients to another name (--target, --target-template).

      - alert: VaultRedirectorDrains
        expr: last_over_time(vault_redirector_draining[5m]) == 1
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.instance }} has been in a drain for an hour'
          description: Its health checks fail, so that load balancers send clients to the others.
          runbook_url: https://github.com/manheim/vault-redirector/blob/HEAD/Sources/vault-redirector/vault-redirector.docc/Runbook.md#vaultredirectordrains
          runbook: >-
            If its maintenance is over, end the drain on its machine: systemctl kill -s RTMIN+2
            vault-redirector

      - alert: VaultRedirectorSeveralActiveNodes
        expr: last_over_time(vault_redirector_active_candidates[5m]) > 1
        for: 3m # Vault's tags in Consul may be a minute late after an election.
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.instance }} sees {{ $value }} active Vault nodes'
          description: >-
            Clients are sent to one of them, and it may be the wrong one: a node of another cluster
            under the same service name, or a dead registration in Consul.
          runbook_url: https://github.com/manheim/vault-redirector/blob/HEAD/Sources/vault-redirector/vault-redirector.docc/Runbook.md#vaultredirectorseveralactivenodes
          runbook: >-
            Run vault-redirector --print-target with the options of the service. With --vault-addr,
            remove the one that is wrong, or seal the old node. With Consul, remove the dead
            registration, or tell the clusters apart by --require-tag; --verify-target asks the
            nodes themselves.

      - alert: VaultRedirectorActiveNodeUnstable
        expr: increase(vault_redirector_active_node_changes_total[1h]) > 10
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: 'The active Vault node has changed {{ $value | humanize }} times in an hour'
          description: >-
            {{ $labels.instance }} sees one election after the other. An election counts twice if
            no node was active in between.
          runbook_url: https://github.com/manheim/vault-redirector/blob/HEAD/Sources/vault-redirector/vault-redirector.docc/Runbook.md#vaultredirectoractivenodeunstable
          runbook: >-
            Look into Vault's log for the reason why nodes lose their leadership: storage that is
            slow, a node that restarts, or a clock that jumps.

      - alert: VaultRedirectorDown
        expr: up == 0 and last_over_time(vault_redirector_start_time_seconds[7d])
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.instance }} does not answer Prometheus'
          description: The process has ended, its machine is down, or its --admin cannot be reached.
          runbook_url: https://github.com/manheim/vault-redirector/blob/HEAD/Sources/vault-redirector/vault-redirector.docc/Runbook.md#vaultredirectordown
          runbook: >-
            Run systemctl status vault-redirector on that machine, and read the end of its log.

      - alert: VaultRedirectorDown
        expr: sum by (job) (up and last_over_time(vault_redirector_start_time_seconds[7d])) == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: 'No redirector of {{ $labels.job }} answers Prometheus'
          description: Clients probably reach no redirector at all, or Prometheus reaches none.
          runbook_url: https://github.com/manheim/vault-redirector/blob/HEAD/Sources/vault-redirector/vault-redirector.docc/Runbook.md#vaultredirectordown
          runbook: >-
            Try a client. If it fails, start the redirectors, and read the end of their logs. Until
            they run, clients can use the address of the active Vault node itself.

      - alert: VaultRedirectorRestartsOften
        expr: changes(vault_redirector_start_time_seconds[1h]) > 2
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.instance }} has restarted {{ $value }} times in an hour'
          description: >-
            Each restart ends all connections. Without --ticket-key-state, each client also makes a
            full TLS handshake after it.
          runbook_url: https://github.com/manheim/vault-redirector/blob/HEAD/Sources/vault-redirector/vault-redirector.docc/Runbook.md#vaultredirectorrestartsoften
          runbook: >-
            Read the log from before each start: it ends with the reason, such as a lack of memory
            (MemoryMax=), a worker that hangs, or an option that is wrong.

      - alert: VaultRedirectorInternalErrors
        expr: increase(vault_redirector_internal_errors_total[1h]) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.instance }} has met a bug of its own'
          description: Each of these errors has cost one client its connection, and nothing else.
          runbook_url: https://github.com/manheim/vault-redirector/blob/HEAD/Sources/vault-redirector/vault-redirector.docc/Runbook.md#vaultredirectorinternalerrors
          runbook: >-
            Find the line with level=error that names the bug in the log, and report it with the
            version and the options.

      # Automatic renewal replaces a certificate when a third of its lifetime is left, within a day.
      # Vault Agent waits until a tenth is left, unless lease_renewal_threshold is lower: set that
      # to 0.6, or change these fractions. A CA lives for years, so that half a year and two months
      # are the most.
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
            Its role is {{ $labels.role }}, its serial number {{ $labels.serial }}. Without a leaf
            and a chain that are valid, clients refuse to connect. Without a client_ca, their
            certificates are refused.
          runbook_url: https://github.com/manheim/vault-redirector/blob/HEAD/Sources/vault-redirector/vault-redirector.docc/Runbook.md#vaultredirectorcertificateexpires
          runbook: >-
            Find out why it was not renewed, and replace the file. It is loaded within ten seconds,
            or on SIGHUP. The log says if it cannot be used.

      - alert: VaultRedirectorCertificateExpires
        expr: >-
          last_over_time(vault_redirector_tls_certificate_not_after_timestamp_seconds[5m]) - time()
          < clamp_max(last_over_time(vault_redirector_tls_certificate_lifetime_seconds[5m]) / 6,
          60 * 86400)
        for: 5m
        labels: {severity: critical}
        annotations: *certificate

      # These are smaller fractions, because lists are renewed later. Vault makes a new one when a
      # sixth is left: 12 of 72 hours.
      - alert: VaultRedirectorRevocationListExpires
        expr: >-
          last_over_time(vault_redirector_tls_crl_next_update_timestamp_seconds[5m]) - time()
          < last_over_time(vault_redirector_tls_crl_lifetime_seconds[5m]) / 8
        for: 5m
        labels: {severity: warning}
        annotations: &list
          summary: >-
            A revocation list of {{ $labels.instance }} {{ if gt $value 0.0 }}expires in
            {{ $value | humanizeDuration }}{{ else }}has expired{{ end }}: {{ $labels.issuer }}
          description: >-
            Without a list that is valid, all clients with certificates of this issuer are refused.
          runbook_url: https://github.com/manheim/vault-redirector/blob/HEAD/Sources/vault-redirector/vault-redirector.docc/Runbook.md#vaultredirectorrevocationlistexpires
          runbook: >-
            Fetch the current list from the CA, and replace the file of --client-crl. If the CA has
            no newer one, have it make one.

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
            The ticket keys of {{ $labels.instance }} are {{ $value | humanizeDuration }} old
          description: >-
            Whoever gets such a key can decrypt recorded connections of TLS 1.2 that had its
            tickets, so that it must not live for long.
          runbook_url: https://github.com/manheim/vault-redirector/blob/HEAD/Sources/vault-redirector/vault-redirector.docc/Runbook.md#vaultredirectorticketkeysold
          runbook: >-
            Find out why the file of --ticket-key-file was not replaced today, and replace it on all
            redirectors that share it.

      - alert: VaultRedirectorReloadFails
        expr: last_over_time(vault_redirector_tls_reload_consecutive_failures[5m]) > 0
        for: 5m # Some tools take a while between the certificate and its key.
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.instance }} cannot load a replaced TLS file'
          description: >-
            The old content stays in force: a certificate that will expire, or a revocation list
            that lacks somebody.
          runbook_url: https://github.com/manheim/vault-redirector/blob/HEAD/Sources/vault-redirector/vault-redirector.docc/Runbook.md#vaultredirectorreloadfails
          runbook: >-
            Run vault-redirector --check-config with the options of the service: it names the file
            and what is wrong with it.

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
            {{ $value | humanizePercentage }} of the TLS handshakes with {{ $labels.instance }} fail
          description: >-
            Clients refuse the certificate of this server, or the server refuses theirs. Scanners,
            and clients with old protocols, are not counted.
          runbook_url: https://github.com/manheim/vault-redirector/blob/HEAD/Sources/vault-redirector/vault-redirector.docc/Runbook.md#vaultredirectorhandshakesfail
          runbook: >-
            See which reason of vault_redirector_tls_handshake_failures_total grows. unknown_ca and
            certificate_…: serve a chain that clients trust. client_certificate_…: look at
            --client-ca and --client-crl, or at the client if it is only one.

      # Without client_certificate_missing, because scanners have no certificate: they must not wake
      # anybody. Nor must a few strangers, where clients seldom connect anew.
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
        for: 10m # A storm after an election or a deploy is over by then.
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ $labels.instance }} has no time for {{ $value | humanizePercentage }} of its clients
          description: >-
            More clients connect than the processors have time for, and it goes on. Those that the
            kernel drops come on top: see vault_redirector_listen_drops_total.
          runbook_url: https://github.com/manheim/vault-redirector/blob/HEAD/Sources/vault-redirector/vault-redirector.docc/Runbook.md#vaultredirectorhandshakesshed
          runbook: >-
            Find the client that connects again and again, and limit it (--max-handshakes-per-ip).
            If there is none, use a P-256 certificate, and add processors or redirectors.

      - alert: VaultRedirectorConnectionsFull
        expr: increase(vault_redirector_accept_pauses_total[5m]) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.instance }} has no room for new connections'
          description: >-
            The limit of connections is reached, or descriptors or memory have run out, and none of
            the connections is idle. New clients wait.
          runbook_url: https://github.com/manheim/vault-redirector/blob/HEAD/Sources/vault-redirector/vault-redirector.docc/Runbook.md#vaultredirectorconnectionsfull
          runbook: >-
            If a few addresses have most of the connections (ss -tn), set --max-connections-per-ip.
            Otherwise raise what limits them. With -v, the line "connection limit set" at the
            start of the log names it.

      - alert: VaultRedirectorLogDropsLines
        expr: increase(vault_redirector_log_messages_dropped_total[10m]) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.instance }} has dropped {{ $value | humanize }} log lines'
          description: >-
            What reads its standard error is too slow, or has stopped. Clients are served all the
            same.
          runbook_url: https://github.com/manheim/vault-redirector/blob/HEAD/Sources/vault-redirector/vault-redirector.docc/Runbook.md#vaultredirectorlogdropslines
          runbook: >-
            See whether journald, or what else reads the log, still works and has room on its disk.
            If the access log is too much for it, turn that off with --access-log off.
