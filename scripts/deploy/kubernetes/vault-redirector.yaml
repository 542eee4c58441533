# Redirectors for a Vault in the namespace `vault`, whose headless service is `vault-internal`.
# docs/fleet.md says what to change, and which secrets to create. This needs Kubernetes 1.27 or
# later, and works on IPv4, IPv6-only and dual-stack pods. A changed Secret is served in about a
# minute.
#
# In the Helm chart's apiAddr, do not use $(HOSTNAME), which the charts define too late for
# Kubernetes to expand it. A certificate for *.vault-internal.vault.svc.cluster.local covers the
# pods, but not the seed's own name. OpenSSL and curl do not match the short *.vault-internal. The
# redirector's own certificate needs the client Service's name, vault-redirector.vault.svc.
#
# For clients outside the cluster, add the passthrough port, or expose each Vault pod and add a flag
# such as --target-template=https://{node}.vault.example.com:443. Without a port, the template means
# 8200. The ingress must route by TCP or SNI.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: vault-redirector
  namespace: vault
spec:
  replicas: 3
  strategy:
    rollingUpdate: {maxUnavailable: 0, maxSurge: 1}
  selector:
    matchLabels: {app.kubernetes.io/name: vault-redirector}
  template:
    metadata:
      labels: {app.kubernetes.io/name: vault-redirector}
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      # The seed's name has four dots. With the default of 5, each search domain is tried first.
      dnsConfig:
        options: [{name: ndots, value: "4"}]
      # More than --drain-delay and --shutdown-timeout together.
      terminationGracePeriodSeconds: 30
      securityContext:
        runAsNonRoot: true
        fsGroup: 65532
        seccompProfile: {type: RuntimeDefault}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {app.kubernetes.io/name: vault-redirector}
      containers:
        - name: vault-redirector
          image: registry.example.com/vault-redirector:4.1.3
          args:
            - --verbose
            - --port=8080
            - --cert-path=/etc/vault-redirector/tls.crt
            - --key-path=/etc/vault-redirector/tls.key
            # Clients are sent to the leader's api_addr: set that to the pod's DNS name.
            - --vault-seed=https://vault-internal.vault.svc.cluster.local:8200
            # Fill in the Cluster ID that `vault status` shows. A pod does not start without it.
            - --cluster-id=
            - --vault-cacert=/etc/vault-redirector/ca.crt
            # Without a host, these listen on both IPv4 and IPv6.
            - --health-listen=:8081
            # Guard this port with a NetworkPolicy: a flood there can fail the liveness probe.
            - --admin=:9090
            - --admin-allow-remote
            # A service without a ready pod sends clients nowhere: stay ready while there is a node.
            - --health-stale=0
            # Clients still arrive until every host has heard that this pod stops.
            - --drain-delay=5
            - --shutdown-timeout=20
            # The default is one for each CPU of the host.
            - --workers=2
          ports:
            - {name: https, containerPort: 8080}
            - {name: health, containerPort: 8081}
            - {name: admin, containerPort: 9090}
          startupProbe:
            tcpSocket: {port: health}
            periodSeconds: 1
            failureThreshold: 30
          readinessProbe:
            httpGet: {port: health, path: /vault-redirector-health}
            periodSeconds: 2
          # Not the health path: that fails while Vault is sealed, which no restart would mend.
          livenessProbe:
            httpGet: {port: admin, path: /livez}
            timeoutSeconds: 5
          resources:
            requests: {cpu: 100m, memory: 512Mi}
            # Sets the default --max-connections: 2,205, or 932 with a passthrough port.
            limits: {memory: 512Mi}
          securityContext:
            readOnlyRootFilesystem: true
            allowPrivilegeEscalation: false
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: tls, mountPath: /etc/vault-redirector, readOnly: true}
      volumes:
        - name: tls
          projected:
            defaultMode: 288 # 0440
            sources:
              - secret:
                  name: vault-redirector-tls
                  items: [{key: tls.crt, path: tls.crt}, {key: tls.key, path: tls.key}]
              - secret:
                  name: vault-ca
                  items: [{key: ca.crt, path: ca.crt}]
---
apiVersion: v1
kind: Service
metadata:
  name: vault-redirector
  namespace: vault
spec:
  selector: {app.kubernetes.io/name: vault-redirector}
  ports:
    - {name: https, port: 443, targetPort: https}
---
# A service of its own, so that making the other one a load balancer does not publish the metrics.
apiVersion: v1
kind: Service
metadata:
  name: vault-redirector-metrics
  namespace: vault
  labels: {app.kubernetes.io/name: vault-redirector-metrics}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app.kubernetes.io/name: vault-redirector}
  ports:
    - {name: admin, port: 9090, targetPort: admin}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: vault-redirector
  namespace: vault
spec:
  maxUnavailable: 1
  # While Vault is sealed no pod is ready, which must not keep hosts from being drained.
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels: {app.kubernetes.io/name: vault-redirector}
