# Generated from charts/colo-operator/templates/drill.yaml by `make manifests`. Do not edit.
# The operator deletes what has this label, and lets such a volume copy a snapshot of another namespace.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: colo-operator-drill-clones
  labels:
    app.kubernetes.io/name: colo-operator
    app.kubernetes.io/instance: colo-operator
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/managed-by: kustomize
    app.kubernetes.io/component: operator
spec:
  failurePolicy: Fail
  matchConstraints:
    namespaceSelector:
      matchLabels: {kubernetes.io/metadata.name: "colo-system"}
    objectSelector:
      matchExpressions: [{key: colo.dev/drill, operator: Exists}]
    resourceRules:
      - apiGroups: [colo.dev]
        apiVersions: ["*"]
        operations: [CREATE, UPDATE]
        resources: [protectedvirtualmachines, replicatedvolumes]
  matchConditions:
    - name: written-by-others
      expression: >-
        !(request.userInfo.username in ['system:serviceaccount:colo-system:colo-operator', 'system:serviceaccount:colo-system:colo-operator-agent'])
        && !authorizer.group('colo.dev').resource('replicatedvolumes').subresource('status').check('patch').allowed()
  validations:
    - expression: "false"
      reason: Forbidden
      message: only the operator creates or changes the clones of a drill
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: colo-operator-drill-clones
  labels:
    app.kubernetes.io/name: colo-operator
    app.kubernetes.io/instance: colo-operator
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/managed-by: kustomize
    app.kubernetes.io/component: operator
spec:
  policyName: colo-operator-drill-clones
  validationActions: [Deny]
