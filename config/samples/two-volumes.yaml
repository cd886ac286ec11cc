# Two volumes of one VM: a database with automatic failover, and a log disk with manual failover.
apiVersion: colo.dev/v1alpha1
kind: ReplicatedVolume
metadata: {name: db-disk}
spec:
  size: 1Gi
  placement: {primaryNode: node-a, secondaryNode: node-b}
---
apiVersion: colo.dev/v1alpha1
kind: ReplicatedVolume
metadata: {name: log-disk}
spec:
  size: 256Mi
  placement: {primaryNode: node-b, secondaryNode: node-a}
  buffer: {medium: Disk, sizeLimit: 64Mi}
  failover: {policy: Manual}
