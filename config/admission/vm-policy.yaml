# Generated from charts/colo-operator/templates/vm-policy.yaml by `make manifests`. Do not edit.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: colo-operator-vms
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
        operations: [UPDATE]
        resources: [protectedvirtualmachines/status]
      - apiGroups: [colo.dev]
        apiVersions: ["*"]
        operations: [CREATE]
        resources: [protectedvirtualmachines]
  validations:
    # The record names the image, the disks and the bridges of a pod in the operator's namespace. So a role with wildcards is not enough.
    - expression: >-
        request.operation != 'UPDATE'
        || authorizer.group('').resource('pods').namespace('colo-system').check('create').allowed()
      reason: Forbidden
      message: only the operator writes the status of a VM
    # The VM would get no status.
    - expression: request.operation != 'CREATE'
      reason: Forbidden
      message: this installation runs no VMs. An administrator can turn them on with the chart's value vm.enabled
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: colo-operator-vms
  labels:
    app.kubernetes.io/name: colo-operator
    app.kubernetes.io/instance: colo-operator
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/managed-by: kustomize
    app.kubernetes.io/component: operator
spec:
  policyName: colo-operator-vms
  validationActions: [Deny]
