{{- /* `helm template` finds no list, and so omits this file. kubectl would create the hook as an ordinary object. */}}
{{- if and .Values.admissionPolicy.enabled (lookup "apps/v1" "DaemonSet" .Release.Namespace "") }}
{{- $name := printf "%s-uninstall" (include "colo-operator.fullname" .) }}
{{- $labels := dict "name" .Release.Name "status" "uninstalling" }}
{{- $hook := dict "helm.sh/hook" "pre-delete" "helm.sh/hook-delete-policy" "before-hook-creation,hook-succeeded" }}
# `helm uninstall` first creates this ConfigMap, and stops if the policy refuses it. Unlike a Job, that needs no image and no node.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace }}
  {{- include "colo-operator.metadata" (list . "uninstall-guard") | fromYaml | merge (dict "labels" (deepCopy $labels) "annotations" $hook) | toYaml | nindent 2 }}
---
# Before the hook, Helm gives the same labels to its own record of the release. It would never upgrade a release in that state.
# So the policy refuses that write too, which Helm only logs.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ $name }}
  {{- include "colo-operator.metadata" (list . "uninstall-guard") | nindent 2 }}
spec:
  failurePolicy: Ignore
  paramKind: {apiVersion: colo.dev/v1alpha1, kind: ColoNode}
  matchConstraints:
    namespaceSelector:
      matchLabels: {kubernetes.io/metadata.name: {{ quote .Release.Namespace }}}
    objectSelector:
      matchLabels: {{ toJson $labels }}
    resourceRules:
      - apiGroups: [""]
        apiVersions: [v1]
        operations: [CREATE, UPDATE]
        resources: [configmaps, secrets]
  matchConditions:
    # The selector also matches the former labels.
    - name: uninstalling
      expression: object.metadata.?labels[?'status'].orValue('') == 'uninstalling'
  validations:
    - expression: size(params.?status.?inUse.orValue([])) == 0
      reason: Forbidden
      messageExpression: >-
        'uninstalling would end the I/O of volumes that are in use. First stop ' + params.status.inUse.join(', ')
        + ', and all other pods, VMs and guests with volumes. Only a running operator notices that. Without one, stop them and add --no-hooks'
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: {{ $name }}
  {{- include "colo-operator.metadata" (list . "uninstall-guard") | nindent 2 }}
spec:
  policyName: {{ $name }}
  paramRef:
    namespace: {{ quote .Release.Namespace }}
    selector: {}
    parameterNotFoundAction: Allow
  validationActions: [Deny]
{{- end }}
