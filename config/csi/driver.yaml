# Generated from charts/colo-operator/templates/csi-driver.yaml by `make manifests`. Do not edit.
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata:
  name: colo
  labels:
    app.kubernetes.io/component: csi
    app.kubernetes.io/instance: colo-operator
    app.kubernetes.io/managed-by: kustomize
    app.kubernetes.io/name: colo-operator
    app.kubernetes.io/version: 0.2.0
provisioner: csi.colo.dev
reclaimPolicy: Delete
volumeBindingMode: WaitForFirstConsumer
allowVolumeExpansion: true
parameters:
  storagePool: default
---
apiVersion: storage.k8s.io/v1
kind: CSIDriver
metadata:
  name: csi.colo.dev
  labels:
    app.kubernetes.io/name: colo-operator
    app.kubernetes.io/instance: colo-operator
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/managed-by: kustomize
    app.kubernetes.io/component: csi
spec:
  # The volume's record enforces the single writer, so there is no VolumeAttachment that could get stuck.
  attachRequired: false
  podInfoOnMount: false
  fsGroupPolicy: File
  storageCapacity: true
  volumeLifecycleModes: [Persistent]
