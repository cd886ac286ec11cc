# Generated from charts/colo-operator/templates/podmonitor.yaml by `make manifests`. Do not edit.
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: colo-operator-operator
  namespace: colo-system
  labels:
    app.kubernetes.io/name: colo-operator
    app.kubernetes.io/instance: colo-operator
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/managed-by: kustomize
    app.kubernetes.io/component: operator
spec:
  namespaceSelector:
    matchNames: [colo-system]
  selector:
    matchLabels:
      app.kubernetes.io/name: colo-operator
      app.kubernetes.io/instance: colo-operator
      app.kubernetes.io/component: operator
  podMetricsEndpoints:
    - port: metrics
      path: /metrics
      interval: 30s
      # Keep the volume's namespace label. Prometheus would replace it with the agent's.
      honorLabels: true
      relabelings:
        # The alerts and dashboards use these job names.
        - {targetLabel: job, replacement: colo-operator}
        - {sourceLabels: [__meta_kubernetes_pod_node_name], targetLabel: node}
---
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: colo-operator-agent
  namespace: colo-system
  labels:
    app.kubernetes.io/name: colo-operator
    app.kubernetes.io/instance: colo-operator
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/managed-by: kustomize
    app.kubernetes.io/component: agent
spec:
  namespaceSelector:
    matchNames: [colo-system]
  selector:
    matchLabels:
      app.kubernetes.io/name: colo-operator
      app.kubernetes.io/instance: colo-operator
      app.kubernetes.io/component: agent
  podMetricsEndpoints:
    - port: metrics
      path: /metrics
      interval: 30s
      # Keep the volume's namespace label. Prometheus would replace it with the agent's.
      honorLabels: true
      relabelings:
        # The alerts and dashboards use these job names.
        - {targetLabel: job, replacement: colo-agent}
        - {sourceLabels: [__meta_kubernetes_pod_node_name], targetLabel: node}
