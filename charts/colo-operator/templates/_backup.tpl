{{- /* The names of the backup targets, separated by spaces. */ -}}
{{- define "colo-operator.backupTargets" -}}
{{- keys (default dict .Values.backup.targets) | sortAlpha | join " " -}}
{{- end -}}

{{- /* The name of a target's Deployment and Service, which may have 63 characters. Call it with (list $ "offsite"). */ -}}
{{- define "colo-operator.backupName" -}}
{{- $name := printf "%s-backup-%s" (include "colo-operator.fullname" (index . 0)) (index . 1) -}}
{{- if gt (len $name) 63 }}{{ trunc 54 $name }}-{{ sha256sum $name | trunc 8 }}{{ else }}{{ $name }}{{ end -}}
{{- end -}}

{{- /* True if tls.mode has to provide the certificate of colo-backup. */ -}}
{{- define "colo-operator.issuesBackupTls" -}}
{{- if and (include "colo-operator.backupTargets" .) (not .Values.backup.tlsSecret) }}true{{ end -}}
{{- end -}}

{{- /* The Secret of tls.mode managed has another type, and a type cannot change. So it has another name. */ -}}
{{- define "colo-operator.backupTlsSecret" -}}
{{- $kind := ternary "managed-backup" "backup" (not (empty (include "colo-operator.managesAuthority" .))) -}}
{{- default (printf "%s-%s-tls" (include "colo-operator.fullname" .) $kind) .Values.backup.tlsSecret -}}
{{- end -}}
