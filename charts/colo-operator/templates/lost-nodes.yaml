{{- if and .Values.csi.enabled .Values.csi.freePodsOfLostNodes }}
{{- $name := printf "%s-lost-nodes" (include "colo-operator.fullname" .) }}
{{- $pods := printf "%s-freed-pods" (include "colo-operator.fullname" .) }}
{{- if .Values.rbac.create }}
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ $name }}
  {{- include "colo-operator.metadata" (list . "operator") | nindent 2 }}
rules:
  # The policies below limit these two rights.
  - apiGroups: [""]
    resources: [pods]
    verbs: [delete]
  - apiGroups: [""]
    resources: [nodes]
    verbs: [patch]
  # A pod stays if another driver has attached one of its volumes.
  - apiGroups: [storage.k8s.io]
    resources: [csidrivers]
    verbs: [get]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: {{ $name }}
  {{- include "colo-operator.metadata" (list . "operator") | nindent 2 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: {{ $name }}
subjects:
  - kind: ServiceAccount
    name: {{ include "colo-operator.operatorServiceAccount" . }}
    namespace: {{ .Release.Namespace }}
---
# A kubelet's Lease shows that its node is alive while the agent restarts.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $name }}
  namespace: kube-node-lease
  {{- include "colo-operator.metadata" (list . "operator") | nindent 2 }}
rules:
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    verbs: [get, list, watch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $name }}
  namespace: kube-node-lease
  {{- include "colo-operator.metadata" (list . "operator") | nindent 2 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: {{ $name }}
subjects:
  - kind: ServiceAccount
    name: {{ include "colo-operator.operatorServiceAccount" . }}
    namespace: {{ .Release.Namespace }}
{{- end }}
{{- if .Values.admissionPolicy.enabled }}
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ $name }}
  {{- include "colo-operator.metadata" (list . "operator") | nindent 2 }}
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
      - apiGroups: [""]
        apiVersions: ["*"]
        operations: [UPDATE]
        resources: [nodes]
  matchConditions:
    - name: written-by-the-operator
      expression: request.userInfo.username == 'system:serviceaccount:{{ .Release.Namespace }}:{{ include "colo-operator.operatorServiceAccount" . }}'
  validations:
    - expression: >-
        object.spec.?taints.orValue([]).filter(t, t.key != 'colo.dev/node-lost' || t.effect != 'NoSchedule')
        == oldObject.spec.?taints.orValue([]).filter(t, t.key != 'colo.dev/node-lost' || t.effect != 'NoSchedule')
        {{- range list "labels" "annotations" "finalizers" "ownerReferences" }}
        && object.metadata.?{{ . }} == oldObject.metadata.?{{ . }}
        {{- end }}
        {{- range list "unschedulable" "podCIDR" "podCIDRs" "providerID" "configSource" }}
        && object.spec.?{{ . }} == oldObject.spec.?{{ . }}
        {{- end }}
      reason: Forbidden
      message: the operator may only add or remove the taint colo.dev/node-lost:NoSchedule
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: {{ $name }}
  {{- include "colo-operator.metadata" (list . "operator") | nindent 2 }}
spec:
  policyName: {{ $name }}
  validationActions: [Deny]
---
# A pod does not show the driver of its claims. Claims as parameters would make this policy refuse failovers: after a reinstallation, the
# API server evaluates it with the claims as they were before, until it restarts (kubernetes/kubernetes#130887).
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ $pods }}
  {{- include "colo-operator.metadata" (list . "operator") | nindent 2 }}
spec:
  failurePolicy: Fail
  matchConstraints:
    # The operator also deletes the chart's own pods.
    namespaceSelector:
      matchExpressions:
        - {key: kubernetes.io/metadata.name, operator: NotIn, values: [{{ quote .Release.Namespace }}]}
    resourceRules:
      - apiGroups: [""]
        apiVersions: [v1]
        operations: [DELETE]
        resources: [pods]
  matchConditions:
    - name: written-by-the-operator
      expression: request.userInfo.username == 'system:serviceaccount:{{ .Release.Namespace }}:{{ include "colo-operator.operatorServiceAccount" . }}'
  variables:
    - name: controllers
      expression: oldObject.metadata.?ownerReferences.orValue([]).filter(owner, owner.?controller.orValue(false)).map(owner, owner.kind)
    # The API server also sets this grace period for a pod that has finished, or that asks for none.
    - name: isForced
      expression: >-
        request.options.?gracePeriodSeconds.orValue(1) <= 0 && oldObject.spec.?terminationGracePeriodSeconds.orValue(1) > 0
        && !(oldObject.?status.?phase.orValue('') in ['Succeeded', 'Failed'])
  validations:
    # The hotplugged claims of a KubeVirt VM are in another pod than the VM.
    - expression: >-
        variables.controllers.exists(kind, kind == 'VirtualMachineInstance'
        || oldObject.spec.?volumes.orValue([]).exists(volume, has(volume.persistentVolumeClaim) || has(volume.ephemeral)))
      reason: Forbidden
      message: the operator deletes only pods that have a claim and a controller
    - expression: oldObject.spec.?nodeName.orValue('') != ''
      reason: Forbidden
      message: the operator deletes only pods that have a node
    - expression: "!(variables.isForced && 'DaemonSet' in variables.controllers)"
      reason: Forbidden
      message: the operator does not force the deletion of a DaemonSet's pod
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: {{ $pods }}
  {{- include "colo-operator.metadata" (list . "operator") | nindent 2 }}
spec:
  policyName: {{ $pods }}
  validationActions: [Deny]
{{- end }}
{{- end }}
