# Generated from charts/colo-operator/templates/status-policy.yaml by `make manifests`. Do not edit.
# The operator trusts every status. A Role with a wildcard includes the right to write them, so RBAC is not enough.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: colo-operator-statuses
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
      - apiGroups: [colo.dev]
        apiVersions: ["*"]
        operations: [CREATE, UPDATE]
        resources: ["*", "*/status"]
  matchConditions:
    - name: written-by-others
      expression: >-
        !(request.userInfo.username in ['system:serviceaccount:colo-system:colo-operator', 'system:serviceaccount:colo-system:colo-operator-agent'])
        && !authorizer.group('colo.dev').resource('replicatedvolumes').subresource('status').check('patch').allowed()
  validations:
    # The second term is for a kind whose status is no subresource. For the others, the API server has already dropped such a change.
    - expression: >-
        request.?subResource.orValue('') != 'status' && (oldObject == null ? !has(object.status) : object.?status == oldObject.?status)
      reason: Forbidden
      message: only the operator and its agents write a status
    # `kubectl colo` lists the ColoNodes of all namespaces.
    - expression: request.operation != 'CREATE' || request.kind.kind != 'ColoNode'
      reason: Forbidden
      message: only the operator creates a ColoNode
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: colo-operator-statuses
  labels:
    app.kubernetes.io/name: colo-operator
    app.kubernetes.io/instance: colo-operator
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/managed-by: kustomize
    app.kubernetes.io/component: operator
spec:
  policyName: colo-operator-statuses
  validationActions: [Deny]
