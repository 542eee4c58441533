# For clusters with the Prometheus Operator.
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: vault-redirector
  namespace: vault
spec:
  selector:
    matchLabels: {app.kubernetes.io/name: vault-redirector-metrics}
  endpoints:
    - {port: admin, path: /metrics, interval: 15s}
