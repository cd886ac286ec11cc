# Generated from charts/colo-operator/templates/deletion-policy.yaml by `make manifests`. Do not edit.
# A volume has the finalizer colo.dev/persistent-volume while a PersistentVolume needs it.
# `helm uninstall` keeps these policies, because it keeps the volumes.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: colo-operator-bound-volumes
  annotations:
    helm.sh/resource-policy: keep
  labels:
    app.kubernetes.io/component: deletion-guard
    app.kubernetes.io/instance: colo-operator
    app.kubernetes.io/managed-by: kustomize
    app.kubernetes.io/name: colo-operator
    app.kubernetes.io/version: 0.1.0
spec:
  failurePolicy: Fail
  matchConstraints:
    namespaceSelector:
      matchLabels: {kubernetes.io/metadata.name: "colo-system"}
    resourceRules:
      - apiGroups: [colo.dev]
        apiVersions: ["*"]
        operations: [DELETE]
        resources: [replicatedvolumes]
  validations:
    - expression: "!('colo.dev/persistent-volume' in oldObject.metadata.?finalizers.orValue([]))"
      reason: Forbidden
      messageExpression: >-
        'a PersistentVolume names this volume. To delete the data, delete its claim ('
        + oldObject.metadata.?annotations[?'colo.dev/claim'].orValue('see kubectl get pv')
        + '). If the reclaim policy is Retain, then delete the PersistentVolume, and then this volume. The operator must run'
---
# Deleting the namespace or the CRD would delete the volumes. The API server evaluates this policy once for each of them.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: colo-operator-namespace
  annotations:
    helm.sh/resource-policy: keep
  labels:
    app.kubernetes.io/component: deletion-guard
    app.kubernetes.io/instance: colo-operator
    app.kubernetes.io/managed-by: kustomize
    app.kubernetes.io/name: colo-operator
    app.kubernetes.io/version: 0.1.0
spec:
  # Without the CRD the policy fails, and there is nothing to protect.
  failurePolicy: Ignore
  paramKind: {apiVersion: colo.dev/v1alpha1, kind: ReplicatedVolume}
  matchConstraints:
    resourceRules:
      - apiGroups: [""]
        apiVersions: [v1]
        operations: [DELETE]
        resources: [namespaces]
        resourceNames: ["colo-system"]
      - apiGroups: [apiextensions.k8s.io]
        apiVersions: [v1]
        operations: [DELETE]
        resources: [customresourcedefinitions]
        resourceNames: [replicatedvolumes.colo.dev, replicatedvolumesnapshots.colo.dev]
  validations:
    - expression: "!('colo.dev/persistent-volume' in params.metadata.?finalizers.orValue([]))"
      reason: Forbidden
      messageExpression: >-
        'this would delete volumes that PersistentVolumes name, such as ' + params.metadata.name
        + '. To reinstall, keep the namespace and the CRDs. To delete the data, first delete the claims and PersistentVolumes of the driver'
        + ' csi.colo.dev and then all ReplicatedVolumes, while the operator runs'
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: colo-operator-bound-volumes
  annotations:
    helm.sh/resource-policy: keep
  labels:
    app.kubernetes.io/component: deletion-guard
    app.kubernetes.io/instance: colo-operator
    app.kubernetes.io/managed-by: kustomize
    app.kubernetes.io/name: colo-operator
    app.kubernetes.io/version: 0.1.0
spec:
  policyName: colo-operator-bound-volumes
  validationActions: [Deny]
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: colo-operator-namespace
  annotations:
    helm.sh/resource-policy: keep
  labels:
    app.kubernetes.io/component: deletion-guard
    app.kubernetes.io/instance: colo-operator
    app.kubernetes.io/managed-by: kustomize
    app.kubernetes.io/name: colo-operator
    app.kubernetes.io/version: 0.1.0
spec:
  policyName: colo-operator-namespace
  paramRef:
    namespace: "colo-system"
    selector: {}
    parameterNotFoundAction: Allow
  validationActions: [Deny]
