apiVersion: v2
name: colo-operator
description: Keeps disks of virtual machines on two nodes (QEMU's COLO block replication), so that they survive the loss of one
type: application
version: 0.2.0
appVersion: 0.2.0
# Admission policies, and tokens that name the node of their pod, need 1.30. So does a writable status of a volume that breaks a newer rule.
kubeVersion: ">=1.30.0-0"
keywords: [storage, replication, virtualization, kubevirt, qemu, failover]
annotations:
  licenses: Apache-2.0
