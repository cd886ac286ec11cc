{{- if eq .Values.tls.mode "certManager" }}
{{- $name := include "colo-operator.fullname" . }}
{{- $issuer := .Values.tls.issuerRef }}
{{- if not $issuer }}
{{- $issuer = dict "name" (printf "%s-ca" $name) "kind" "Issuer" "group" "cert-manager.io" }}
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  name: {{ $name }}-self-signed
  namespace: {{ .Release.Namespace }}
  {{- include "colo-operator.metadata" (list .) | nindent 2 }}
spec:
  selfSigned: {}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: {{ $name }}-ca
  namespace: {{ .Release.Namespace }}
  {{- include "colo-operator.metadata" (list .) | nindent 2 }}
spec:
  isCA: true
  commonName: colo-ca
  secretName: {{ $name }}-ca
  duration: 87600h
  # With another key, operator and agents would not trust each other until all of them have new certificates.
  privateKey: {algorithm: ECDSA, size: 256, rotationPolicy: Never}
  issuerRef: {name: {{ $name }}-self-signed, kind: Issuer, group: cert-manager.io}
---
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  name: {{ $name }}-ca
  namespace: {{ .Release.Namespace }}
  {{- include "colo-operator.metadata" (list .) | nindent 2 }}
spec:
  ca:
    secretName: {{ $name }}-ca
{{- end }}
{{- range $role := compact (list "operator" "agent" (and (include "colo-operator.issuesBackupTls" .) "backup")) }}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: {{ $name }}-{{ $role }}-tls
  namespace: {{ $.Release.Namespace }}
  {{- include "colo-operator.metadata" (list $ $role) | nindent 2 }}
spec:
  commonName: colo-{{ $role }}
  dnsNames: [colo-{{ $role }}]
  secretName: {{ $name }}-{{ $role }}-tls
  duration: {{ $.Values.tls.duration }}
  renewBefore: {{ $.Values.tls.renewBefore }}
  privateKey: {algorithm: ECDSA, size: 256, rotationPolicy: Always}
  usages: [digital signature, server auth, client auth]
  issuerRef:
    {{- toYaml $issuer | nindent 4 }}
{{- end }}
{{- end }}
