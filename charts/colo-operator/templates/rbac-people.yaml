{{- if and .Values.rbac.create .Values.rbac.aggregate }}
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ include "colo-operator.fullname" . }}-view
  labels:
    {{- include "colo-operator.labels" . | nindent 4 }}
    rbac.authorization.k8s.io/aggregate-to-view: "true"
    rbac.authorization.k8s.io/aggregate-to-edit: "true"
    rbac.authorization.k8s.io/aggregate-to-admin: "true"
rules:
  - apiGroups: [colo.dev]
    resources: [replicatedvolumes, replicatedvolumesnapshots, imagesources, protectedvirtualmachines]
    verbs: [get, list, watch]
  - apiGroups: [colo.dev]
    resources: [replicatedvolumes/status, replicatedvolumesnapshots/status, protectedvirtualmachines/status]
    verbs: [get]
  - apiGroups: [subresources.colo.dev]
    resources: [replicatedvolumes/usage, protectedvirtualmachines/usage]
    verbs: [get]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ include "colo-operator.fullname" . }}-edit
  labels:
    {{- include "colo-operator.labels" . | nindent 4 }}
    rbac.authorization.k8s.io/aggregate-to-edit: "true"
    rbac.authorization.k8s.io/aggregate-to-admin: "true"
rules:
  # Users cannot write the status, because it holds the record that names the primary.
  - apiGroups: [colo.dev]
    resources: [replicatedvolumes, replicatedvolumesnapshots, imagesources, protectedvirtualmachines]
    verbs: [create, update, patch, delete]
  - apiGroups: [subresources.colo.dev]
    resources: [replicatedvolumesnapshots/export, volumesnapshots/export, replicatedvolumes/upload]
    verbs: [get, create]
  {{- if .Values.csi.enabled }}
  - apiGroups: [subresources.colo.dev]
    resources: [persistentvolumeclaims/upload]
    verbs: [get, create]
  {{- end }}
  {{- if .Values.vm.enabled }}
  - apiGroups: [subresources.colo.dev]
    resources: [protectedvirtualmachines/console, protectedvirtualmachines/vnc, protectedvirtualmachines/ssh]
    verbs: [get, create]
  {{- end }}
{{- end }}
