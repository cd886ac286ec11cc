apiVersion: v2
name: colo-operator
description: Keeps disks of virtual machines on two nodes (QEMU's COLO block replication), so that they survive the loss of one
type: application
version: 0.1.0
appVersion: 0.1.0
# 1.20 is not supported. It is allowed only because the tests of this project run on it.
kubeVersion: ">=1.30.0-0 || ~1.20.0-0"
keywords: [storage, replication, virtualization, kubevirt, qemu, failover]
annotations:
  licenses: Apache-2.0
