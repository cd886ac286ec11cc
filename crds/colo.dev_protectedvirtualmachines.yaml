# Generated from src/Colo.Contracts by `make crds`. Do not edit.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: protectedvirtualmachines.colo.dev
spec:
  group: colo.dev
  names:
    kind: ProtectedVirtualMachine
    listKind: ProtectedVirtualMachineList
    plural: protectedvirtualmachines
    singular: protectedvirtualmachine
    shortNames:
    - pvm
    categories:
    - colo
  scope: Namespaced
  versions:
  - name: v1alpha1
    served: true
    storage: true
    subresources:
      status: {}
    additionalPrinterColumns:
    - name: Phase
      type: string
      jsonPath: .status.phase
    - name: Reason
      type: string
      jsonPath: .status.reason
    - name: Mode
      type: string
      jsonPath: .spec.protection.mode
    - name: Primary
      type: string
      jsonPath: .status.record.primary.node
    - name: Secondary
      type: string
      jsonPath: .status.record.secondary.node
      description: Node of the secondary VM in mode Lockstep.
    - name: Age
      type: date
      jsonPath: .metadata.creationTimestamp
    - name: Pause
      type: string
      jsonPath: .status.checkpoint.lastPause
      description: Time for which a recent checkpoint paused the VM.
      priority: 1
    - name: Term
      type: integer
      jsonPath: .status.record.term
      priority: 1
    - name: Message
      type: string
      jsonPath: .status.message
      priority: 1
    schema:
      openAPIV3Schema:
        description: A virtual machine that survives the loss of its node. Its disks are ReplicatedVolumes, and it runs on their nodes.
        type: object
        required:
        - spec
        properties:
          apiVersion:
            description: API group and version of the object.
            type: string
          kind:
            description: Kind of the object.
            type: string
          metadata:
            type: object
            properties:
              name:
                type: string
                maxLength: 63
                pattern: "^[a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?$"
          spec:
            description: Desired state of the VM.
            type: object
            required:
            - memory
            - disks
            properties:
              running:
                description: If true, the VM runs, and boots again whenever it has ended. If you set it to false, the guest shuts down.
                type: boolean
                default: true
              shutdownTimeout:
                description: Time that the guest gets to shut down before it is powered off. For evictions, a change applies at the next boot. This field must be from 1s to 1h.
                type: string
                maxLength: 64
                pattern: "^(0|([0-9]{1,5}(\\.[0-9]{1,6})?h|[0-9]{1,7}(\\.[0-9]{1,6})?m|[0-9]{1,9}(\\.[0-9]{1,6})?s|[0-9]{1,12}(\\.[0-9]{1,6})?ms){1,4})$"
                default: "1m"
              hangTimeout:
                description: Time for which a running guest agent may be silent. The guest then boots again. 0 means never. This field must be 0 (never) or from 15s to 1h.
                type: string
                maxLength: 64
                pattern: "^(0|([0-9]{1,5}(\\.[0-9]{1,6})?h|[0-9]{1,7}(\\.[0-9]{1,6})?m|[0-9]{1,9}(\\.[0-9]{1,6})?s|[0-9]{1,12}(\\.[0-9]{1,6})?ms){1,4})$"
                default: "2m"
              hardwareVersion:
                description: "The set of virtual devices. Version 2 adds a screen, a guest agent's port, a panic device, a watchdog and offloads. It is the default if the VM uses cloudInit, UEFI, the pod network, or a disk with a size or another device than Virtio. Otherwise 1 is. This field must be from 1 to 2. It must be set, because this change would alter its default. `kubectl colo vm status` shows the present version."
                type: integer
                format: int32
                minimum: 1
                maximum: 2
              firmware:
                description: "The firmware that boots the guest. Bios: SeaBIOS. Uefi: OVMF, without Secure Boot. This field cannot be changed while the VM runs, because there is no hot plug. Set running to false first."
                type: string
                enum:
                - Bios
                - Uefi
                default: Bios
              cpu:
                description: The virtual processor. This field cannot be changed while the VM runs, because there is no hot plug. Set running to false first.
                type: object
                properties:
                  cores:
                    description: Number of virtual processors. This field must be from 1 to 64. It must be at most 8 in mode Lockstep.
                    type: integer
                    format: int32
                    minimum: 1
                    maximum: 64
                    default: 1
                  model:
                    description: A CPU model of QEMU that both nodes support, such as Skylake-Server-v4 or EPYC-v4. The default is x86-64-v2, or qemu64 for hardware version 1. This field must be the name of a CPU model of QEMU. It must be a named model in mode Lockstep, because passthrough of the node's processor makes the two VMs differ.
                    type: string
                    maxLength: 63
                    pattern: "^[A-Za-z0-9][-A-Za-z0-9_.]*$"
                default: {}
              memory:
                description: Memory of the guest, such as 2Gi. In mode Lockstep, each of the two nodes needs twice as much. This field must be from 16Mi to 1Ti. It cannot be changed while the VM runs, because there is no hot plug. Set running to false first.
                anyOf:
                - type: integer
                - type: string
                x-kubernetes-int-or-string: true
                minimum: 0
                maximum: 576460752303423488
                maxLength: 32
                pattern: "^([0-9]{1,18}|[0-9]{1,15}(\\.[0-9]{1,9})?(Ki|k)|[0-9]{1,12}(\\.[0-9]{1,9})?(Mi|M)|[0-9]{1,9}(\\.[0-9]{1,9})?(Gi|G)|[0-9]{1,6}(\\.[0-9]{1,9})?(Ti|T)|[0-9]{1,3}(\\.[0-9]{1,9})?(Pi|P))$"
              disks:
                description: "The disks. The VM boots from the first one that is bootable. Hardware version 1 tries only the first. This field must be a list of 1 to 8 entries. It must have different names and different volumes. It must each have a size, or else a volume without source and storagePool. It must have valid sources: source must have at most one of url, nbd, volume and pvc. It must have valid sources: source.checksum needs source.url or source.nbd. It must have valid sources: source.format needs source.url. It must have valid sources: source.secretName needs source.url. It must keep their order, names, volumes and devices while the VM runs, because there is no hot plug. Set running to false first."
                type: array
                items:
                  type: object
                  required:
                  - name
                  properties:
                    name:
                      description: Name of the disk. The guest sees it as the serial number. This field must be 1 to 20 lower-case letters, digits or '-'.
                      type: string
                      maxLength: 20
                      pattern: "^[a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?$"
                    volume:
                      description: Name of a ReplicatedVolume in the same namespace, which takes no checkpoints. The default is VM-DISK. This field must be the name of a volume in the same namespace.
                      type: string
                      maxLength: 63
                      pattern: "^[a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?$"
                    size:
                      description: Size of the disk, such as 20Gi. With a size, the operator creates the volume. It stays if the VM is deleted. You can raise the size while the VM runs. The guest sees that at its next boot. This field must be from 1Mi to 64Ti.
                      anyOf:
                      - type: integer
                      - type: string
                      x-kubernetes-int-or-string: true
                      minimum: 0
                      maximum: 576460752303423488
                      maxLength: 32
                      pattern: "^([0-9]{1,18}|[0-9]{1,15}(\\.[0-9]{1,9})?(Ki|k)|[0-9]{1,12}(\\.[0-9]{1,9})?(Mi|M)|[0-9]{1,9}(\\.[0-9]{1,9})?(Gi|G)|[0-9]{1,6}(\\.[0-9]{1,9})?(Ti|T)|[0-9]{1,3}(\\.[0-9]{1,9})?(Pi|P))$"
                    source:
                      description: Initial content of a new volume. Without it, the disk is empty. You can correct it until the volume is filled.
                      type: object
                      properties:
                        url:
                          description: "URL of a raw, ISO, qcow2, VMDK, VHD, VHDX or VDI image. It may be compressed, or in a tar archive or OVA. This field must be an http:// or https:// URL."
                          type: string
                          minLength: 1
                          maxLength: 2048
                          pattern: "^https?://[!-~]+$"
                        nbd:
                          description: "URI of an NBD export. Nothing may write to it until the volume is filled. This field must be nbd://HOST[:PORT][/EXPORT]."
                          type: string
                          minLength: 1
                          maxLength: 2048
                          pattern: "^nbd://[!->@-~]+$"
                        checksum:
                          description: "Checksum of the file at the URL, or of the whole NBD export. This field must be sha256:HEX or sha512:HEX."
                          type: string
                          maxLength: 135
                          pattern: "^(sha256:[0-9a-fA-F]{64}|sha512:[0-9a-fA-F]{128})$"
                        format:
                          description: With raw, the bytes at the URL are the disk. By default, the agent recognizes the format by the content. This field must be raw.
                          type: string
                          maxLength: 3
                          pattern: "^raw$"
                        secretName:
                          description: Name of a Secret in the same namespace, with credentials or a private authority for the URL. This field must be the name of a Secret in the same namespace.
                          type: string
                          maxLength: 253
                          pattern: "^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$"
                        volume:
                          description: Name of a ReplicatedVolume in the same namespace. The copy waits while that volume is in use. This field must be the name of a volume in the same namespace.
                          type: string
                          maxLength: 63
                          pattern: "^[a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?$"
                        pvc:
                          description: Name of a PersistentVolumeClaim of this driver in the same namespace. The copy waits while a pod uses it. This field must be the name of a claim in the same namespace.
                          type: string
                          maxLength: 253
                          pattern: "^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$"
                    storagePool:
                      description: The storage pool of a new volume. Without it, the volume is in the pool named default. This field must be 1 to 63 lower-case letters, digits or '-'.
                      type: string
                      maxLength: 63
                      pattern: "^[a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?$"
                    device:
                      description: "The device that the guest sees. Virtio: The guest needs a driver for virtio-blk. Sata: An emulated SATA disk, for a guest without that driver. Cdrom: A read-only SATA drive, for an ISO image."
                      type: string
                      enum:
                      - Virtio
                      - Sata
                      - Cdrom
                      default: Virtio
                  x-kubernetes-validations:
                  - rule: "!has(self.size) || (type(self.size) == int || (type(self.size) == string && isQuantity(self.size)) ? (type(self.size) == int ? quantity('0').add(int(self.size)) : quantity(self.size)).compareTo(quantity('1Mi')) >= 0 && (type(self.size) == int ? quantity('0').add(int(self.size)) : quantity(self.size)).compareTo(quantity('64Ti')) <= 0 : true)"
                    message: must be from 1Mi to 64Ti
                    fieldPath: .size
                minItems: 1
                maxItems: 8
              networks:
                description: The network interfaces. One that names no bridge and no networkAttachmentDefinition is on the pod network. This field must be a list of 0 to 4 entries. It must have different names. It must not have both a bridge and a networkAttachmentDefinition. It must all have a bridge if one has, because the VM's pod is then on the network of its node. It must have at most one interface on the pod network. It can have ports only on the pod network. On other networks, clients reach all ports at the guest's own address. It must not repeat a port or the name of a port. It cannot be changed while the VM runs, because there is no hot plug. Set running to false first.
                type: array
                items:
                  type: object
                  required:
                  - name
                  properties:
                    name:
                      description: Name of the interface. This field must be 1 to 20 lower-case letters, digits or '-'.
                      type: string
                      maxLength: 20
                      pattern: "^[a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?$"
                    bridge:
                      description: Name of a Linux bridge that exists on the nodes. This field must be the name of a network interface.
                      type: string
                      maxLength: 15
                      pattern: "^[A-Za-z0-9][-A-Za-z0-9_.]*$"
                    networkAttachmentDefinition:
                      description: Name of a NetworkAttachmentDefinition of Multus in the same namespace. It must pass frames of any MAC address. This field must be the name of a NetworkAttachmentDefinition in the same namespace.
                      type: string
                      maxLength: 63
                      pattern: "^[a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?$"
                    mac:
                      description: "MAC address of the interface. The default is derived from the VM's UID and the name of the interface. This field must be a unicast address in lower case, such as 52:54:00:77:00:10."
                      type: string
                      maxLength: 17
                      pattern: "^[0-9a-f][02468ace](:[0-9a-f]{2}){5}$"
                    model:
                      description: "The network card that the guest sees. Virtio: The guest needs a driver for virtio-net. E1000: An emulated Intel card."
                      type: string
                      enum:
                      - Virtio
                      - E1000
                      default: Virtio
                    ports:
                      description: The ports of the guest that clients reach through the VM's Service. Only for the pod network. This field must be a list of 0 to 32 entries.
                      type: array
                      items:
                        type: object
                        required:
                        - port
                        properties:
                          name:
                            description: Name of the port in the Service. The default consists of port and protocol, such as 22-tcp. This field must be 1 to 15 lower-case letters, digits or '-', starting with a letter.
                            type: string
                            maxLength: 15
                            pattern: "^[a-z]([-a-z0-9]*[a-z0-9])?$"
                          port:
                            description: The port of the guest, and of the Service. This field must be from 1 to 65535.
                            type: integer
                            format: int32
                            minimum: 1
                            maximum: 65535
                          protocol:
                            description: "The transport protocol. TCP: Connections. UDP: Datagrams."
                            type: string
                            enum:
                            - TCP
                            - UDP
                            default: TCP
                          localPort:
                            description: "The port on 127.0.0.1 with `coloctl local`. The default is the guest's port, plus 10000 if that is below 1024. This field must be from 1 to 65535."
                            type: integer
                            format: int32
                            minimum: 1
                            maximum: 65535
                      maxItems: 32
                      default: []
                maxItems: 4
                default: []
              serviceType:
                description: "Type of the Service that the VM gets if it has ports. You can change it while the VM runs. ClusterIP: An address inside the cluster. NodePort: Also a port on each node. LoadBalancer: Also an address of the cluster's load balancer."
                type: string
                enum:
                - ClusterIP
                - NodePort
                - LoadBalancer
                default: ClusterIP
              cloudInit:
                description: Data for cloud-init in the guest. A change applies when the VM is started or restarted.
                type: object
                properties:
                  userData:
                    description: "User data, such as a text that starts with #cloud-config. Most of it takes effect only at the first boot. This field must be 0 to 16384 characters long. It must start with a header that cloud-init knows, such as #cloud-config or #!/bin/sh."
                    type: string
                    maxLength: 16384
                  networkData:
                    description: A network configuration of cloud-init, version 1 or 2. Without it, the guest uses DHCP on its first interface. This field must be 0 to 4096 characters long.
                    type: string
                    maxLength: 4096
                  sshKeys:
                    description: Public SSH keys for the image's default user, each as a line of authorized_keys. This field must be a list of 0 to 16 entries. It must be a list in which each entry is 0 to 2048 characters long. It contains a private key. Use the public key, whose file name ends with .pub. It must have public keys in OpenSSH's format, such as ssh-ed25519 AAAA... on one line.
                    type: array
                    items:
                      type: string
                      maxLength: 2048
                    maxItems: 16
                    default: []
                  secretName:
                    description: A Secret of this namespace with the keys userData, networkData or sshKeys. The operator reads it at each boot. This field must be the name of a Secret.
                    type: string
                    maxLength: 253
                    pattern: "^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$"
              protection:
                description: Behaviour of the VM if its node is lost.
                type: object
                properties:
                  mode:
                    description: "Level of protection. You can change it while the VM runs, unless it has booted with network offloads. Restart: The VM boots again on the other node of its disks. Lockstep: A secondary VM runs on the other node and continues. Open TCP connections survive."
                    type: string
                    enum:
                    - Restart
                    - Lockstep
                    default: Restart
                  suspended:
                    description: If true, a VM of mode Lockstep runs without its secondary VM. It is restarted if its node is lost. This field needs mode Lockstep.
                    type: boolean
                    default: false
                  checkpointInterval:
                    description: Longest time between two checkpoints in mode Lockstep. A packet that the guest sends causes one sooner. This field must be from 10ms to 1m.
                    type: string
                    maxLength: 64
                    pattern: "^(0|([0-9]{1,5}(\\.[0-9]{1,6})?h|[0-9]{1,7}(\\.[0-9]{1,6})?m|[0-9]{1,9}(\\.[0-9]{1,6})?s|[0-9]{1,12}(\\.[0-9]{1,6})?ms){1,4})$"
                    default: "1s"
                  comparePackets:
                    description: If true, a packet leaves without a checkpoint if both VMs have sent it. That is faster, but QEMU does not compare some answers to a client that reuses its port, so a failover can lose writes that they confirmed. A change replaces the secondary VM.
                    type: boolean
                    default: false
                  heartbeatTimeout:
                    description: Time for which the secondary VM may be silent before the primary VM continues without it. The loss of the primary's node is decided by the volumes, with their own spec.failover. This field must be from 1s to 5m.
                    type: string
                    maxLength: 64
                    pattern: "^(0|([0-9]{1,5}(\\.[0-9]{1,6})?h|[0-9]{1,7}(\\.[0-9]{1,6})?m|[0-9]{1,9}(\\.[0-9]{1,6})?s|[0-9]{1,12}(\\.[0-9]{1,6})?ms){1,4})$"
                    default: "3s"
                default: {}
              hostDevices:
                description: This field is not supported, because a device that is passed through cannot move to another node with the VM.
                type: array
                items:
                  type: object
                  x-kubernetes-preserve-unknown-fields: true
                maxItems: 64
            x-kubernetes-validations:
            - rule: "!self.shutdownTimeout.matches(r'^(0|([0-9]{1,5}(\\.[0-9]{1,6})?h|[0-9]{1,7}(\\.[0-9]{1,6})?m|[0-9]{1,9}(\\.[0-9]{1,6})?s|[0-9]{1,12}(\\.[0-9]{1,6})?ms){1,4})$') || duration(self.shutdownTimeout) >= duration('1s') && duration(self.shutdownTimeout) <= duration('1h')"
              message: must be from 1s to 1h
              fieldPath: .shutdownTimeout
            - rule: "!self.hangTimeout.matches(r'^(0|([0-9]{1,5}(\\.[0-9]{1,6})?h|[0-9]{1,7}(\\.[0-9]{1,6})?m|[0-9]{1,9}(\\.[0-9]{1,6})?s|[0-9]{1,12}(\\.[0-9]{1,6})?ms){1,4})$') || duration(self.hangTimeout) == duration('0') || duration(self.hangTimeout) >= duration('15s') && duration(self.hangTimeout) <= duration('1h')"
              message: must be 0 (never) or from 15s to 1h
              fieldPath: .hangTimeout
            - rule: "type(self.memory) == int || (type(self.memory) == string && isQuantity(self.memory)) ? (type(self.memory) == int ? quantity('0').add(int(self.memory)) : quantity(self.memory)).compareTo(quantity('16Mi')) >= 0 && (type(self.memory) == int ? quantity('0').add(int(self.memory)) : quantity(self.memory)).compareTo(quantity('1Ti')) <= 0 : true"
              message: must be from 16Mi to 1Ti
              fieldPath: .memory
            - rule: "!self.protection.checkpointInterval.matches(r'^(0|([0-9]{1,5}(\\.[0-9]{1,6})?h|[0-9]{1,7}(\\.[0-9]{1,6})?m|[0-9]{1,9}(\\.[0-9]{1,6})?s|[0-9]{1,12}(\\.[0-9]{1,6})?ms){1,4})$') || duration(self.protection.checkpointInterval) >= duration('10ms') && duration(self.protection.checkpointInterval) <= duration('1m')"
              message: must be from 10ms to 1m
              fieldPath: .protection.checkpointInterval
            - rule: "!self.protection.heartbeatTimeout.matches(r'^(0|([0-9]{1,5}(\\.[0-9]{1,6})?h|[0-9]{1,7}(\\.[0-9]{1,6})?m|[0-9]{1,9}(\\.[0-9]{1,6})?s|[0-9]{1,12}(\\.[0-9]{1,6})?ms){1,4})$') || duration(self.protection.heartbeatTimeout) >= duration('1s') && duration(self.protection.heartbeatTimeout) <= duration('5m')"
              message: must be from 1s to 5m
              fieldPath: .protection.heartbeatTimeout
            - rule: "self.protection.mode != 'Lockstep' || self.cpu.cores <= 8"
              message: must be at most 8 in mode Lockstep
              fieldPath: .cpu.cores
            - rule: "self.protection.mode != 'Lockstep' || !((has(self.cpu.model) ? self.cpu.model : 'qemu64') in ['host', 'max'])"
              message: must be a named model in mode Lockstep, because passthrough of the node's processor makes the two VMs differ
              fieldPath: .cpu.model
            - rule: "self.disks.all(a, self.disks.exists_one(b, a.name == b.name || (has(a.volume) && has(b.volume) && a.volume == b.volume)))"
              message: must have different names and different volumes
              fieldPath: .disks
            - rule: "self.disks.all(d, has(d.size) || (has(d.volume) && !has(d.source) && !has(d.storagePool)))"
              message: must each have a size, or else a volume without source and storagePool
              fieldPath: .disks
            - rule: "self.disks.all(d, !has(d.source) || ([has(d.source.url), has(d.source.nbd), has(d.source.volume), has(d.source.pvc)].filter(isSet, isSet).size() <= 1))"
              message: "must have valid sources: source must have at most one of url, nbd, volume and pvc"
              fieldPath: .disks
            - rule: "self.disks.all(d, !has(d.source) || (!has(d.source.checksum) || has(d.source.url) || has(d.source.nbd)))"
              message: "must have valid sources: source.checksum needs source.url or source.nbd"
              fieldPath: .disks
            - rule: "self.disks.all(d, !has(d.source) || (!has(d.source.format) || has(d.source.url)))"
              message: "must have valid sources: source.format needs source.url"
              fieldPath: .disks
            - rule: "self.disks.all(d, !has(d.source) || (!has(d.source.secretName) || has(d.source.url)))"
              message: "must have valid sources: source.secretName needs source.url"
              fieldPath: .disks
            - rule: "self.networks.all(a, self.networks.exists_one(b, a.name == b.name))"
              message: must have different names
              fieldPath: .networks
            - rule: "self.networks.all(n, !has(n.bridge) || !has(n.networkAttachmentDefinition))"
              message: must not have both a bridge and a networkAttachmentDefinition
              fieldPath: .networks
            - rule: "self.networks.all(n, has(n.bridge)) || self.networks.all(n, !has(n.bridge))"
              message: must all have a bridge if one has, because the VM's pod is then on the network of its node
              fieldPath: .networks
            - rule: "self.networks.filter(n, !has(n.bridge) && !has(n.networkAttachmentDefinition)).size() <= 1"
              message: must have at most one interface on the pod network
              fieldPath: .networks
            - rule: "self.networks.all(n, n.ports.size() == 0 || !has(n.bridge) && !has(n.networkAttachmentDefinition))"
              message: can have ports only on the pod network. On other networks, clients reach all ports at the guest's own address
              fieldPath: .networks
            - rule: "self.networks.all(n, n.ports.all(a, n.ports.exists_one(b, a.port == b.port && a.protocol == b.protocol || has(a.name) && has(b.name) && a.name == b.name)))"
              message: must not repeat a port or the name of a port
              fieldPath: .networks
            - rule: "!has(self.cloudInit) || !has(self.cloudInit.userData) || self.cloudInit.userData.matches(r'(?i)^[\\s\\p{Cf}]*($|#!|#cloud-config|#cloud-boothook|#include|#part-handler|## template: jinja|#ps1|rem cmd|content-type:|mime-version:|from nobody )')"
              message: "must start with a header that cloud-init knows, such as #cloud-config or #!/bin/sh"
              fieldPath: .cloudInit.userData
            - rule: "!has(self.cloudInit) || self.cloudInit.sshKeys.all(k, !k.matches(r'PRIVATE KEY--|PuTTY-User-Key-File'))"
              message: contains a private key. Use the public key, whose file name ends with .pub
              fieldPath: .cloudInit.sshKeys
            - rule: "!has(self.cloudInit) || self.cloudInit.sshKeys.all(k, k.matches(r'(ssh|ecdsa)-\\S{1,40}[ \\t]+AAAA[A-Za-z0-9+/]{60}'))"
              message: must have public keys in OpenSSH's format, such as ssh-ed25519 AAAA... on one line
              fieldPath: .cloudInit.sshKeys
            - rule: "!self.protection.suspended || !(self.protection.mode != 'Lockstep')"
              message: needs mode Lockstep
              fieldPath: .protection.suspended
            - rule: "!self.running || !oldSelf.running || self.cpu.cores == oldSelf.cpu.cores && (has(self.cpu.model) ? self.cpu.model : 'qemu64') == (has(oldSelf.cpu.model) ? oldSelf.cpu.model : 'qemu64')"
              message: cannot be changed while the VM runs, because there is no hot plug. Set running to false first
              fieldPath: .cpu
            - rule: "!self.running || !oldSelf.running || self.firmware == oldSelf.firmware"
              message: cannot be changed while the VM runs, because there is no hot plug. Set running to false first
              fieldPath: .firmware
            - rule: "!self.running || !oldSelf.running || self.memory == oldSelf.memory"
              message: cannot be changed while the VM runs, because there is no hot plug. Set running to false first
              fieldPath: .memory
            - rule: "!self.running || !oldSelf.running || (self.disks.map(d, d.name) == oldSelf.disks.map(d, d.name) && self.disks.all(a, oldSelf.disks.exists(b, a.name == b.name && a.device == b.device && (has(a.volume) ? has(b.volume) && a.volume == b.volume : !has(b.volume)))))"
              message: must keep their order, names, volumes and devices while the VM runs, because there is no hot plug. Set running to false first
              fieldPath: .disks
            - rule: "has(self.hardwareVersion) || (has(self.hardwareVersion) ? self.hardwareVersion : !has(self.cloudInit) && self.firmware == 'Bios' && self.disks.all(d, d.device == 'Virtio' && !has(d.size)) && self.networks.all(n, has(n.bridge) || has(n.networkAttachmentDefinition)) ? 1 : 2) == (has(oldSelf.hardwareVersion) ? oldSelf.hardwareVersion : !has(oldSelf.cloudInit) && oldSelf.firmware == 'Bios' && oldSelf.disks.all(d, d.device == 'Virtio' && !has(d.size)) && oldSelf.networks.all(n, has(n.bridge) || has(n.networkAttachmentDefinition)) ? 1 : 2)"
              message: "must be set, because this change would alter its default. `kubectl colo vm status` shows the present version"
              fieldPath: .hardwareVersion
            - rule: "!self.running || !oldSelf.running || self.networks == oldSelf.networks"
              message: cannot be changed while the VM runs, because there is no hot plug. Set running to false first
              fieldPath: .networks
            - rule: "!has(self.hostDevices)"
              message: is not supported, because a device that is passed through cannot move to another node with the VM
              fieldPath: .hostDevices
          status:
            description: Current state of the VM. The operator writes it.
            type: object
            properties:
              phase:
                description: Summary of the VM's state. It is not updated while no operator runs.
                type: string
                enum:
                - Pending
                - Starting
                - Protected
                - NotProtected
                - FailingOver
                - Stopping
                - Stopped
              reason:
                description: Machine-readable reason for the phase, such as NeedsSecondNode.
                type: string
              message:
                description: "Explanation of the phase, such as \"Not protected: needs a second node\"."
                type: string
              record:
                description: The record decides which VM may run. Do not edit it.
                type: object
                properties:
                  revision:
                    description: Increases with each change. A keeper ignores orders of a lower revision.
                    type: integer
                    format: int64
                  term:
                    description: Increases each time the VM boots or a secondary VM takes over.
                    type: integer
                    format: int64
                  lastToken:
                    description: The token of the newest instance.
                    type: integer
                    format: int64
                  machine:
                    description: The hardware with which the VM has booted.
                    type: object
                    properties:
                      image:
                        description: The container image with QEMU. Empty without Kubernetes.
                        type: string
                      hardwareVersion:
                        description: The set of virtual devices.
                        type: integer
                        format: int32
                      firmware:
                        description: "The firmware that boots the guest. Bios: SeaBIOS. Uefi: OVMF, without Secure Boot."
                        type: string
                        enum:
                        - Bios
                        - Uefi
                      offloads:
                        description: If true, the network cards use vhost and offloads. Such a VM must boot again before it can run in lockstep.
                        type: boolean
                      hasSeed:
                        description: If true, the VM has a disk with data for cloud-init.
                        type: boolean
                      cpu:
                        description: The virtual processor.
                        type: object
                        properties:
                          cores:
                            description: Number of virtual processors.
                            type: integer
                            format: int32
                          model:
                            description: A CPU model of QEMU that both nodes support, such as Skylake-Server-v4 or EPYC-v4. The default is x86-64-v2, or qemu64 for hardware version 1.
                            type: string
                      memory:
                        description: Memory of the guest.
                        anyOf:
                        - type: integer
                        - type: string
                        x-kubernetes-int-or-string: true
                      disks:
                        description: The disks.
                        type: array
                        items:
                          type: object
                          required:
                          - name
                          - volume
                          - uid
                          properties:
                            name:
                              description: Name of the disk.
                              type: string
                            volume:
                              description: Name of the volume.
                              type: string
                            uid:
                              description: UID of the volume.
                              type: string
                            device:
                              description: "The device that the guest sees. Virtio: The guest needs a driver for virtio-blk. Sata: An emulated SATA disk, for a guest without that driver. Cdrom: A read-only SATA drive, for an ISO image."
                              type: string
                              enum:
                              - Virtio
                              - Sata
                              - Cdrom
                            term:
                              description: The volume's last term that the VM has used. If a later one discards writes, the VM boots again.
                              type: integer
                              format: int64
                      networks:
                        description: The network interfaces, each with its MAC address.
                        type: array
                        items:
                          type: object
                          required:
                          - name
                          properties:
                            name:
                              description: Name of the interface.
                              type: string
                            bridge:
                              description: Name of a Linux bridge that exists on the nodes.
                              type: string
                            networkAttachmentDefinition:
                              description: Name of a NetworkAttachmentDefinition of Multus in the same namespace. It must pass frames of any MAC address.
                              type: string
                            mac:
                              description: MAC address of the interface. The default is derived from the VM's UID and the name of the interface.
                              type: string
                            model:
                              description: "The network card that the guest sees. Virtio: The guest needs a driver for virtio-net. E1000: An emulated Intel card."
                              type: string
                              enum:
                              - Virtio
                              - E1000
                            ports:
                              description: The ports of the guest that clients reach through the VM's Service. Only for the pod network.
                              type: array
                              items:
                                type: object
                                required:
                                - port
                                properties:
                                  name:
                                    description: Name of the port in the Service. The default consists of port and protocol, such as 22-tcp.
                                    type: string
                                  port:
                                    description: The port of the guest, and of the Service.
                                    type: integer
                                    format: int32
                                  protocol:
                                    description: "The transport protocol. TCP: Connections. UDP: Datagrams."
                                    type: string
                                    enum:
                                    - TCP
                                    - UDP
                                  localPort:
                                    description: "The port on 127.0.0.1 with `coloctl local`. The default is the guest's port, plus 10000 if that is below 1024."
                                    type: integer
                                    format: int32
                  primary:
                    description: The instance that is connected to the network and writes to the disks.
                    type: object
                    required:
                    - node
                    - token
                    properties:
                      node:
                        description: Name of the node.
                        type: string
                      token:
                        description: Identifies the instance. It is also the fencing token with which the instance opens the disks.
                        type: integer
                        format: int64
                      creationTime:
                        description: Time at which the instance was recorded.
                        type: string
                        format: date-time
                      stage:
                        description: "Progress of the instance. Launching: Its keeper has not answered yet. Started: Its keeper has answered. InSync: It is a secondary that may take over."
                        type: string
                        enum:
                        - Launching
                        - Started
                        - InSync
                  secondary:
                    description: The instance that follows the primary in mode Lockstep.
                    type: object
                    required:
                    - node
                    - token
                    properties:
                      node:
                        description: Name of the node.
                        type: string
                      token:
                        description: Identifies the instance. It is also the fencing token with which the instance opens the disks.
                        type: integer
                        format: int64
                      creationTime:
                        description: Time at which the instance was recorded.
                        type: string
                        format: date-time
                      stage:
                        description: "Progress of the instance. Launching: Its keeper has not answered yet. Started: Its keeper has answered. InSync: It is a secondary that may take over."
                        type: string
                        enum:
                        - Launching
                        - Started
                        - InSync
                  failover:
                    description: The failover that is in progress.
                    type: object
                    required:
                    - node
                    properties:
                      node:
                        description: The node on which the VM continues.
                        type: string
                      reason:
                        description: Cause of the failover.
                        type: string
                      startTime:
                        description: Time at which the failover was decided. The loss of a node was earlier, by the heartbeat timeout of the volumes.
                        type: string
                        format: date-time
                      reboots:
                        description: True if the guest boots again. False if the secondary VM takes over.
                        type: boolean
                      duration:
                        description: Time from the decision until the VM ran on the new node.
                        type: string
                  lastFailover:
                    description: The last completed failover.
                    type: object
                    required:
                    - node
                    properties:
                      node:
                        description: The node on which the VM continues.
                        type: string
                      reason:
                        description: Cause of the failover.
                        type: string
                      startTime:
                        description: Time at which the failover was decided. The loss of a node was earlier, by the heartbeat timeout of the volumes.
                        type: string
                        format: date-time
                      reboots:
                        description: True if the guest boots again. False if the secondary VM takes over.
                        type: boolean
                      duration:
                        description: Time from the decision until the VM ran on the new node.
                        type: string
                  shutdownTime:
                    description: Time at which the guest was requested to shut down.
                    type: string
                    format: date-time
                  primaryFailure:
                    description: The reason why the last primary ended.
                    type: object
                    properties:
                      message:
                        description: Description of the failure.
                        type: string
                      time:
                        description: Time of the failure.
                        type: string
                        format: date-time
                      count:
                        description: Number of failures in a row. The wait before the next attempt doubles with each.
                        type: integer
                        format: int32
                  secondaryFailure:
                    description: The reason why the last secondary ended. Absent once the VM is protected again.
                    type: object
                    properties:
                      message:
                        description: Description of the failure.
                        type: string
                      time:
                        description: Time of the failure.
                        type: string
                        format: date-time
                      count:
                        description: Number of failures in a row. The wait before the next attempt doubles with each.
                        type: integer
                        format: int32
                  lastRequest:
                    description: Result of the last request of a user. Its time is that of the request.
                    type: object
                    required:
                    - verb
                    properties:
                      verb:
                        description: "The kind of request: switchover, checkpoint, failover, resync or verify. For a VM: failover or test-failover."
                        type: string
                      outcome:
                        description: "Outcome of the request. Accepted: The request is in progress. A VM's request keeps this outcome, and record.lastFailover has its result. Fulfilled: The request is complete. Refused: The operator rejected the request and changed nothing. Failed: The operator accepted the request but could not complete it."
                        type: string
                        enum:
                        - Accepted
                        - Fulfilled
                        - Refused
                        - Failed
                      message:
                        description: Explanation of the outcome.
                        type: string
                      time:
                        description: Time of the outcome. For a VM, the time of the request.
                        type: string
                        format: date-time
              checkpoint:
                description: The checkpoints of mode Lockstep. Absent without a secondary VM.
                type: object
                properties:
                  sequence:
                    description: Number of checkpoints that the primary's keeper has seen with this secondary VM.
                    type: integer
                    format: int64
                  lastPause:
                    description: Time for which the last checkpoint paused the primary VM.
                    type: string
              addresses:
                description: The guest's IP addresses. Present only while its guest agent runs.
                type: array
                items:
                  type: string
              conditions:
                description: The conditions Ready and Protected.
                type: array
                items:
                  type: object
                  required:
                  - type
                  - status
                  - reason
                  properties:
                    type:
                      description: Name of the condition.
                      type: string
                    status:
                      description: True, False or Unknown.
                      type: string
                      enum:
                      - "True"
                      - "False"
                      - Unknown
                    reason:
                      description: Machine-readable reason in CamelCase.
                      type: string
                    message:
                      description: Human-readable explanation.
                      type: string
                    lastTransitionTime:
                      description: Time of the last change of the status. A new reason or message does not change it.
                      type: string
                      format: date-time
                    observedGeneration:
                      description: The metadata.generation on which this condition is based.
                      type: integer
                      format: int64
                x-kubernetes-list-type: map
                x-kubernetes-list-map-keys:
                - type
              observedGeneration:
                description: The metadata.generation on which this status is based.
                type: integer
                format: int64
        x-kubernetes-validations:
        - rule: "self.spec.protection.mode != 'Lockstep' || oldSelf.spec.protection.mode == 'Lockstep' || !self.spec.running || !oldSelf.spec.running || !oldSelf.?status.?record.?machine.?offloads.orValue(false)"
          message: cannot become Lockstep while the VM runs with network offloads, whose packets QEMU cannot hold. Set running to false first
          fieldPath: .spec.protection.mode
