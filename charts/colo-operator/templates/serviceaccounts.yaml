{{- range $role := compact (list "operator" "agent" (ternary "keeper" "" .Values.csi.enabled)) }}
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ include (printf "colo-operator.%sServiceAccount" $role) $ }}
  namespace: {{ $.Release.Namespace }}
  labels:
    {{- include "colo-operator.labels" $ | nindent 4 }}
    app.kubernetes.io/component: {{ $role }}
  {{- with merge (dict) (default dict (get $.Values.serviceAccounts $role).annotations) $.Values.commonAnnotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
{{- end }}
