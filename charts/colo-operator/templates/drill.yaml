{{- if and .Values.vm.enabled (include "colo-operator.backupTargets" .) }}
{{- $name := printf "%s-drills" (include "colo-operator.fullname" .) }}
{{- $operator := printf "system:serviceaccount:%s:%s" .Release.Namespace (include "colo-operator.operatorServiceAccount" .) }}
{{- if .Values.rbac.create }}
# A standby's drill boots the clone of a VM in this namespace, and keeps its screen in a Secret. The drill of a claim needs no right.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace }}
  {{- include "colo-operator.metadata" (list . "operator") | nindent 2 }}
rules:
  - apiGroups: [colo.dev]
    resources: [protectedvirtualmachines, replicatedvolumes]
    verbs: [create, delete]
  - apiGroups: [""]
    resources: [secrets]
    verbs: [create, delete]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace }}
  {{- include "colo-operator.metadata" (list . "operator") | nindent 2 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: {{ $name }}
subjects:
  - kind: ServiceAccount
    name: {{ include "colo-operator.operatorServiceAccount" . }}
    namespace: {{ .Release.Namespace }}
---
{{- end }}
{{- if .Values.admissionPolicy.enabled }}
# RBAC cannot limit these rights to the objects of drills.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ $name }}
  {{- include "colo-operator.metadata" (list . "operator") | nindent 2 }}
spec:
  failurePolicy: Fail
  matchConstraints:
    namespaceSelector:
      matchLabels: {kubernetes.io/metadata.name: {{ quote .Release.Namespace }}}
    resourceRules:
      - apiGroups: [colo.dev]
        apiVersions: ["*"]
        operations: [DELETE]
        resources: [protectedvirtualmachines{{ if not .Values.csi.enabled }}, replicatedvolumes{{ end }}]
      - apiGroups: [""]
        apiVersions: [v1]
        operations: [CREATE, DELETE]
        resources: [secrets]
  matchConditions:
    - name: written-by-the-operator
      expression: request.userInfo.username == '{{ $operator }}'
  variables:
    - {name: subject, expression: "dyn(request.operation == 'CREATE' ? object : oldObject)"}
  validations:
    - expression: >-
        variables.subject.metadata.name.startsWith('drill-') && 'colo.dev/drill' in variables.subject.metadata.?labels.orValue({})
      reason: Forbidden
      message: the operator may do this only with the objects of a drill
    # Kubernetes would put a token into a Secret of another type.
    - expression: request.operation != 'CREATE' || variables.subject.?type.orValue('Opaque') == 'Opaque'
      reason: Forbidden
      message: the operator creates only Secrets of the type Opaque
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
{{- end }}
{{- if .Values.admissionPolicy.enabled }}
{{- $name := printf "%s-drill-clones" (include "colo-operator.fullname" .) }}
---
# The operator deletes what has this label, and lets such a volume copy a snapshot of another namespace.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ $name }}
  {{- include "colo-operator.metadata" (list . "operator") | nindent 2 }}
spec:
  failurePolicy: Fail
  matchConstraints:
    namespaceSelector:
      matchLabels: {kubernetes.io/metadata.name: {{ quote .Release.Namespace }}}
    objectSelector:
      matchExpressions: [{key: colo.dev/drill, operator: Exists}]
    resourceRules:
      - apiGroups: [colo.dev]
        apiVersions: ["*"]
        operations: [CREATE, UPDATE]
        resources: [protectedvirtualmachines, replicatedvolumes]
  matchConditions:
    {{- include "colo-operator.writtenByOthers" . | nindent 4 }}
  validations:
    - expression: "false"
      reason: Forbidden
      message: only the operator creates or changes the clones of a drill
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
