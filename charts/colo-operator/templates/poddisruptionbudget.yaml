{{- if .Values.podDisruptionBudget.enabled }}
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "colo-operator.fullname" . }}
  namespace: {{ .Release.Namespace }}
  {{- include "colo-operator.metadata" (list . "operator") | nindent 2 }}
spec:
  maxUnavailable: {{ .Values.podDisruptionBudget.maxUnavailable }}
  selector:
    matchLabels:
      {{- include "colo-operator.selectorLabels" . | nindent 6 }}
      app.kubernetes.io/component: operator
{{- end }}
