# Generated from charts/colo-operator/templates/flow-control.yaml by `make manifests`. Do not edit.
# No tenant can cause these requests, so they have a level of their own.
apiVersion: flowcontrol.apiserver.k8s.io/v1
kind: FlowSchema
metadata:
  name: colo-operator-leases
  labels:
    app.kubernetes.io/name: colo-operator
    app.kubernetes.io/instance: colo-operator
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/managed-by: kustomize
    app.kubernetes.io/component: operator
spec:
  priorityLevelConfiguration: {name: colo-operator-leases}
  matchingPrecedence: 700
  distinguisherMethod: {type: ByUser}
  rules:
    - subjects:
        - kind: ServiceAccount
          serviceAccount: {namespace: colo-system, name: colo-operator}
        - kind: ServiceAccount
          serviceAccount: {namespace: colo-system, name: colo-operator-agent}
      resourceRules:
        - {apiGroups: [coordination.k8s.io], resources: [leases], verbs: ["*"], namespaces: [colo-system]}
---
# A tenant can cause some of these requests by changing its objects. So each namespace has its own queues.
apiVersion: flowcontrol.apiserver.k8s.io/v1
kind: FlowSchema
metadata:
  name: colo-operator-failover
  labels:
    app.kubernetes.io/name: colo-operator
    app.kubernetes.io/instance: colo-operator
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/managed-by: kustomize
    app.kubernetes.io/component: operator
spec:
  priorityLevelConfiguration: {name: colo-operator-failover}
  matchingPrecedence: 700
  distinguisherMethod: {type: ByNamespace}
  rules:
    - subjects:
        - kind: ServiceAccount
          serviceAccount: {namespace: colo-system, name: colo-operator}
        - kind: ServiceAccount
          serviceAccount: {namespace: colo-system, name: colo-operator-agent}
      resourceRules:
        - {apiGroups: [colo.dev], resources: [replicatedvolumes, replicatedvolumes/status], verbs: [get, patch], namespaces: ["*"]}
        - {apiGroups: [colo.dev], resources: [protectedvirtualmachines/status], verbs: [patch], namespaces: ["*"]}
        - {apiGroups: [""], resources: [pods], verbs: [list, create, delete], namespaces: [colo-system]}
        - {apiGroups: [""], resources: [nodes], verbs: [patch], clusterScope: true}
---
apiVersion: flowcontrol.apiserver.k8s.io/v1
kind: PriorityLevelConfiguration
metadata:
  name: colo-operator-failover
  labels:
    app.kubernetes.io/name: colo-operator
    app.kubernetes.io/instance: colo-operator
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/managed-by: kustomize
    app.kubernetes.io/component: operator
spec:
  type: Limited
  limited:
    nominalConcurrencyShares: 20
    # A lent seat returns only after 10 s.
    lendablePercent: 0
    limitResponse:
      type: Queue
      queuing: {queues: 64, handSize: 6, queueLengthLimit: 100}
---
apiVersion: flowcontrol.apiserver.k8s.io/v1
kind: PriorityLevelConfiguration
metadata:
  name: colo-operator-leases
  labels:
    app.kubernetes.io/name: colo-operator
    app.kubernetes.io/instance: colo-operator
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/managed-by: kustomize
    app.kubernetes.io/component: operator
spec:
  type: Limited
  limited:
    nominalConcurrencyShares: 5
    # A lent seat returns only after 10 s.
    lendablePercent: 0
    limitResponse:
      type: Queue
      queuing: {queues: 64, handSize: 6, queueLengthLimit: 100}
