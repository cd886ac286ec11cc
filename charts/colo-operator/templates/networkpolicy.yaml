{{- if .Values.networkPolicy.enabled }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "colo-operator.fullname" . }}
  namespace: {{ .Release.Namespace }}
  {{- include "colo-operator.metadata" (list . "operator") | nindent 2 }}
spec:
  podSelector:
    matchLabels:
      {{- include "colo-operator.selectorLabels" . | nindent 6 }}
      app.kubernetes.io/component: operator
  # Only metrics scrapers connect to the operator. Egress is not restricted, because no selector matches the node addresses of the API
  # server and the agents.
  policyTypes: [Ingress]
  ingress:
    - ports:
        - {port: metrics, protocol: TCP}
      {{- with .Values.networkPolicy.metricsFrom }}
      from:
        {{- toYaml . | nindent 8 }}
      {{- end }}
{{- end }}
{{- if .Values.vm.enabled }}
---
# Only the pods of VMs may connect to a VM's pod. This does not apply to a VM with a bridge, whose pod uses the network of its node.
# The guest's own traffic does not use the pod network.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "colo-operator.fullname" . }}-vms
  namespace: {{ .Release.Namespace }}
  {{- include "colo-operator.metadata" (list . "vm") | nindent 2 }}
spec:
  podSelector:
    matchExpressions: [{key: colo.dev/vm-uid, operator: Exists}]
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector:
            matchExpressions: [{key: colo.dev/vm-uid, operator: Exists}]
{{- end }}
