{{- if .Values.rbac.create }}
# An agent reads and writes the record in a volume's status.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ include "colo-operator.agentName" . }}
  {{- include "colo-operator.metadata" (list . "agent") | nindent 2 }}
rules:
  - apiGroups: [colo.dev]
    resources: [replicatedvolumes]
    verbs: [get]
  - apiGroups: [colo.dev]
    resources: [replicatedvolumes/status]
    verbs: [get, patch, update]
  {{- if include "colo-operator.signsAgents" . }}
  - apiGroups: [certificates.k8s.io]
    resources: [certificatesigningrequests]
    verbs: [get, create]
  {{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: {{ include "colo-operator.agentName" . }}
  {{- include "colo-operator.metadata" (list . "agent") | nindent 2 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: {{ include "colo-operator.agentName" . }}
subjects:
  - kind: ServiceAccount
    name: {{ include "colo-operator.agentServiceAccount" . }}
    namespace: {{ .Release.Namespace }}
---
# An agent renews the Lease colo-agent-<node>. A Role cannot limit it to the Lease of its own node. The admission policy does.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ include "colo-operator.agentName" . }}
  namespace: {{ .Release.Namespace }}
  {{- include "colo-operator.metadata" (list . "agent") | nindent 2 }}
rules:
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    verbs: [get, create, update, patch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ include "colo-operator.agentName" . }}
  namespace: {{ .Release.Namespace }}
  {{- include "colo-operator.metadata" (list . "agent") | nindent 2 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: {{ include "colo-operator.agentName" . }}
subjects:
  - kind: ServiceAccount
    name: {{ include "colo-operator.agentServiceAccount" . }}
    namespace: {{ .Release.Namespace }}
{{- end }}
