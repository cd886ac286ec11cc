{{- if and .Values.admissionPolicy.enabled .Values.vm.enabled }}
{{- $name := printf "%s-vm-disks" (include "colo-operator.fullname" .) }}
# The operator creates and changes the volume of a disk that has a size. It must not lend that right to the author of a VM.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ $name }}
  {{- include "colo-operator.metadata" (list . "operator") | nindent 2 }}
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
      - apiGroups: [colo.dev]
        apiVersions: ["*"]
        operations: [CREATE, UPDATE]
        resources: [protectedvirtualmachines]
  validations:
    - expression: >-
        object.spec.disks.all(d, !has(d.size) || (oldObject != null && d in oldObject.spec.disks))
        || ['create', 'patch'].all(verb,
        authorizer.group('colo.dev').resource('replicatedvolumes').namespace(request.namespace).check(verb).allowed())
      reason: Forbidden
      message: to add or change a disk that has a size, you need the rights to create and patch replicatedvolumes in this namespace
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: {{ $name }}
  {{- include "colo-operator.metadata" (list . "operator") | nindent 2 }}
spec:
  policyName: {{ $name }}
  validationActions: [Deny]
{{- end }}
