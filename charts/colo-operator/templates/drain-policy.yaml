{{- if and .Values.admissionPolicy.enabled .Values.drainGuard.enabled (not .Values.vm.enabled) }}
{{- $name := printf "%s-drain-guard" (include "colo-operator.fullname" .) }}
# The operator may create the guards' pods. Without this policy, that right would make its token root on every node.
# The pods of VMs need such privileges, so vm.enabled omits the policy.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ $name }}
  {{- include "colo-operator.metadata" (list . "operator") | nindent 2 }}
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
      - apiGroups: [""]
        apiVersions: [v1]
        operations: [CREATE]
        resources: [pods]
  matchConditions:
    - name: written-by-the-operator
      expression: request.userInfo.username == 'system:serviceaccount:{{ .Release.Namespace }}:{{ include "colo-operator.operatorServiceAccount" . }}'
  validations:
    - expression: >-
        object.metadata.?labels[?'app.kubernetes.io/component'].orValue('') == 'drain-guard'
        && object.spec.?serviceAccountName.orValue('default') == 'default'
      reason: Forbidden
      message: the operator creates only drain guards
    - expression: >-
        !has(object.spec.volumes) && !has(object.spec.initContainers) && !has(object.spec.resourceClaims)
        && !object.spec.?hostNetwork.orValue(false) && !object.spec.?hostPID.orValue(false) && !object.spec.?hostIPC.orValue(false)
        && object.spec.?securityContext.?runAsNonRoot.orValue(false)
        && object.spec.containers.all(c,
        !has(c.envFrom) && c.?env.orValue([]).all(e, !has(e.valueFrom)) && !has(c.ports)
        && !has(c.lifecycle) && !has(c.livenessProbe) && !has(c.readinessProbe) && !has(c.startupProbe)
        && !c.?securityContext.?allowPrivilegeEscalation.orValue(true) && !c.?securityContext.?privileged.orValue(false)
        && c.?securityContext.?runAsNonRoot.orValue(true) && !c.?securityContext.?capabilities.?add.hasValue())
      reason: Forbidden
      message: a drain guard has no privileges, volumes, Secrets or access to its node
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
