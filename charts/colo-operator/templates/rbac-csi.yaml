{{- if and .Values.rbac.create .Values.csi.enabled }}
{{- $sidecars := include "colo-operator.hasSidecars" . }}
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ include "colo-operator.fullname" . }}-csi
  {{- include "colo-operator.metadata" (list . "operator") | nindent 2 }}
rules:
  - apiGroups: [""]
    resources: [persistentvolumeclaims]
    verbs: [get, list, watch]
  # The resizer reports its progress in the claim's status.
  - apiGroups: [""]
    resources: [persistentvolumeclaims/status]
    verbs: [patch]
  - apiGroups: [""]
    resources: [persistentvolumes]
    verbs: [get, list, watch, create, patch, delete]
  - apiGroups: [storage.k8s.io]
    resources: [storageclasses]
    verbs: [list, watch]
  - apiGroups: [colo.dev]
    resources: [imagesources]
    verbs: [get]
  - apiGroups: [colo.dev]
    resources: [snapshotschedules]
    verbs: [get, list, watch]
  - apiGroups: [colo.dev]
    resources: [snapshotschedules/status]
    verbs: [patch]
  # The admission policies limit these writes to the driver's contents and classes, and to the snapshots of schedules.
  - apiGroups: [snapshot.storage.k8s.io]
    resources: [volumesnapshots]
    verbs: [get, list, create, delete]
  - apiGroups: [groupsnapshot.storage.k8s.io]
    resources: [volumegroupsnapshots]
    verbs: [list, create, delete]
  {{- range $group, $kind := dict "snapshot" "volumesnapshot" "groupsnapshot" "volumegroupsnapshot" }}
  - apiGroups: [{{ $group }}.storage.k8s.io]
    resources: [{{ $kind }}classes]
    verbs: [get{{ if $.Values.csi.snapshotClass.create }}, list, create{{ end }}]
  - apiGroups: [{{ $group }}.storage.k8s.io]
    resources: [{{ $kind }}contents]
    verbs: [get, list, watch, patch]
  - apiGroups: [{{ $group }}.storage.k8s.io]
    resources: [{{ $kind }}contents/status]
    verbs: [patch]
  {{- end }}
  - apiGroups: [cdi.kubevirt.io]
    resources: [storageprofiles]
    verbs: [get, patch]
  # A node gets a volume only if one of its pods uses the claim.
  - apiGroups: [""]
    resources: [pods]
    verbs: [list]
  # The operator removes the driver's labels from a node that the agent has left, and ends colo.dev/allow-drain. The admission policy
  # allows nothing else.
  - apiGroups: [""]
    resources: [nodes/status]
    verbs: [patch]
  {{- if $sidecars }}
  # The sidecar removes the selected node from a claim that did not fit.
  - apiGroups: [""]
    resources: [persistentvolumeclaims]
    verbs: [update]
  - apiGroups: [storage.k8s.io]
    resources: [storageclasses, csinodes]
    verbs: [get, list, watch]
  {{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: {{ include "colo-operator.fullname" . }}-csi
  {{- include "colo-operator.metadata" (list . "operator") | nindent 2 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: {{ include "colo-operator.fullname" . }}-csi
subjects:
  - kind: ServiceAccount
    name: {{ include "colo-operator.operatorServiceAccount" . }}
    namespace: {{ .Release.Namespace }}
---
# The operator creates and deletes volumes only in its own namespace.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ include "colo-operator.fullname" . }}-csi
  namespace: {{ .Release.Namespace }}
  {{- include "colo-operator.metadata" (list . "operator") | nindent 2 }}
rules:
  - apiGroups: [colo.dev]
    resources: [replicatedvolumes]
    verbs: [create, delete]
  {{- if $sidecars }}
  - apiGroups: [storage.k8s.io]
    resources: [csistoragecapacities]
    verbs: [get, list, watch, create, update, patch, delete]
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    resourceNames: [csi-colo-dev, external-resizer-csi-colo-dev]
    verbs: [update]
  # The sidecar follows the owners of its pod to the Deployment.
  - apiGroups: [""]
    resources: [pods]
    verbs: [get]
  - apiGroups: [apps]
    resources: [replicasets]
    verbs: [get]
  {{- else }}
  - apiGroups: [storage.k8s.io]
    resources: [csistoragecapacities]
    verbs: [get, list, create, patch, delete]
  {{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ include "colo-operator.fullname" . }}-csi
  namespace: {{ .Release.Namespace }}
  {{- include "colo-operator.metadata" (list . "operator") | nindent 2 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: {{ include "colo-operator.fullname" . }}-csi
subjects:
  - kind: ServiceAccount
    name: {{ include "colo-operator.operatorServiceAccount" . }}
    namespace: {{ .Release.Namespace }}
{{- if .Values.rbac.aggregate }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ include "colo-operator.fullname" . }}-view-schedules
  labels:
    {{- include "colo-operator.labels" . | nindent 4 }}
    rbac.authorization.k8s.io/aggregate-to-view: "true"
rules:
  - apiGroups: [colo.dev]
    resources: [snapshotschedules]
    verbs: [get, list, watch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ include "colo-operator.fullname" . }}-edit-schedules
  labels:
    {{- include "colo-operator.labels" . | nindent 4 }}
    rbac.authorization.k8s.io/aggregate-to-edit: "true"
    rbac.authorization.k8s.io/aggregate-to-admin: "true"
rules:
  - apiGroups: [colo.dev]
    resources: [snapshotschedules]
    verbs: [get, list, watch, create, update, patch, delete]
{{- end }}
{{- end }}
