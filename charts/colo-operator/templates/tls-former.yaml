{{- /*
Older charts kept their certificates in these Secrets. Helm would delete them, and a pod that is not upgraded yet could then not start again.
So each stays until an upgrade finds no pod that mounts it.
*/}}
{{- $name := include "colo-operator.fullname" . }}
{{- if include "colo-operator.managesAuthority" . }}
{{- $former := dict }}
{{- range list "ca" "authority" "operator-tls" "backup-tls" }}
{{- $secret := lookup "v1" "Secret" $.Release.Namespace (printf "%s-%s" $name .) }}
{{- /* cert-manager uses the same names. */}}
{{- if eq (dig "metadata" "annotations" "meta.helm.sh/release-name" "" $secret) $.Release.Name }}
{{- $_ := set $former $secret.metadata.name $secret }}
{{- end }}
{{- end }}
{{- $mounted := list }}
{{- if $former }}
{{- range dig "items" list (lookup "v1" "Pod" .Release.Namespace "") }}
{{- range dig "spec" "volumes" list . }}
{{- $mounted = append $mounted (dig "secret" "secretName" "" .) | uniq }}
{{- end }}
{{- end }}
{{- end }}
{{- range $secret := $former }}
{{- if has $secret.metadata.name $mounted }}
---
apiVersion: v1
kind: Secret
metadata:
  name: {{ $secret.metadata.name }}
  namespace: {{ $.Release.Namespace }}
  {{- include "colo-operator.metadata" (list $) | nindent 2 }}
type: {{ $secret.type }}
data:
  {{- toYaml $secret.data | nindent 2 }}
{{- end }}
{{- end }}
{{- end }}
