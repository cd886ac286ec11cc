{{- if include "colo-operator.managesAuthority" . }}
{{- $name := include "colo-operator.fullname" . }}
{{- /* The CA that is in use. `helm template` finds none, so all its renders are the same. */}}
{{- $kept := dig "data" dict (lookup "v1" "Secret" .Release.Namespace (printf "%s-managed-ca" $name)) }}
{{- $present := dict }}
{{- if get $kept "tls.key" }}
{{- $present = $kept }}
{{- else if get $kept "former.key" }}
{{- $present = dict "tls.crt" (get $kept "former.crt") "tls.key" (get $kept "former.key") }}
{{- else if not (lookup "apps/v1" "Deployment" .Release.Namespace $name | dig "spec" dict | toJson | contains "--authority-secret") }}
{{- /* Only a change of the mode adopts this one. Later, a missing Secret means that the user wants another CA. */}}
{{- $present = dig "data" dict (lookup "v1" "Secret" .Release.Namespace (printf "%s-ca" $name)) }}
{{- end }}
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
  {{- with $present }}
  # The operator adopts this CA if the Secret has no other: after a change of the mode, or after Helm has replaced the whole Secret.
  former.crt: {{ index . "tls.crt" }}
  former.key: {{ index . "tls.key" }}
  {{- end }}
---
# The operator adds the CA's certificate. The agents mount only this Secret, because a node can read the Secrets of its pods.
# It is not a ConfigMap, because a user who replaces it controls every agent, and more users may edit ConfigMaps than Secrets.
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}-trust
  namespace: {{ .Release.Namespace }}
  {{- include "colo-operator.metadata" (list .) | nindent 2 }}
type: Opaque
data:
  filled-by: {{ b64enc "colo-operator" }}
  {{- with $present }}
  # With this, an upgraded agent starts without waiting for an upgraded operator.
  ca.crt: {{ index . "tls.crt" }}
  {{- end }}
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
