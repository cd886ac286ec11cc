# Generated from charts/colo-operator/templates/drain-guard.yaml by `make manifests`. Do not edit.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: colo-operator-drain-guard
  namespace: colo-system
  labels:
    app.kubernetes.io/name: colo-operator
    app.kubernetes.io/instance: colo-operator
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/managed-by: kustomize
    app.kubernetes.io/component: operator
rules:
  - apiGroups: [""]
    resources: [podtemplates]
    resourceNames: [colo-operator-drain-guard]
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
  name: colo-operator-drain-guard
  namespace: colo-system
  labels:
    app.kubernetes.io/name: colo-operator
    app.kubernetes.io/instance: colo-operator
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/managed-by: kustomize
    app.kubernetes.io/component: operator
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: colo-operator-drain-guard
subjects:
  - kind: ServiceAccount
    name: colo-operator
    namespace: colo-system
---
# The operator runs this pod on each node that holds a copy, with a PodDisruptionBudget. It deletes both when a drain may end.
apiVersion: v1
kind: PodTemplate
metadata:
  name: colo-operator-drain-guard
  namespace: colo-system
  labels:
    app.kubernetes.io/name: colo-operator
    app.kubernetes.io/instance: colo-operator
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/managed-by: kustomize
    app.kubernetes.io/component: drain-guard
template:
  metadata:
    # Without the release's labels, because GitOps tools prune unknown objects that have them.
    labels:
      app.kubernetes.io/component: drain-guard
      sidecar.istio.io/inject: "false"
      velero.io/exclude-from-backup: "true"
    annotations:
      cluster-autoscaler.kubernetes.io/safe-to-evict: "false"
      karpenter.sh/do-not-disrupt: "true"
      linkerd.io/inject: disabled
  spec:
    automountServiceAccountToken: false
    enableServiceLinks: false
    terminationGracePeriodSeconds: 0
    priorityClassName: system-node-critical
    # The pod bypasses the scheduler. It must not tolerate NoSchedule, because Karpenter ignores pods that tolerate its taint.
    tolerations:
      - {operator: Exists, effect: NoExecute}
    securityContext:
      runAsNonRoot: true
      runAsUser: 65532
      runAsGroup: 65532
      seccompProfile: {type: RuntimeDefault}
    containers:
      - name: guard
        # The node already has this image.
        image: ghcr.io/colo-operator/colo-agent:0.2.0
        imagePullPolicy: IfNotPresent
        # A first process without a handler ignores SIGTERM, and systemd would wait 90 s for it in each shutdown.
        command: [sh, -c, "trap exit TERM; sleep infinity & wait"]
        securityContext:
          allowPrivilegeEscalation: false
          readOnlyRootFilesystem: true
          capabilities: {drop: [ALL]}
