# Envoy redirects to the active node, without a control plane. contenders.py fills in the capitals.
#
# A route cannot ask for a node's health. So each node is an endpoint whose checks go to the node,
# and whose requests go to a second listener of this Envoy, which redirects to the endpoint's name.
node: {id: compare, cluster: compare} # required for a certificate from a watched file
static_resources:
  listeners:
  - address: {socket_address: {address: 127.0.0.1, port_value: ${PORT}}}
    filter_chains:
    - transport_socket:
        name: tls
        typed_config:
          "@type": type.googleapis.com/envoy.extensions.transport_sockets.tls.v3.DownstreamTlsContext
          common_tls_context:
            tls_certificate_sds_secret_configs: # loaded again when its file is replaced
            - {name: own, sds_config: {path_config_source: {path: "${DIRECTORY}/envoy-secret.yaml"}}}
      filters:
      - name: http
        typed_config:
          "@type": &http type.googleapis.com/envoy.extensions.filters.network.http_connection_manager.v3.HttpConnectionManager
          stat_prefix: clients
          http_filters: &router
          - name: router
            typed_config: {"@type": type.googleapis.com/envoy.extensions.filters.http.router.v3.Router}
          route_config:
            virtual_hosts:
            - name: all
              domains: ["*"]
              routes:
              - match: {prefix: /}
                route:
                  cluster: vault
                  auto_host_rewrite: true # tells the second listener which endpoint was chosen
                  timeout: 10s # the hold: a 503 is tried again for this long, about every 5 ms
                  retry_policy:
                    retry_on: 5xx
                    num_retries: ${RETRIES}
                    retry_back_off: {base_interval: 0.01s, max_interval: 0.01s}

  - address: &a {socket_address: {address: 127.0.0.1, port_value: ${INNER_PORT}}}
    additional_addresses: # endpoints with the same address would count as one
    - address: &b {socket_address: {address: 127.0.0.2, port_value: ${INNER_PORT}}}
    - address: &c {socket_address: {address: 127.0.0.3, port_value: ${INNER_PORT}}}
    - address: &nobody {socket_address: {address: 127.0.0.4, port_value: ${INNER_PORT}}}
    filter_chains:
    - filters:
      - name: http
        typed_config:
          "@type": *http
          stat_prefix: inner
          http_filters: *router
          route_config:
            virtual_hosts:
            - name: nobody
              domains: [nobody]
              routes: [{match: {prefix: /}, direct_response: {status: 503}}]
            - name: node
              domains: ["*"]
              routes:
              - match: {prefix: /}
                redirect: {scheme_redirect: https, response_code: TEMPORARY_REDIRECT}

  clusters:
  - name: vault
    common_lb_config:
      healthy_panic_threshold: {value: 0} # by default, with one of three healthy, all are used
      update_merge_window: 0s # by default a change of health may wait for a second
    circuit_breakers: {thresholds: [{max_retries: 1024}]} # by default only 3 requests are held
    health_checks:
    - http_health_check: {path: /v1/sys/health} # only 200 passes, and the connection is kept
      timeout: 2s # rates, deadline and thresholds are those of haproxy.cfg
      interval: 0.1s
      unhealthy_interval: 0.05s
      no_traffic_healthy_interval: 0.1s # by default 60 s until the first request
      no_traffic_interval: 0.05s
      healthy_threshold: 1
      unhealthy_threshold: 1
      transport_socket_match_criteria: {check: true} # only the checks speak TLS
    transport_socket_matches:
    - name: checks
      match: {check: true}
      transport_socket:
        name: tls
        typed_config:
          "@type": type.googleapis.com/envoy.extensions.transport_sockets.tls.v3.UpstreamTlsContext
          common_tls_context: {validation_context: {trusted_ca: {filename: ca.pem}}}
    load_assignment:
      cluster_name: vault
      policy: {overprovisioning_factor: 400} # one healthy node of three takes all requests
      endpoints:
      - lb_endpoints:
        - endpoint:
            address: *a
            hostname: ${NODE_A}
            health_check_config:
              address: {socket_address: {address: 127.0.0.1, port_value: ${PORT_A}}}
        - endpoint:
            address: *b
            hostname: ${NODE_B}
            health_check_config:
              address: {socket_address: {address: 127.0.0.1, port_value: ${PORT_B}}}
        - endpoint:
            address: *c
            hostname: ${NODE_C}
            health_check_config:
              address: {socket_address: {address: 127.0.0.1, port_value: ${PORT_C}}}
      - priority: 1 # while no node is healthy, this gives the 503 that is tried again
        lb_endpoints:
        - endpoint:
            address: *nobody
            hostname: nobody
            health_check_config: {disable_active_health_check: true}
