{{- /* A guest that has lost its socket's group cannot reconnect to the upgraded agent, and gets I/O errors. */}}
{{- if and (kindIs "invalid" .Values.agent.guestSocket.group) (.Capabilities.APIVersions.Has "colo.dev/v1alpha1/ReplicatedVolume") }}
{{- $agents := lookup "apps/v1" "DaemonSet" .Release.Namespace (include "colo-operator.agentName" .) }}
{{- with dig "spec" dict $agents | toJson | regexFind "--guest-socket-group=[1-9][0-9]*" | trimPrefix "--guest-socket-group=" }}
{{- $group := . }}
{{- range dig "items" list (lookup "colo.dev/v1alpha1" "ReplicatedVolume" "" "") }}
{{- if not (pick (dig "metadata" "labels" dict .) "colo.dev/provisioned-by" "colo.dev/disk-of") }}
{{- fail (printf "a guest of the volume %s/%s may need the group %s to open its socket. Set agent.guestSocket.group=%s to keep that, or 0 if no guest needs it" .metadata.namespace .metadata.name $group $group) }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}
