{{- /* `helm upgrade --set` forgets all other values. The VMs would keep running and stay Protected, but nothing would fail them over. */}}
{{- if and (not .Values.vm.enabled) (.Capabilities.APIVersions.Has "colo.dev/v1alpha1/ProtectedVirtualMachine") }}
{{- $operator := lookup "apps/v1" "Deployment" .Release.Namespace (include "colo-operator.fullname" .) }}
{{- if dig "spec" dict $operator | toJson | contains "--vm-image=" }}
{{- range dig "items" list (lookup "colo.dev/v1alpha1" "ProtectedVirtualMachine" "" "") }}
{{- if or (not $.Values.operator.watchNamespaces) (has .metadata.namespace $.Values.operator.watchNamespaces) }}
{{- fail (printf "the VM %s/%s needs vm.enabled. Add --reset-then-reuse-values to keep your values, or delete all VMs first" .metadata.namespace .metadata.name) }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}
