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
  # vm-access.yaml opens the operator's other port. Egress is not restricted, because no selector matches the node addresses of the API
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
# A guest on the pod network has the address of its pod, so those pods are not admitted here.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "colo-operator.fullname" . }}-vms
  namespace: {{ .Release.Namespace }}
  {{- include "colo-operator.metadata" (list . "vm") | nindent 2 }}
spec:
  podSelector:
    matchExpressions: [{key: colo.dev/vm-uid, operator: Exists}, {key: colo.dev/pod-network, operator: DoesNotExist}]
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector:
            matchExpressions: [{key: colo.dev/vm-uid, operator: Exists}, {key: colo.dev/pod-network, operator: DoesNotExist}]
---
# The pods of VMs on the pod network are closed. The operator writes a policy for each VM that opens them.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "colo-operator.fullname" . }}-guests
  namespace: {{ .Release.Namespace }}
  {{- include "colo-operator.metadata" (list . "vm") | nindent 2 }}
spec:
  podSelector:
    matchExpressions: [{key: colo.dev/pod-network, operator: Exists}]
  policyTypes: [Ingress]
---
# Keeps running VMs reachable during an upgrade, until the operator has written their policies and changed this label.
# Their own firewall keeps guests away from the ports of the lockstep.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "colo-operator.fullname" . }}-vm-ports
  namespace: {{ .Release.Namespace }}
  {{- include "colo-operator.metadata" (list . "vm") | nindent 2 }}
spec:
  podSelector:
    matchLabels: {colo.dev/pod-network: "true"}
  policyTypes: [Ingress]
  ingress:
    # A secondary listens on ephemeral ports.
    - from:
        - podSelector:
            matchExpressions: [{key: colo.dev/pod-network, operator: Exists}]
      {{- if .Values.networkPolicy.vmPortsFrom }}
      ports: [{port: 32768, endPort: 60999, protocol: TCP}]
      {{- end }}
    # These lead to the declared ports (PodNetwork.cs). Not every network plugin supports endPort.
    - ports:
        {{- range untilStep 61000 61032 1 }}
        - {port: {{ . }}, protocol: TCP}
        - {port: {{ . }}, protocol: UDP}
        {{- end }}
      {{- with .Values.networkPolicy.vmPortsFrom }}
      from:
        {{- toYaml . | nindent 8 }}
      {{- end }}
{{- end }}
