{{- if and .Values.vm.enabled (not .Values.vm.priorityClassName) }}
{{- $name := printf "%s-vm" (include "colo-operator.fullname" .) }}
# The highest value below the critical classes. A kubelet that shuts down stops the critical pods last, so the agent outlives the VMs.
apiVersion: scheduling.k8s.io/v1
kind: PriorityClass
metadata:
  name: {{ $name }}
  {{- include "colo-operator.metadata" (list .) | nindent 2 }}
value: 1000000000
preemptionPolicy: Never
description: For the pods of ProtectedVirtualMachines. Only critical pods preempt them.
{{- if .Values.admissionPolicy.enabled }}
---
# Any pod may name any class. With this one, it would be scheduled first and evicted last.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ $name }}-priority
  {{- include "colo-operator.metadata" (list .) | nindent 2 }}
spec:
  failurePolicy: Fail
  matchConstraints:
    namespaceSelector:
      matchExpressions:
        - {key: kubernetes.io/metadata.name, operator: NotIn, values: [{{ quote .Release.Namespace }}]}
    resourceRules:
      - apiGroups: [""]
        apiVersions: [v1]
        operations: [CREATE]
        resources: [pods]
  validations:
    - expression: object.spec.?priorityClassName.orValue('') != '{{ $name }}'
      reason: Forbidden
      message: the priority class {{ $name }} is only for the pods of VMs
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: {{ $name }}-priority
  {{- include "colo-operator.metadata" (list .) | nindent 2 }}
spec:
  policyName: {{ $name }}-priority
  validationActions: [Deny]
{{- end }}
{{- end }}
