{{- if eq .Values.tls.mode "managed" }}
{{- if .Values.tls.agentHostPath }}
{{- fail "tls.mode managed issues the agents' certificates, so tls.agentHostPath must be empty" }}
{{- end }}
{{- $name := include "colo-operator.fullname" . }}
# The operator adds the CA and its key. The constant entry keeps an upgrade from removing `data` as a whole.
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}-managed-ca
  namespace: {{ .Release.Namespace }}
  {{- include "colo-operator.metadata" (list .) | nindent 2 }}
type: Opaque
data:
  filled-by: {{ b64enc "colo-operator" }}
  {{- with (lookup "v1" "Secret" .Release.Namespace (printf "%s-ca" $name)).data }}
  # The operator adopts the CA of the former mode, so that old and new pods trust each other during the upgrade.
  former.crt: {{ index . "tls.crt" }}
  former.key: {{ index . "tls.key" }}
  {{- end }}
---
# The operator adds the CA's certificate. The agents mount only this Secret.
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}-trust
  namespace: {{ .Release.Namespace }}
  {{- include "colo-operator.metadata" (list .) | nindent 2 }}
type: Opaque
data:
  filled-by: {{ b64enc "colo-operator" }}
{{- if include "colo-operator.issuesBackupTls" . }}
---
# The operator adds the certificate of colo-backup.
apiVersion: v1
kind: Secret
metadata:
  name: {{ include "colo-operator.backupTlsSecret" . }}
  namespace: {{ .Release.Namespace }}
  {{- include "colo-operator.metadata" (list . "backup") | nindent 2 }}
type: Opaque
data:
  filled-by: {{ b64enc "colo-operator" }}
{{- end }}
{{- end }}
