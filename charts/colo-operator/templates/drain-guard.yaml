{{- if .Values.drainGuard.enabled }}
{{- $name := printf "%s-drain-guard" (include "colo-operator.fullname" .) }}
# The operator runs this pod on each node that holds a copy, with a PodDisruptionBudget. It deletes both when a drain may end.
apiVersion: v1
kind: PodTemplate
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace }}
  {{- include "colo-operator.metadata" (list . "drain-guard") | nindent 2 }}
template:
  metadata:
    # Without the release's labels, because GitOps tools prune unknown objects that have them.
    labels:
      app.kubernetes.io/component: drain-guard
      sidecar.istio.io/inject: "false"
      velero.io/exclude-from-backup: "true"
      {{- with .Values.commonLabels }}
      {{- toYaml . | nindent 6 }}
      {{- end }}
    annotations:
      cluster-autoscaler.kubernetes.io/safe-to-evict: "false"
      karpenter.sh/do-not-disrupt: "true"
      linkerd.io/inject: disabled
  spec:
    automountServiceAccountToken: false
    enableServiceLinks: false
    terminationGracePeriodSeconds: 0
    {{- with (default .Values.agent.priorityClassName .Values.priorityClassName) }}
    priorityClassName: {{ . }}
    {{- end }}
    {{- with .Values.imagePullSecrets }}
    imagePullSecrets:
      {{- toYaml . | nindent 6 }}
    {{- end }}
    # The pod bypasses the scheduler. It must not tolerate NoSchedule, because Karpenter ignores pods that tolerate its taint.
    tolerations:
      - {operator: Exists, effect: NoExecute}
    securityContext:
      runAsNonRoot: true
      {{- if include "colo-operator.clusterNeeds" (list . "fixedIds") }}
      runAsUser: 65532
      runAsGroup: 65532
      {{- end }}
      seccompProfile: {type: RuntimeDefault}
    containers:
      - name: guard
        # The node already has this image.
        image: {{ include "colo-operator.image" (list . "agent") }}
        imagePullPolicy: {{ .Values.image.pullPolicy }}
        # A first process without a handler ignores SIGTERM, and systemd would wait 90 s for it in each shutdown.
        command: [sh, -c, "trap exit TERM; sleep infinity & wait"]
        securityContext:
          allowPrivilegeEscalation: false
          readOnlyRootFilesystem: true
          capabilities: {drop: [ALL]}
{{- if .Values.rbac.create }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace }}
  {{- include "colo-operator.metadata" (list . "operator") | nindent 2 }}
rules:
  - apiGroups: [""]
    resources: [podtemplates]
    resourceNames: [{{ $name }}]
    verbs: [get]
  - apiGroups: [""]
    resources: [pods]
    verbs: [list, watch, create, delete]
  - apiGroups: [policy]
    resources: [poddisruptionbudgets]
    verbs: [list, watch, create, delete]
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
{{- end }}
{{- end }}
