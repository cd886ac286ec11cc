# Generated from charts/colo-operator/templates/rbac-people.yaml by `make manifests`. Do not edit.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: colo-operator-view
  labels:
    app.kubernetes.io/name: colo-operator
    app.kubernetes.io/instance: colo-operator
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/managed-by: kustomize
    rbac.authorization.k8s.io/aggregate-to-view: "true"
    rbac.authorization.k8s.io/aggregate-to-edit: "true"
    rbac.authorization.k8s.io/aggregate-to-admin: "true"
rules:
  - apiGroups: [colo.dev]
    resources: [replicatedvolumes, replicatedvolumesnapshots, imagesources, protectedvirtualmachines]
    verbs: [get, list, watch]
  - apiGroups: [colo.dev]
    resources: [replicatedvolumes/status, replicatedvolumesnapshots/status, protectedvirtualmachines/status]
    verbs: [get]
  - apiGroups: [subresources.colo.dev]
    resources: [replicatedvolumes/usage, protectedvirtualmachines/usage]
    verbs: [get]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: colo-operator-edit
  labels:
    app.kubernetes.io/name: colo-operator
    app.kubernetes.io/instance: colo-operator
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/managed-by: kustomize
    rbac.authorization.k8s.io/aggregate-to-edit: "true"
    rbac.authorization.k8s.io/aggregate-to-admin: "true"
rules:
  # Users cannot write the status, because it holds the record that names the primary.
  - apiGroups: [colo.dev]
    resources: [replicatedvolumes, replicatedvolumesnapshots, imagesources, protectedvirtualmachines]
    verbs: [create, update, patch, delete]
  - apiGroups: [subresources.colo.dev]
    resources: [replicatedvolumesnapshots/export, volumesnapshots/export, replicatedvolumes/upload]
    verbs: [get, create]
  - apiGroups: [subresources.colo.dev]
    resources: [persistentvolumeclaims/upload]
    verbs: [get, create]
