{{- /*
True if the operator serves the API for consoles, screens and SSH. An APIService that does not answer blocks the deletion of all namespaces,
so it needs a running operator with its roles. The value is absent after `helm upgrade --reuse-values` from a chart without it.
*/ -}}
{{- define "colo-operator.servesVmAccess" -}}
{{- $value := toString (dig "accessApi" "auto" .Values.vm) -}}
{{- $isWanted := or (eq $value "true") (and (eq $value "auto") .Values.rbac.create) -}}
{{- if and .Values.vm.enabled $isWanted (gt (int .Values.operator.replicas) 0) }}true{{ end -}}
{{- end -}}
