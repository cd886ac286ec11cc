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

{{- /* Rejects the mistakes in a target that the schema cannot explain. Call it with (list $ "offsite"). */ -}}
{{- define "colo-operator.checkBackupTarget" -}}
{{- $root := index . 0 -}}
{{- $values := get $root.Values.backup.targets (index . 1) -}}
{{- $at := printf "backup.targets.%s" (index . 1) -}}
{{- $kinds := list -}}
{{- range list "bucket" "nfs" "claim" }}{{ if get $values . }}{{ $kinds = append $kinds . }}{{ end }}{{ end -}}
{{- if ne (len $kinds) 1 -}}
{{- fail (printf "%s: set exactly one of bucket, nfs and claim. It has %s" $at (join " and " $kinds | default "none")) -}}
{{- end -}}
{{- $ofBucket := list "endpoint" "region" "pathStyle" "caConfigMap" "sessionToken" "ambientCredentials" "stsEndpoint" "proxy" -}}
{{- $foreign := dict "bucket" (list "readOnly" "claimInCluster") "nfs" (append $ofBucket "claimInCluster") "claim" $ofBucket -}}
{{- range get $foreign (first $kinds) -}}
{{- if get $values . }}{{ fail (printf "%s.%s does not apply to a target with %s. Remove it" $at . (first $kinds)) }}{{ end -}}
{{- end -}}
{{- $proxy := default "" $values.proxy -}}
{{- /* An error of the schema would print a password. */ -}}
{{- if not (regexMatch `^(https?://([^\s@$?#/:]+@)?[^\s@$?#/]+/?)?$` $proxy) -}}
{{- fail (printf "%s.proxy: use http://[USER@]HOST:PORT. Put a password into the Secret's key proxyPassword" $at) -}}
{{- end -}}
{{- if and $values.sessionToken $values.ambientCredentials }}{{ fail (printf "%s: sessionToken excludes ambientCredentials" $at) }}{{ end -}}
{{- if and (not $values.bucket) (has ".." (splitList "/" (default "" $values.prefix))) -}}
{{- fail (printf "%s.prefix must be a folder inside the volume" $at) -}}
{{- end -}}
{{- if has "nocto" (default list (default dict $values.nfs).mountOptions) -}}
{{- fail (printf "%s.nfs.mountOptions: remove nocto. With it, a prune can miss the locks and backups of another machine" $at) -}}
{{- end -}}
{{- /* A claim that does not exist yet only delays the pod. */ -}}
{{- with and $values.claim (lookup "v1" "PersistentVolumeClaim" $root.Release.Namespace $values.claim) -}}
{{- if eq (dig "spec" "volumeMode" "" .) "Block" }}{{ fail (printf "%s.claim: %s needs volumeMode Filesystem" $at $values.claim) }}{{ end -}}
{{- $driver := "" -}}
{{- if .spec.volumeName -}}
{{- $driver = lookup "v1" "PersistentVolume" "" .spec.volumeName | dig "spec" "csi" "driver" "" -}}
{{- else if .spec.storageClassName -}}
{{- $driver = lookup "storage.k8s.io/v1" "StorageClass" "" .spec.storageClassName | dig "provisioner" "" -}}
{{- end -}}
{{- if and (eq $driver "csi.colo.dev") (not $values.claimInCluster) -}}
{{- $risk := "is a volume of ColoOperator, so its backups would be lost together with this cluster's disks" -}}
{{- fail (printf "%s.claim: %s %s. Use other storage, or set claimInCluster to true" $at $values.claim $risk) -}}
{{- end -}}
{{- end -}}
{{- end -}}
