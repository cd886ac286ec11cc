{{- if .Values.monitoring.podMonitor.enabled }}
{{- range $role := compact (list "operator" "agent" (and (include "colo-operator.backupTargets" .) "backup")) }}
---
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ include "colo-operator.fullname" $ }}-{{ $role }}
  namespace: {{ $.Release.Namespace }}
  labels:
    {{- include "colo-operator.labels" $ | nindent 4 }}
    app.kubernetes.io/component: {{ $role }}
    {{- with $.Values.monitoring.podMonitor.labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
  {{- with $.Values.commonAnnotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  namespaceSelector:
    matchNames: [{{ $.Release.Namespace }}]
  selector:
    matchLabels:
      {{- include "colo-operator.selectorLabels" $ | nindent 6 }}
      app.kubernetes.io/component: {{ $role }}
  podMetricsEndpoints:
    - port: metrics
      path: /metrics
      interval: {{ $.Values.monitoring.podMonitor.interval }}
      # Keep the volume's namespace label. Prometheus would replace it with the agent's.
      honorLabels: true
      relabelings:
        # The alerts and dashboards use these job names.
        - {targetLabel: job, replacement: colo-{{ $role }}}
        - {sourceLabels: [__meta_kubernetes_pod_node_name], targetLabel: node}
        {{- if eq $role "backup" }}
        - {sourceLabels: [__meta_kubernetes_pod_label_colo_dev_backup_target], targetLabel: target}
        {{- end }}
{{- end }}
{{- end }}
