{{- if .Values.rbac.create }}
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ include "colo-operator.fullname" . }}
  {{- include "colo-operator.metadata" (list . "operator") | nindent 2 }}
rules:
  - apiGroups: [colo.dev]
    resources: [replicatedvolumes]
    verbs: [get, list, watch, patch, update]
  {{- if .Values.vm.enabled }}
  # For the disks of VMs.
  - apiGroups: [colo.dev]
    resources: [replicatedvolumes]
    verbs: [create]
  {{- end }}
  - apiGroups: [colo.dev]
    resources: [replicatedvolumes/status]
    verbs: [get, patch, update]
  - apiGroups: [colo.dev]
    resources: [replicatedvolumes/finalizers]
    verbs: [update]
  # The operator creates a snapshot before a revert, and deletes it if it cannot be taken.
  - apiGroups: [colo.dev]
    resources: [replicatedvolumesnapshots]
    verbs: [get, list, watch, create, patch, delete]
  - apiGroups: [colo.dev]
    resources: [replicatedvolumesnapshots/status]
    verbs: [patch]
  - apiGroups: [colo.dev]
    resources: [standbys]
    verbs: [get, list, watch]
  - apiGroups: [colo.dev]
    resources: [standbys/status]
    verbs: [patch]
  {{- if and (include "colo-operator.backupTargets" .) .Values.vm.enabled }}
  # A standby creates VMs, and at a promotion claims. An admission policy limits both rights.
  - apiGroups: [colo.dev]
    resources: [protectedvirtualmachines]
    verbs: [create]
  {{- end }}
  {{- if and (include "colo-operator.backupTargets" .) .Values.csi.enabled }}
  - apiGroups: [""]
    resources: [persistentvolumeclaims]
    verbs: [create]
  {{- end }}
  # A backup stays if its snapshot is deleted with a namespace or a CRD.
  - apiGroups: [""]
    resources: [namespaces]
    verbs: [get]
  - apiGroups: [apiextensions.k8s.io]
    resources: [customresourcedefinitions]
    resourceNames:
      - replicatedvolumesnapshots.colo.dev
      - volumesnapshots.snapshot.storage.k8s.io
      - volumegroupsnapshots.groupsnapshot.storage.k8s.io
    verbs: [get]
  - apiGroups: [""]
    resources: [nodes]
    verbs: [get, list, watch]
  {{- if and .Values.drainGuard.enabled (not .Values.csi.enabled) }}
  # The operator ends colo.dev/allow-drain. The admission policy limits this right, which the driver's role grants too.
  - apiGroups: [""]
    resources: [nodes/status]
    verbs: [patch]
  {{- end }}
  # Agents fill no volume from the address of a Service.
  - apiGroups: [""]
    resources: [services]
    verbs: [list, watch]
  # An orphan is not deleted while a PersistentVolume may need it, even if the driver is turned off.
  - apiGroups: [""]
    resources: [persistentvolumes]
    verbs: [list]
  - apiGroups: [""]
    resources: [events]
    verbs: [create, patch]
  {{- if include "colo-operator.managesAuthority" . }}
  - apiGroups: [certificates.k8s.io]
    resources: [certificatesigningrequests]
    verbs: [get, list]
  - apiGroups: [certificates.k8s.io]
    resources: [certificatesigningrequests/approval, certificatesigningrequests/status]
    verbs: [update]
  - apiGroups: [certificates.k8s.io]
    resources: [signers]
    resourceNames: [colo.dev/agent]
    verbs: [approve, sign]
  {{- end }}
  {{- if .Values.kubevirt.freeze }}
  - apiGroups: [subresources.kubevirt.io]
    resources: [virtualmachineinstances/freeze, virtualmachineinstances/unfreeze]
    verbs: [update]
  {{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: {{ include "colo-operator.fullname" . }}
  {{- include "colo-operator.metadata" (list . "operator") | nindent 2 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: {{ include "colo-operator.fullname" . }}
subjects:
  - kind: ServiceAccount
    name: {{ include "colo-operator.operatorServiceAccount" . }}
    namespace: {{ .Release.Namespace }}
---
# The operator finds the agents through their Leases, and deletes those of removed nodes. It annotates them after a restore of etcd.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ include "colo-operator.fullname" . }}
  namespace: {{ .Release.Namespace }}
  {{- include "colo-operator.metadata" (list . "operator") | nindent 2 }}
rules:
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    verbs: [get, list, watch, create, patch, delete]    # create cannot be limited to a name
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    resourceNames: [colo-operator]
    verbs: [update]
  - apiGroups: [colo.dev]
    resources: [colonodes]
    verbs: [get, list, watch, create, update, delete]
  {{- if include "colo-operator.managesAuthority" . }}
  # The operator looks up the node of the pod that requests a certificate.
  - apiGroups: [""]
    resources: [pods]
    verbs: [get]
  {{- end }}
  {{- if include "colo-operator.managesAuthority" . }}
  - apiGroups: [""]
    resources: [secrets]
    resourceNames: [{{ include "colo-operator.fullname" . }}-managed-ca, {{ include "colo-operator.fullname" . }}-trust]
    verbs: [get, patch]
  {{- end }}
  # `kubectl colo backup` requests the list of a target in a ConfigMap. Without a target, the answer says so.
  - apiGroups: [""]
    resources: [configmaps]
    verbs: [list, watch, patch, delete]
  {{- if include "colo-operator.backupTargets" . }}
  # The operator finds the pod of each colo-backup.
  - apiGroups: [discovery.k8s.io]
    resources: [endpointslices]
    verbs: [list]
  {{- end }}
  {{- if and (include "colo-operator.managesAuthority" .) (include "colo-operator.issuesBackupTls" .) }}
  - apiGroups: [""]
    resources: [secrets]
    resourceNames: [{{ include "colo-operator.backupTlsSecret" . }}]
    verbs: [get, patch]
  {{- end }}
  {{- if .Values.csi.enabled }}
  # The operator replaces outdated keepers.
  - apiGroups: [apps]
    resources: [daemonsets]
    resourceNames: [{{ include "colo-operator.agentName" . }}, {{ include "colo-operator.keeperName" . }}]
    verbs: [get]
  - apiGroups: [apps]
    resources: [controllerrevisions]
    verbs: [list]
  - apiGroups: [""]
    resources: [pods]
    verbs: [list, delete]
  {{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ include "colo-operator.fullname" . }}
  namespace: {{ .Release.Namespace }}
  {{- include "colo-operator.metadata" (list . "operator") | nindent 2 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: {{ include "colo-operator.fullname" . }}
subjects:
  - kind: ServiceAccount
    name: {{ include "colo-operator.operatorServiceAccount" . }}
    namespace: {{ .Release.Namespace }}
{{- end }}
