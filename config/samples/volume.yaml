# A minimal volume. docs/api.md describes all fields.
apiVersion: colo.dev/v1alpha1
kind: ReplicatedVolume
metadata:
  name: db-disk
spec:
  size: 1Gi
