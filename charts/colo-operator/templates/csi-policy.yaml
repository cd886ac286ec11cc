{{- if and .Values.admissionPolicy.enabled .Values.csi.enabled }}
# RBAC cannot limit the operator to the PersistentVolumes of its own driver. Without this policy, its token could bind a path of a node to
# a claim, or delete the data of other drivers.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ include "colo-operator.fullname" . }}-persistent-volumes
  {{- include "colo-operator.metadata" (list . "operator") | nindent 2 }}
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
      - apiGroups: [""]
        apiVersions: [v1]
        operations: [CREATE, UPDATE, DELETE]
        resources: [persistentvolumes]
  matchConditions:
    - name: written-by-the-operator
      expression: request.userInfo.username == 'system:serviceaccount:{{ .Release.Namespace }}:{{ include "colo-operator.operatorServiceAccount" . }}'
  variables:
    # The source of an existing PersistentVolume cannot change.
    - name: spec
      expression: "request.operation == 'CREATE' ? object.spec : oldObject.spec"
  validations:
    - expression: has(variables.spec.csi) && variables.spec.csi.driver == 'csi.colo.dev'
      reason: Forbidden
      message: the operator writes only PersistentVolumes of the driver csi.colo.dev
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: {{ include "colo-operator.fullname" . }}-persistent-volumes
  {{- include "colo-operator.metadata" (list . "operator") | nindent 2 }}
spec:
  policyName: {{ include "colo-operator.fullname" . }}-persistent-volumes
  validationActions: [Deny]
{{- end }}
