{{- if .Values.admissionPolicy.enabled }}
{{- $name := printf "%s-vms" (include "colo-operator.fullname" .) }}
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
        operations: [UPDATE]
        resources: [protectedvirtualmachines/status]
      {{- if not .Values.vm.enabled }}
      - apiGroups: [colo.dev]
        apiVersions: ["*"]
        operations: [CREATE]
        resources: [protectedvirtualmachines]
      {{- end }}
  validations:
    # The record names the image, the disks and the bridges of a pod in the operator's namespace. So a role with wildcards is not enough.
    - expression: >-
        request.operation != 'UPDATE'
        || authorizer.group('').resource('pods').namespace('{{ .Release.Namespace }}').check('create').allowed()
      reason: Forbidden
      message: only the operator writes the status of a VM
    {{- if not .Values.vm.enabled }}
    # The VM would get no status.
    - expression: request.operation != 'CREATE'
      reason: Forbidden
      message: this installation runs no VMs. An administrator can turn them on with the chart's value vm.enabled
    {{- end }}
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
