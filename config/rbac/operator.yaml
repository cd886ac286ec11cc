# Generated from charts/colo-operator/templates/rbac-operator.yaml by `make manifests`. Do not edit.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: colo-operator
  labels:
    app.kubernetes.io/name: colo-operator
    app.kubernetes.io/instance: colo-operator
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/managed-by: kustomize
    app.kubernetes.io/component: operator
rules:
  - apiGroups: [colo.dev]
    resources: [replicatedvolumes]
    verbs: [get, list, watch, patch, update]
  - apiGroups: [colo.dev]
    resources: [replicatedvolumes/status]
    verbs: [get, patch, update]
  - apiGroups: [colo.dev]
    resources: [replicatedvolumes/finalizers]
    verbs: [update]
  # The operator creates a snapshot before a revert, and deletes it if it cannot be taken.
  - apiGroups: [colo.dev]
    resources: [replicatedvolumesnapshots]
    verbs: [get, list, watch, create, patch, delete]
  - apiGroups: [colo.dev]
    resources: [replicatedvolumesnapshots/status]
    verbs: [patch]
  - apiGroups: [colo.dev]
    resources: [standbys]
    verbs: [get, list, watch]
  - apiGroups: [colo.dev]
    resources: [standbys/status]
    verbs: [patch]
  # A backup stays if its snapshot is deleted with a namespace or a CRD.
  - apiGroups: [""]
    resources: [namespaces]
    verbs: [get]
  - apiGroups: [apiextensions.k8s.io]
    resources: [customresourcedefinitions]
    resourceNames:
      - replicatedvolumesnapshots.colo.dev
      - volumesnapshots.snapshot.storage.k8s.io
      - volumegroupsnapshots.groupsnapshot.storage.k8s.io
    verbs: [get]
  - apiGroups: [""]
    resources: [nodes]
    verbs: [get, list, watch]
  # Agents fill no volume from the address of a Service.
  - apiGroups: [""]
    resources: [services]
    verbs: [list, watch]
  # An orphan is not deleted while a PersistentVolume may need it, even if the driver is turned off.
  - apiGroups: [""]
    resources: [persistentvolumes]
    verbs: [list]
  - apiGroups: [""]
    resources: [events]
    verbs: [create, patch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: colo-operator
  labels:
    app.kubernetes.io/name: colo-operator
    app.kubernetes.io/instance: colo-operator
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/managed-by: kustomize
    app.kubernetes.io/component: operator
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: colo-operator
subjects:
  - kind: ServiceAccount
    name: colo-operator
    namespace: colo-system
---
# The operator finds the agents through their Leases, and deletes those of removed nodes. It annotates them after a restore of etcd.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: colo-operator
  namespace: colo-system
  labels:
    app.kubernetes.io/name: colo-operator
    app.kubernetes.io/instance: colo-operator
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/managed-by: kustomize
    app.kubernetes.io/component: operator
rules:
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    verbs: [get, list, watch, create, patch, delete]    # create cannot be limited to a name
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    resourceNames: [colo-operator]
    verbs: [update]
  - apiGroups: [colo.dev]
    resources: [colonodes]
    verbs: [get, list, watch, create, update, delete]
  # `kubectl colo backup` requests the list of a target in a ConfigMap. Without a target, the answer says so.
  - apiGroups: [""]
    resources: [configmaps]
    verbs: [list, watch, patch, delete]
  # The operator replaces outdated keepers.
  - apiGroups: [apps]
    resources: [daemonsets]
    resourceNames: [colo-operator-agent, colo-operator-keeper]
    verbs: [get]
  - apiGroups: [apps]
    resources: [controllerrevisions]
    verbs: [list]
  - apiGroups: [""]
    resources: [pods]
    verbs: [list, delete]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: colo-operator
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
  name: colo-operator
subjects:
  - kind: ServiceAccount
    name: colo-operator
    namespace: colo-system
