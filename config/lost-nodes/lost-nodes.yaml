# Generated from charts/colo-operator/templates/lost-nodes.yaml by `make manifests`. Do not edit.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: colo-operator-lost-nodes
  labels:
    app.kubernetes.io/name: colo-operator
    app.kubernetes.io/instance: colo-operator
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/managed-by: kustomize
    app.kubernetes.io/component: operator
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
  name: colo-operator-lost-nodes
  labels:
    app.kubernetes.io/name: colo-operator
    app.kubernetes.io/instance: colo-operator
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/managed-by: kustomize
    app.kubernetes.io/component: operator
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: colo-operator-lost-nodes
subjects:
  - kind: ServiceAccount
    name: colo-operator
    namespace: colo-system
---
# A kubelet's Lease shows that its node is alive while the agent restarts.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: colo-operator-lost-nodes
  namespace: kube-node-lease
  labels:
    app.kubernetes.io/name: colo-operator
    app.kubernetes.io/instance: colo-operator
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/managed-by: kustomize
    app.kubernetes.io/component: operator
rules:
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    verbs: [get, list, watch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: colo-operator-lost-nodes
  namespace: kube-node-lease
  labels:
    app.kubernetes.io/name: colo-operator
    app.kubernetes.io/instance: colo-operator
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/managed-by: kustomize
    app.kubernetes.io/component: operator
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: colo-operator-lost-nodes
subjects:
  - kind: ServiceAccount
    name: colo-operator
    namespace: colo-system
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: colo-operator-lost-nodes
  labels:
    app.kubernetes.io/name: colo-operator
    app.kubernetes.io/instance: colo-operator
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/managed-by: kustomize
    app.kubernetes.io/component: operator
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
      expression: request.userInfo.username == 'system:serviceaccount:colo-system:colo-operator'
  validations:
    - expression: >-
        object.spec.?taints.orValue([]).filter(t, t.key != 'colo.dev/node-lost' || t.effect != 'NoSchedule')
        == oldObject.spec.?taints.orValue([]).filter(t, t.key != 'colo.dev/node-lost' || t.effect != 'NoSchedule')
        && object.metadata.?labels == oldObject.metadata.?labels
        && object.metadata.?annotations == oldObject.metadata.?annotations
        && object.metadata.?finalizers == oldObject.metadata.?finalizers
        && object.metadata.?ownerReferences == oldObject.metadata.?ownerReferences
        && object.spec.?unschedulable == oldObject.spec.?unschedulable
        && object.spec.?podCIDR == oldObject.spec.?podCIDR
        && object.spec.?podCIDRs == oldObject.spec.?podCIDRs
        && object.spec.?providerID == oldObject.spec.?providerID
        && object.spec.?configSource == oldObject.spec.?configSource
      reason: Forbidden
      message: the operator may only add or remove the taint colo.dev/node-lost:NoSchedule
---
# A pod does not show the driver of its claims. Claims as parameters would make this policy refuse failovers: after a reinstallation, the
# API server evaluates it with the claims as they were before, until it restarts (kubernetes/kubernetes#130887).
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: colo-operator-freed-pods
  labels:
    app.kubernetes.io/name: colo-operator
    app.kubernetes.io/instance: colo-operator
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/managed-by: kustomize
    app.kubernetes.io/component: operator
spec:
  failurePolicy: Fail
  matchConstraints:
    # The operator also deletes the chart's own pods.
    namespaceSelector:
      matchExpressions:
        - {key: kubernetes.io/metadata.name, operator: NotIn, values: ["colo-system"]}
    resourceRules:
      - apiGroups: [""]
        apiVersions: [v1]
        operations: [DELETE]
        resources: [pods]
  matchConditions:
    - name: written-by-the-operator
      expression: request.userInfo.username == 'system:serviceaccount:colo-system:colo-operator'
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
  name: colo-operator-lost-nodes
  labels:
    app.kubernetes.io/name: colo-operator
    app.kubernetes.io/instance: colo-operator
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/managed-by: kustomize
    app.kubernetes.io/component: operator
spec:
  policyName: colo-operator-lost-nodes
  validationActions: [Deny]
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: colo-operator-freed-pods
  labels:
    app.kubernetes.io/name: colo-operator
    app.kubernetes.io/instance: colo-operator
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/managed-by: kustomize
    app.kubernetes.io/component: operator
spec:
  policyName: colo-operator-freed-pods
  validationActions: [Deny]
