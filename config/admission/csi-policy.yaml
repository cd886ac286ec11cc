# Generated from charts/colo-operator/templates/csi-policy.yaml by `make manifests`. Do not edit.
# RBAC cannot limit the operator to the PersistentVolumes of its own driver. Without this policy, its token could bind a path of a node to
# a claim, or delete the data of other drivers.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: colo-operator-persistent-volumes
  labels:
    app.kubernetes.io/name: colo-operator
    app.kubernetes.io/instance: colo-operator
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/managed-by: kustomize
    app.kubernetes.io/component: operator
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
      - apiGroups: [""]
        apiVersions: [v1]
        operations: [CREATE, UPDATE, DELETE]
        resources: [persistentvolumes]
  matchConditions:
    - name: written-by-the-operator
      expression: request.userInfo.username == 'system:serviceaccount:colo-system:colo-operator'
  variables:
    # The source of an existing PersistentVolume cannot change.
    - name: spec
      expression: "request.operation == 'CREATE' ? object.spec : oldObject.spec"
  validations:
    - expression: has(variables.spec.csi) && variables.spec.csi.driver == 'csi.colo.dev'
      reason: Forbidden
      message: the operator writes only PersistentVolumes of the driver csi.colo.dev
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: colo-operator-persistent-volumes
  labels:
    app.kubernetes.io/name: colo-operator
    app.kubernetes.io/instance: colo-operator
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/managed-by: kustomize
    app.kubernetes.io/component: operator
spec:
  policyName: colo-operator-persistent-volumes
  validationActions: [Deny]

