# Debian's cloud image with SSH behind the Service "debian". It needs the chart's value vm.enabled. See docs/vms/quickstart.md.
apiVersion: colo.dev/v1alpha1
kind: ProtectedVirtualMachine
metadata:
  name: debian
spec:
  memory: 1Gi
  disks:
    - name: root
      size: 10Gi
      source: {url: "https://cloud.debian.org/images/cloud/bookworm/latest/debian-12-generic-amd64.qcow2"}
  networks:
    - name: default
      ports: [{name: ssh, port: 22}]
  cloudInit:
    sshKeys: []                     # add the line from ~/.ssh/id_ed25519.pub
    userData: |
      #cloud-config
      packages: [qemu-guest-agent]
      runcmd: [systemctl start qemu-guest-agent]
