# Generated from charts/colo-operator/templates/poddisruptionbudget.yaml by `make manifests`. Do not edit.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: colo-operator
  namespace: colo-system
  labels:
    app.kubernetes.io/name: colo-operator
    app.kubernetes.io/instance: colo-operator
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/managed-by: kustomize
    app.kubernetes.io/component: operator
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: colo-operator
      app.kubernetes.io/instance: colo-operator
      app.kubernetes.io/component: operator
