{{- if eq .Values.tls.mode "selfSigned" }}
{{- $name := include "colo-operator.fullname" . }}
{{- $days := .Values.tls.selfSigned }}
{{- /* Annotation on a Secret. The time at which Helm issued its certificate, which decides when an upgrade renews it. */}}
{{- $issued := "colo.dev/issued-at" }}
{{- $now := now | unixEpoch }}
{{- $caSecret := lookup "v1" "Secret" .Release.Namespace (printf "%s-ca" $name) }}
{{- $managed := lookup "v1" "Secret" .Release.Namespace (printf "%s-managed-ca" $name) }}
{{- if and (not $caSecret) (dig "data" "tls.key" "" $managed) }}
{{- $caSecret = $managed }}
{{- end }}
{{- $ca := dict }}
{{- if $caSecret }}
{{- $ca = buildCustomCert (index $caSecret.data "tls.crt") (index $caSecret.data "tls.key") }}
{{- else }}
{{- $ca = genCA "colo-ca" (int $days.caDays) }}
{{- end }}
# The CA with its key. `helm upgrade` uses it to renew the operator's certificate, and the operator to sign those of the agents.
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}-ca
  namespace: {{ .Release.Namespace }}
  {{- include "colo-operator.metadata" (list .) | nindent 2 }}
type: kubernetes.io/tls
data:
  tls.crt: {{ $ca.Cert | b64enc }}
  tls.key: {{ $ca.Key | b64enc }}
---
# The CA certificate for the agents. It is separate from the key, because a node can read the Secrets that its pods mount.
# It is not a ConfigMap, because a user who replaces it controls every agent, and more users may edit ConfigMaps than Secrets.
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}-authority
  namespace: {{ .Release.Namespace }}
  {{- include "colo-operator.metadata" (list .) | nindent 2 }}
type: Opaque
data:
  ca.crt: {{ $ca.Cert | b64enc }}
{{- range $role := compact (list "operator" (and (include "colo-operator.issuesBackupTls" .) "backup")) }}
{{- $secret := lookup "v1" "Secret" $.Release.Namespace (printf "%s-%s-tls" $name $role) }}
{{- $at := "" }}
{{- $data := dict }}
{{- if and $secret $caSecret }}
{{- $at = default "0" (index (default dict $secret.metadata.annotations) $issued) }}
{{- if and (eq (index $secret.data "ca.crt") ($ca.Cert | b64enc)) (lt (sub ($now | int64) ($at | int64)) (mul $days.renewAfterDays 86400)) }}
{{- $data = $secret.data }}
{{- end }}
{{- end }}
{{- if not $data }}
{{- $certificate := genSignedCert (printf "colo-%s" $role) (list) (list (printf "colo-%s" $role)) (int $days.certificateDays) $ca }}
{{- $data = dict "tls.crt" ($certificate.Cert | b64enc) "tls.key" ($certificate.Key | b64enc) "ca.crt" ($ca.Cert | b64enc) }}
{{- $at = $now }}
{{- end }}
---
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}-{{ $role }}-tls
  namespace: {{ $.Release.Namespace }}
  labels:
    {{- include "colo-operator.labels" $ | nindent 4 }}
    app.kubernetes.io/component: {{ $role }}
  annotations:
    {{ $issued }}: {{ $at | quote }}
    {{- with $.Values.commonAnnotations }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
type: kubernetes.io/tls
data:
  {{- toYaml $data | nindent 2 }}
{{- end }}
{{- end }}
