# A VM that continues on its second node. It needs the chart's value vm.enabled. docs/api-vm.md describes all fields.
apiVersion: colo.dev/v1alpha1
kind: ReplicatedVolume
metadata:
  name: erp-root
spec:
  size: 10Gi
  # The disk is empty until you add a source with a bootable image (docs/filling.md).
---
apiVersion: colo.dev/v1alpha1
kind: ProtectedVirtualMachine
metadata:
  name: erp
spec:
  cpu: {cores: 1, model: qemu64}
  memory: 2Gi
  disks:
    - {name: root, volume: erp-root}
  networks:
    - {name: lan, bridge: br0}      # must exist on the nodes, and be listed in the chart's value vm.allowedBridges
  protection:
    mode: Lockstep                  # Restart needs no memory on the second node, but the guest boots again
