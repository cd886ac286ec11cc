# Generated from charts/colo-operator/templates/serviceaccounts.yaml by `make manifests`. Do not edit.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: colo-operator
  namespace: colo-system
  labels:
    app.kubernetes.io/name: colo-operator
    app.kubernetes.io/instance: colo-operator
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/managed-by: kustomize
    app.kubernetes.io/component: operator
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: colo-operator-agent
  namespace: colo-system
  labels:
    app.kubernetes.io/name: colo-operator
    app.kubernetes.io/instance: colo-operator
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/managed-by: kustomize
    app.kubernetes.io/component: agent
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: colo-operator-keeper
  namespace: colo-system
  labels:
    app.kubernetes.io/name: colo-operator
    app.kubernetes.io/instance: colo-operator
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/managed-by: kustomize
    app.kubernetes.io/component: keeper
