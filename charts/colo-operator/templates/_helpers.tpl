{{- define "colo-operator.name" -}}
{{- default .Chart.Name .Values.nameOverride | trunc 50 | trimSuffix "-" -}}
{{- end -}}

{{- /* At most 50 characters, so that suffixes such as "-operator-tls" fit into 63. */ -}}
{{- define "colo-operator.fullname" -}}
{{- if .Values.fullnameOverride -}}
{{- .Values.fullnameOverride | trunc 50 | trimSuffix "-" -}}
{{- else if contains (include "colo-operator.name" .) .Release.Name -}}
{{- .Release.Name | trunc 50 | trimSuffix "-" -}}
{{- else -}}
{{- printf "%s-%s" .Release.Name (include "colo-operator.name" .) | trunc 50 | trimSuffix "-" -}}
{{- end -}}
{{- end -}}

{{- define "colo-operator.agentName" -}}
{{- include "colo-operator.fullname" . }}-agent
{{- end -}}

{{- define "colo-operator.operatorServiceAccount" -}}
{{- default (include "colo-operator.fullname" .) .Values.serviceAccounts.operator.name -}}
{{- end -}}

{{- define "colo-operator.agentServiceAccount" -}}
{{- default (include "colo-operator.agentName" .) .Values.serviceAccounts.agent.name -}}
{{- end -}}

{{- define "colo-operator.keeperName" -}}
{{- include "colo-operator.fullname" . }}-keeper
{{- end -}}

{{- define "colo-operator.keeperServiceAccount" -}}
{{- default (include "colo-operator.keeperName" .) .Values.serviceAccounts.keeper.name -}}
{{- end -}}

{{- /* Resolves a value under `cluster`. Call it with (list $ "sccRole"). */ -}}
{{- define "colo-operator.clusterNeeds" -}}
{{- $root := index . 0 -}}
{{- $key := index . 1 -}}
{{- $apis := $root.Capabilities.APIVersions -}}
{{- $isOpenShift := $apis.Has "security.openshift.io/v1" -}}
{{- $isGke := or (contains "-gke" $root.Capabilities.KubeVersion.Version) ($apis.Has "networking.gke.io/v1") -}}
{{- $detected := dict "criticalPodQuota" $isGke "sccRole" $isOpenShift "fixedIds" (not $isOpenShift) -}}
{{- $value := toString (get $root.Values.cluster $key) -}}
{{- if or (eq $value "true") (and (eq $value "auto") (get $detected $key)) }}true{{ end -}}
{{- end -}}

{{- define "colo-operator.selectorLabels" -}}
app.kubernetes.io/name: {{ include "colo-operator.name" . }}
app.kubernetes.io/instance: {{ .Release.Name }}
{{- end -}}

{{- define "colo-operator.labels" -}}
{{ include "colo-operator.selectorLabels" . }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
helm.sh/chart: {{ printf "%s-%s" .Chart.Name .Chart.Version | replace "+" "_" }}
{{- with .Values.commonLabels }}
{{ toYaml . }}
{{- end }}
{{- end -}}

{{- /* Labels and annotations of one component. Call it with (list $ "operator"). */ -}}
{{- define "colo-operator.metadata" -}}
{{- $root := index . 0 -}}
labels:
  {{- include "colo-operator.labels" $root | nindent 2 }}
  {{- if gt (len .) 1 }}
  app.kubernetes.io/component: {{ index . 1 }}
  {{- end }}
{{- with $root.Values.commonAnnotations }}
annotations:
  {{- toYaml . | nindent 2 }}
{{- end }}
{{- end -}}

{{- define "colo-operator.image" -}}
{{- $root := index . 0 -}}
{{- $role := index . 1 -}}
{{- $image := $root.Values.image -}}
{{- $digest := index $image.digest $role -}}
{{- if $digest -}}
{{- printf "%s-%s@%s" $image.repository $role $digest -}}
{{- else -}}
{{- printf "%s-%s:%s" $image.repository $role (default $root.Chart.AppVersion $image.tag) -}}
{{- end -}}
{{- end -}}

{{- /* True if the operator keeps the CA. `helm upgrade --reuse-values` brings selfSigned, the default of the previous chart. */ -}}
{{- define "colo-operator.managesAuthority" -}}
{{- if has .Values.tls.mode (list "managed" "selfSigned") }}true{{ end -}}
{{- end -}}

{{- /* True if each agent requests the certificate of its node from the operator. */ -}}
{{- define "colo-operator.signsAgents" -}}
{{- if and (include "colo-operator.managesAuthority" .) (not .Values.tls.agentHostPath) }}true{{ end -}}
{{- end -}}

{{- /* True if every agent has a certificate for its node. Certificates without a node name are then rejected. */ -}}
{{- define "colo-operator.nodeNamesRequired" -}}
{{- if and (include "colo-operator.hasTls" .) (or .Values.tls.agentHostPath (include "colo-operator.signsAgents" .)) }}true{{ end -}}
{{- end -}}

{{- define "colo-operator.hasSidecars" -}}
{{- if and .Values.csi.enabled (eq .Values.csi.controllers "sidecars") }}true{{ end -}}
{{- end -}}

{{- define "colo-operator.hasTls" -}}
{{- if ne .Values.tls.mode "none" }}true{{ end -}}
{{- end -}}

{{/* The taint of a lost node stays until its agent is back, so it must not keep the agent away. */}}
{{- define "colo-operator.agentTolerations" -}}
{{- $all := default list .Values.agent.tolerations -}}
{{- if .Values.csi.freePodsOfLostNodes -}}
{{- $all = append $all (dict "key" "colo.dev/node-lost" "operator" "Exists") -}}
{{- end -}}
{{- with $all }}{{ toYaml . }}{{ end -}}
{{- end -}}
