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
---
# A tenant could otherwise add workloads to a Standby, or choose the term of a promotion. An administrator may restore these marks.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ $name }}-marks
  {{- include "colo-operator.metadata" (list . "operator") | nindent 2 }}
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
      - apiGroups: [colo.dev]
        apiVersions: ["*"]
        operations: [CREATE, UPDATE]
        resources: [replicatedvolumes, replicatedvolumesnapshots, protectedvirtualmachines]
  matchConditions:
    {{- include "colo-operator.writtenByOthers" . | nindent 4 }}
  variables:
    - {name: before, expression: "dyn(oldObject == null ? {} : oldObject.metadata.?annotations.orValue({}))"}
    - {name: after, expression: "dyn(object.metadata.?annotations.orValue({}))"}
    - {name: holder, expression: "oldObject == null ? '' : oldObject.metadata.?labels[?'colo.dev/standby'].orValue('')"}
  validations:
    - expression: >-
        (object.metadata.?labels[?'colo.dev/standby'].orValue('') == variables.holder
        && ['standby-state', 'backup-repository', 'promotion', 'promotion-target', 'demoted-in-round'].map(key, 'colo.dev/' + key)
        .all(key, !(key in variables.after) || (key in variables.before && variables.before[key] == variables.after[key])))
        || authorizer.group('colo.dev').resource('standbys').namespace('{{ .Release.Namespace }}').check('patch').allowed()
      reason: Forbidden
      message: only a user who may patch Standbys changes the label colo.dev/standby, or sets the annotations of a standby
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: {{ $name }}-marks
  {{- include "colo-operator.metadata" (list . "operator") | nindent 2 }}
spec:
  policyName: {{ $name }}-marks
  validationActions: [Deny]
{{- end }}
