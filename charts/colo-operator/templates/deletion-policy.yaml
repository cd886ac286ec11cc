{{- if and .Values.admissionPolicy.enabled .Values.csi.enabled }}
{{- $volumes := printf "%s-bound-volumes" (include "colo-operator.fullname" .) }}
{{- $parents := printf "%s-namespace" (include "colo-operator.fullname" .) }}
{{- $keep := dict "annotations" (dict "helm.sh/resource-policy" "keep") }}
{{- $metadata := include "colo-operator.metadata" (list . "deletion-guard") | fromYaml | merge $keep | toYaml }}
# A volume has the finalizer colo.dev/persistent-volume while a PersistentVolume needs it.
# `helm uninstall` keeps these policies, because it keeps the volumes.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ $volumes }}
  {{- $metadata | nindent 2 }}
spec:
  failurePolicy: Fail
  matchConstraints:
    namespaceSelector:
      matchLabels: {kubernetes.io/metadata.name: {{ quote .Release.Namespace }}}
    resourceRules:
      - apiGroups: [colo.dev]
        apiVersions: ["*"]
        operations: [DELETE]
        resources: [replicatedvolumes]
  validations:
    - expression: "!('colo.dev/persistent-volume' in oldObject.metadata.?finalizers.orValue([]))"
      reason: Forbidden
      messageExpression: >-
        'a PersistentVolume names this volume. To delete the data, delete its claim ('
        + oldObject.metadata.?annotations[?'colo.dev/claim'].orValue('see kubectl get pv')
        + '). If the reclaim policy is Retain, then delete the PersistentVolume, and then this volume. The operator must run'
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: {{ $volumes }}
  {{- $metadata | nindent 2 }}
spec:
  policyName: {{ $volumes }}
  validationActions: [Deny]
---
# Deleting the namespace or the CRD would delete the volumes. The API server evaluates this policy once for each of them.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ $parents }}
  {{- $metadata | nindent 2 }}
spec:
  # Without the CRD the policy fails, and there is nothing to protect.
  failurePolicy: Ignore
  paramKind: {apiVersion: colo.dev/v1alpha1, kind: ReplicatedVolume}
  matchConstraints:
    resourceRules:
      - apiGroups: [""]
        apiVersions: [v1]
        operations: [DELETE]
        resources: [namespaces]
        resourceNames: [{{ quote .Release.Namespace }}]
      - apiGroups: [apiextensions.k8s.io]
        apiVersions: [v1]
        operations: [DELETE]
        resources: [customresourcedefinitions]
        resourceNames: [replicatedvolumes.colo.dev, replicatedvolumesnapshots.colo.dev]
  validations:
    - expression: "!('colo.dev/persistent-volume' in params.metadata.?finalizers.orValue([]))"
      reason: Forbidden
      messageExpression: >-
        'this would delete volumes that PersistentVolumes name, such as ' + params.metadata.name
        + '. To reinstall, keep the namespace and the CRDs. To delete the data, first delete the claims and PersistentVolumes of the driver'
        + ' csi.colo.dev and then all ReplicatedVolumes, while the operator runs'
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: {{ $parents }}
  {{- $metadata | nindent 2 }}
spec:
  policyName: {{ $parents }}
  paramRef:
    namespace: {{ quote .Release.Namespace }}
    selector: {}
    parameterNotFoundAction: Allow
  validationActions: [Deny]
{{- end }}
