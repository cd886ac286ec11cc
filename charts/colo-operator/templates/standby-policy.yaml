{{- if and .Values.admissionPolicy.enabled (include "colo-operator.backupTargets" .) }}
{{- $name := printf "%s-standbys" (include "colo-operator.fullname" .) }}
# A Standby acts on all namespaces, so it counts only in the operator's. The operator creates only the VMs and claims that a Standby needs.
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
        operations: [CREATE]
        resources: [standbys, protectedvirtualmachines]
      - apiGroups: [""]
        apiVersions: [v1]
        operations: [CREATE]
        resources: [persistentvolumeclaims]
  matchConditions:
    - name: a-standby-or-written-by-the-operator
      expression: >-
        request.kind.kind == 'Standby'
        || request.userInfo.username == 'system:serviceaccount:{{ .Release.Namespace }}:{{ include "colo-operator.operatorServiceAccount" . }}'
  validations:
    - expression: request.kind.kind != 'Standby' || request.namespace == '{{ .Release.Namespace }}'
      message: a Standby belongs into the namespace {{ .Release.Namespace }}. Name the namespaces that it follows in spec.namespaces
    - expression: >-
        request.kind.kind != 'ProtectedVirtualMachine' || object.metadata.?labels.orValue({}).exists(key, key in ['colo.dev/standby', 'colo.dev/drill'])
      reason: Forbidden
      message: the operator creates only the VMs of a standby
    - expression: >-
        request.kind.kind != 'PersistentVolumeClaim'
        || (dyn(object).spec.?volumeName.orValue('').startsWith('pvc-') && !has(dyn(object).spec.dataSourceRef) && !has(dyn(object).spec.dataSource))
      reason: Forbidden
      message: the operator creates only the claims of a standby's volumes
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
