{{- /* An installer that may not create roles usually may not change the API server's flow control either. */ -}}
{{- if .Values.rbac.create }}
{{- $name := include "colo-operator.fullname" . }}
{{- $levels := dict "leases" 5 "failover" 20 }}
{{- if include "colo-operator.servesVmAccess" . }}
{{- $levels = set $levels "sessions" 10 }}
{{- end }}
{{- range $level, $shares := $levels }}
---
apiVersion: flowcontrol.apiserver.k8s.io/v1
kind: PriorityLevelConfiguration
metadata:
  name: {{ $name }}-{{ $level }}
  {{- include "colo-operator.metadata" (list $ "operator") | nindent 2 }}
spec:
  type: Limited
  limited:
    nominalConcurrencyShares: {{ $shares }}
    # A lent seat returns only after 10 s.
    lendablePercent: 0
    limitResponse:
      type: Queue
      queuing: {queues: 64, handSize: 6, queueLengthLimit: 100}
{{- end }}
---
# No tenant can cause these requests, so they have a level of their own.
apiVersion: flowcontrol.apiserver.k8s.io/v1
kind: FlowSchema
metadata:
  name: {{ $name }}-leases
  {{- include "colo-operator.metadata" (list . "operator") | nindent 2 }}
spec:
  priorityLevelConfiguration: {name: {{ $name }}-leases}
  matchingPrecedence: 700
  distinguisherMethod: {type: ByUser}
  rules:
    - subjects:
        - kind: ServiceAccount
          serviceAccount: {namespace: {{ .Release.Namespace }}, name: {{ include "colo-operator.operatorServiceAccount" . }}}
        - kind: ServiceAccount
          serviceAccount: {namespace: {{ .Release.Namespace }}, name: {{ include "colo-operator.agentServiceAccount" . }}}
      resourceRules:
        - {apiGroups: [coordination.k8s.io], resources: [leases], verbs: ["*"], namespaces: [{{ .Release.Namespace }}]}
---
# A tenant can cause some of these requests by changing its objects. So each namespace has its own queues.
apiVersion: flowcontrol.apiserver.k8s.io/v1
kind: FlowSchema
metadata:
  name: {{ $name }}-failover
  {{- include "colo-operator.metadata" (list . "operator") | nindent 2 }}
spec:
  priorityLevelConfiguration: {name: {{ $name }}-failover}
  matchingPrecedence: 700
  distinguisherMethod: {type: ByNamespace}
  rules:
    - subjects:
        - kind: ServiceAccount
          serviceAccount: {namespace: {{ .Release.Namespace }}, name: {{ include "colo-operator.operatorServiceAccount" . }}}
        - kind: ServiceAccount
          serviceAccount: {namespace: {{ .Release.Namespace }}, name: {{ include "colo-operator.agentServiceAccount" . }}}
      resourceRules:
        - {apiGroups: [colo.dev], resources: [replicatedvolumes, replicatedvolumes/status], verbs: [get, patch], namespaces: ["*"]}
        - {apiGroups: [colo.dev], resources: [protectedvirtualmachines/status], verbs: [patch], namespaces: ["*"]}
        - {apiGroups: [""], resources: [pods], verbs: [list, create, delete], namespaces: [{{ .Release.Namespace }}]}
        - {apiGroups: [""], resources: [nodes], verbs: [patch], clusterScope: true}
{{- if include "colo-operator.servesVmAccess" . }}
---
# The API server does not know that these requests last, so each session holds a seat. They must not take those of other requests.
apiVersion: flowcontrol.apiserver.k8s.io/v1
kind: FlowSchema
metadata:
  name: {{ $name }}-sessions
  {{- include "colo-operator.metadata" (list . "operator") | nindent 2 }}
spec:
  priorityLevelConfiguration: {name: {{ $name }}-sessions}
  matchingPrecedence: 700
  distinguisherMethod: {type: ByNamespace}
  rules:
    - subjects:
        - {kind: Group, group: {name: "system:authenticated"}}
      resourceRules:
        - {apiGroups: [subresources.colo.dev], resources: ["*"], verbs: ["*"], namespaces: ["*"]}
{{- end }}
{{- end }}
