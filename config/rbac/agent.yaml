# Generated from charts/colo-operator/templates/rbac-agent.yaml by `make manifests`. Do not edit.
# An agent reads and writes the record in a volume's status.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: colo-operator-agent
  labels:
    app.kubernetes.io/name: colo-operator
    app.kubernetes.io/instance: colo-operator
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/managed-by: kustomize
    app.kubernetes.io/component: agent
rules:
  - apiGroups: [colo.dev]
    resources: [replicatedvolumes]
    verbs: [get]
  - apiGroups: [colo.dev]
    resources: [replicatedvolumes/status]
    verbs: [get, patch, update]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: colo-operator-agent
  labels:
    app.kubernetes.io/name: colo-operator
    app.kubernetes.io/instance: colo-operator
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/managed-by: kustomize
    app.kubernetes.io/component: agent
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: colo-operator-agent
subjects:
  - kind: ServiceAccount
    name: colo-operator-agent
    namespace: colo-system
---
# An agent renews the Lease colo-agent-<node>. A Role cannot limit it to the Lease of its own node. The admission policy does.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: colo-operator-agent
  namespace: colo-system
  labels:
    app.kubernetes.io/name: colo-operator
    app.kubernetes.io/instance: colo-operator
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/managed-by: kustomize
    app.kubernetes.io/component: agent
rules:
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    verbs: [get, create, update, patch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: colo-operator-agent
  namespace: colo-system
  labels:
    app.kubernetes.io/name: colo-operator
    app.kubernetes.io/instance: colo-operator
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/managed-by: kustomize
    app.kubernetes.io/component: agent
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: colo-operator-agent
subjects:
  - kind: ServiceAccount
    name: colo-operator-agent
    namespace: colo-system
