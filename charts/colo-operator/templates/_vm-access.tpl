{{- /*
True if the operator serves the API for consoles, screens, SSH and exports. An APIService that does not answer blocks the deletion of all
namespaces, so it needs a running operator with its roles.
*/ -}}
{{- define "colo-operator.servesVmAccess" -}}
{{- $value := toString .Values.vm.accessApi -}}
{{- $isWanted := or (eq $value "true") (and (eq $value "auto") .Values.vm.enabled .Values.rbac.create) -}}
{{- if and $isWanted (gt (int .Values.operator.replicas) 0) }}true{{ end -}}
{{- end -}}
