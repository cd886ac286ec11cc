{{- if .Values.admissionPolicy.enabled }}
{{- $name := printf "%s-statuses" (include "colo-operator.fullname" .) }}
# The operator trusts every status. A Role with a wildcard includes the right to write them, so RBAC is not enough.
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
        resources: ["*", "*/status"]
  matchConditions:
    {{- include "colo-operator.writtenByOthers" . | nindent 4 }}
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
  name: {{ $name }}
  {{- include "colo-operator.metadata" (list . "operator") | nindent 2 }}
spec:
  policyName: {{ $name }}
  validationActions: [Deny]
{{- end }}
