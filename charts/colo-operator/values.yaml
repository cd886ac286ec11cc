# All values with their defaults. values.schema.json rejects unknown keys. `make reference` copies the comments into
# docs/reference/helm-values.md, so each value needs one.

nameOverride: ""                  # replaces the chart's name in the names and labels of objects
fullnameOverride: ""              # replaces the whole prefix of the objects' names

image:
  # The images come from one Dockerfile: <repository>-operator, <repository>-agent and, for vm.enabled, <repository>-vm.
  # They are not published. Push them to your own registry (docs/install.md).
  repository: ghcr.io/colo-operator/colo
  tag: ""                         # empty: the chart's appVersion
  digest:                         # sha256:...; overrides the tag
    operator: ""                  # digest of the operator's image
    agent: ""                     # digest of the agent's image
    vm: ""                        # digest of the VMs' image
  pullPolicy: IfNotPresent        # when the kubelet pulls the images
imagePullSecrets: []              # credentials of a private registry: [{name: ...}]

commonLabels: {}                  # labels for every object of the chart
commonAnnotations: {}             # annotations for every object of the chart

# The labels of the nodes that hold copies, such as {colo.dev/storage: "true"}. Empty: all nodes. The others need no pool, and can run
# pods with claims. The operator's replicas then never share a node (docs/two-servers.md).
storageNodeSelector: {}
# A network for replication, as subnets or interfaces, such as 10.10.0.0/24 or eth1. Empty: the nodes' usual network.
# The annotation colo.dev/replication-network on a Node overrides it (docs/replication-network.md).
replicationNetwork: ""

operator:
  replicas: 2                     # one is the leader; the other takes over if the leader's node fails
  # Namespaces whose volumes the operator manages; empty: all. This does not limit claims. With csi.enabled, the chart adds its
  # own namespace.
  watchNamespaces: []
  # A leader that does not renew its Lease for this long is replaced. If it ran on a failed primary's node, this delays the
  # failover.
  leaderLease: 6s
  deletionGrace: 5m               # how long the deletion of a volume waits for a dead node or pool
  workers: 32                     # maximum number of concurrent reconciles
  logFormat: json                 # json | text. The format of log lines
  port: 8080                      # serves /metrics, /healthz and /readyz
  extraArgs: []                   # more flags (docs/reference/flags.md)
  priorityClassName: system-cluster-critical  # priority class of the pods
  resources:                      # requests and limits of the operator's container
    requests: {cpu: 50m, memory: 128Mi}
    limits: {memory: 512Mi}
  nodeSelector: {kubernetes.io/os: linux}  # the nodes on which the pods may run
  # Kubernetes replaces an operator pod 30 seconds after it marks its node as failed.
  tolerations:
    - {key: node.kubernetes.io/unreachable, operator: Exists, effect: NoExecute, tolerationSeconds: 30}
    - {key: node.kubernetes.io/not-ready, operator: Exists, effect: NoExecute, tolerationSeconds: 30}
  affinity: {}                    # empty: the replicas prefer different nodes
  podLabels: {}                   # more labels for the pods
  podAnnotations: {}              # more annotations for the pods

agent:
  # Storage pools. Each maps a name for spec.storagePool to a directory on the node. The container mounts it at the same path, so that
  # messages name paths that exist on the node.
  pools:
    - name: default               # the name for spec.storagePool
      path: /var/lib/colo/default  # the directory that holds the copies
      # The container mounts this parent instead, so that it starts even if the pool's disk is dead. Omit it if the path is a symbolic link.
      mount: /var/lib/colo
      type: DirectoryOrCreate     # Directory (without mount): the agent does not start if the path is missing, such as on an unmounted disk
      overcommit: 1               # above 1, the pool is thin: its copies may have this multiple of its size (docs/sizing.md)
      # With less free space, such as 50Gi or 10%, it gets no new copy. On the kubelet's filesystem, copies also leave this much.
      minFree: ""                 # empty: 15% if it is thin or on that filesystem, otherwise none
  # HostToContainer: the agent sees a disk that is mounted later. None is for nodes whose mounts are not shared. The agent then restarts.
  poolPropagation: HostToContainer
  # A directory on the root disk. The agent notes each pool's disk there, to reject a pool whose disk is not mounted.
  stateDirectory: /var/lib/colo-agent
  # A directory on a tmpfs of the node, for checkpoint buffers with medium Memory and for the notes of failed flushes.
  # Both must survive the agent's pod.
  memoryBuffer:
    path: /dev/shm/colo           # must be on a tmpfs
  runDirectory: /run/colo         # guests find their disks as unix sockets under <runDirectory>/sockets
  # Agents use the host network, so that disks do not depend on the pod network and keep their addresses after a restart.
  listenAddress: 0.0.0.0          # includes IPv6 if Kubernetes knows an IPv6 address of the node
  ports:
    grpc: 9540                    # host port for the operator's calls
    replication: 9541             # host port for other agents
    guest: 9542                   # host port for guestTcp
    metrics: 9543                 # host port for metrics and health checks
    link: 9544                    # host port for the probes (UDP) and the VMs' memory (TCP) of a replicationNetwork
  # Also serves the disks over TCP, for guests in the pod network. Implies guestSocket.anyNode.
  # One Service (status.endpoint.tcp) leads to the agent of the guest's own node.
  guestTcp:
    enabled: false                # opens the port and creates the Service
    listenAddress: 0.0.0.0        # the address on which agents accept guests
    # auto: unless tls.mode is none, a guest needs a certificate for NAME.NAMESPACE.colo-guest from the agents' CA.
    # It verifies the server name colo-agent (QEMU: tls-hostname).
    # none: NBD has no authentication, so any client that reaches the port can read and write the disks.
    tls: auto                     # auto | required | none
  # Permissions of the unix sockets for your own NBD guests. Claims and ProtectedVirtualMachines need none of these.
  guestSocket:
    group: null                   # a group ID, whose members on a node can open the disks there. null: only root
    mode: "0660"                  # permission bits, in octal
    # false: a guest can open a disk on the nodes of its copies.
    # true: on any node. Every agent, and the sockets' group on every node, can then read and write each volume that no pod uses.
    anyNode: false
  # The servers from which an agent may fill a volume (docs/filling.md). Tenants choose the address, and the agent is in the host network.
  source:
    deny: []                      # more networks to deny, beside private ones and those of nodes, pods and Services
    allow: []                     # exceptions, such as 10.1.2.3/32 for your mirror. The ports of the agents are never allowed
    proxy: ""                     # http://HOST:PORT, for images
    proxySecret: ""               # instead: a Secret whose key url is http://USER:PASSWORD@HOST:PORT
    noProxy: []                   # domains, addresses and networks that are reached directly
    caConfigMap: ""               # a ConfigMap whose key ca.crt has additional authorities for images
    # true: qemu-img, tar and the decompressors run without their empty root, so only file modes protect the agent's files.
    # Without csi.enabled they then also share the node's network, and only this lets you import images that need them.
    sharedRoot: false
  logFormat: json                 # json | text. The format of log lines
  extraArgs: []                   # more flags (docs/reference/flags.md)
  priorityClassName: system-node-critical  # priority class of the pods
  # The agent has no memory limit, because tmpfs pages count against the container that first wrote them.
  resources:
    requests: {cpu: 100m, memory: 256Mi}
  nodeSelector: {kubernetes.io/os: linux}  # the nodes on which the pods may run
  # The agent tolerates all taints, because a cordoned, drained or tainted node still holds copies.
  tolerations:
    - operator: Exists
  affinity: {}                    # affinity of the pods
  updateStrategy:
    type: RollingUpdate           # with OnDelete, an agent is upgraded when you delete its pod
    maxUnavailable: 1             # a higher number could stop all copies of a volume
  minReadySeconds: 5              # how long a new agent must be ready before an upgrade continues
  terminationGracePeriodSeconds: 40  # time for an agent to flush and close its copies
  podLabels: {}                   # more labels for the pods
  podAnnotations: {}              # more annotations for the pods
  # The agent runs as root (it owns the disks in the pools). It is privileged if csi.enabled.
  # Otherwise it has only the capabilities to run image converters as another user.
  securityContext: {}             # merged over the default

# The CSI driver csi.colo.dev, which gives volumes to pods through PersistentVolumeClaims.
csi:
  enabled: true                   # installs the driver and the keepers, which need privileged pods
  # The operator taints a dead node and deletes its pods that use our claims, so that they start elsewhere within seconds.
  # It also replaces pods whose mount has failed for good. false: you delete such pods yourself.
  freePodsOfLostNodes: true
  # builtin: the operator provisions and grows volumes. sidecars: the stock external-provisioner and external-resizer do, in its pod.
  # With sidecars, claims cannot use an ImageSource. The tests do not run these images.
  controllers: builtin            # builtin | sidecars
  provisionerSidecar:             # only for sidecars
    image: registry.k8s.io/sig-storage/csi-provisioner:v5.2.0@sha256:d5e46da8aff7d73d6f00c761dae94472bcda6e78f4f17b3802dc89d44de0111b  # the external-provisioner
    resources:                    # requests and limits of its container
      requests: {cpu: 10m, memory: 64Mi}
  resizerSidecar:                 # only for sidecars
    image: registry.k8s.io/sig-storage/csi-resizer:v1.13.2@sha256:8ddd178ba5d08973f1607f9b84619b58320948de494b31c9d7cd5375b316d6d4  # the external-resizer
    resources:                    # requests and limits of its container
      requests: {cpu: 10m, memory: 64Mi}
  # Kubernetes does not allow changes to reclaimPolicy, volumeBindingMode and parameters.
  # Delete the StorageClass before such an upgrade. Its volumes stay.
  storageClass:
    create: true                  # creates a StorageClass for the driver
    name: colo                    # the storageClassName for claims
    default: false                # true: claims without a class use this one
    mountOptions: []              # mount options of the filesystems
    reclaimPolicy: Delete         # Retain keeps the volume when its claim is deleted
    volumeBindingMode: WaitForFirstConsumer   # Immediate creates the volume before the pod's node is known
    # Fields of a volume's spec, such as {storagePool: fast, resync.maxBytesPerSecond: "100000000", csi.storage.k8s.io/fstype: xfs}.
    # The default of storagePool is the first of agent.pools. A cluster of one node needs {replicas: "1"}. See docs/claims.md.
    parameters: {}
  # The chart creates these classes only if the cluster has their CRDs. After you install those, run helm upgrade.
  snapshotClass:
    create: true                  # creates a VolumeSnapshotClass and a VolumeGroupSnapshotClass for the driver
    name: colo                    # the name of both
    default: true                 # snapshots of our claims that name no class use this one
    deletionPolicy: Delete        # Retain keeps the snapshot when its VolumeSnapshot is deleted
    parameters: {}                # such as {backupTarget: s3, keepLocal: "false"}. See docs/claims.md
  kubeletDirectory: /var/lib/kubelet    # the kubelet's --root-dir
  # This value, lockMemory and ioFlusher keep volumes moving on a node that is short of memory.
  maxDirtyMiB: 32                 # limits the written data of one volume that may wait in the page cache
  lockMemory: true                # the agent's pages are never evicted (mlockall)
  ioFlusher: true                 # the agent's allocations never wait for its own volumes (PR_SET_IO_FLUSHER)
  keeper:
    # A kubelet cannot exit while it waits for a volume whose agent is down, and then no kubelet can start the agent.
    # After this timeout the keeper fails the node's devices to end that wait. By default, Kubernetes has evicted their pods by then.
    hungKubelet:
      timeoutSeconds: 360         # 0 waits for ever, and lets the keeper delay a shutdown of its node by a minute
      healthzPort: 10248          # the kubelet's healthzPort. If it has closed, a stopped keeper exits at once
    # For each of its two containers. A limit could end fsck, or the keeper that holds the devices.
    resources:
      requests: {cpu: 5m, memory: 32Mi}

# ProtectedVirtualMachines. Their pods run in the chart's namespace. The operator may then create pods there, so its token is as powerful
# as root on every node (docs/security.md).
vm:
  enabled: false                  # runs VMs. Without it, an admission policy refuses new ones
  accelerator: kvm                # kvm | tcg | auto. The emulator tcg does not isolate guests. auto uses it if KVM cannot run a guest
  allowedBridges: []              # the bridges of the nodes to which the VMs of all namespaces may connect, without a vlan or trunk
  # Such as [{bridge: br0, namespaces: [shop], vlans: "10,20-29"}]. "*" is every namespace. Without vlans: cards without a vlan or trunk.
  bridgeGrants: []                # which namespaces may use which bridge and VLANs (docs/vms/networks.md)
  serviceSubnets: []              # the IPv4 subnets of those bridges and of Multus. Only guests in them can be the endpoint of a Service
  accessApi: auto                 # auto | true | false. The API for console, vnc, ssh, upload, snapshot export and graphs (docs/vms/access.md). auto: if vm.enabled and rbac.create
  # The resource of a device plugin, such as devices.kubevirt.io/kvm.
  kvmResource: ""                 # empty: QEMU starts in a privileged container, unless the accelerator is tcg
  # The resource of a device plugin, such as devices.kubevirt.io/tun.
  tunResource: ""                 # empty: the pods mount /dev/net/tun from the node, which the container runtime must allow
  # The priority class of the VMs' pods. It must not be a critical one, or a node's shutdown stops the agent under its VMs.
  priorityClassName: ""           # empty: the chart creates a high one, which no other namespace may use

# Backups of snapshots to S3 (docs/backups.md).
backup:
  # Each target gets a Deployment of colo-backup: {offsite: {bucket: ..., endpoint: ..., secret: ...}}.
  # Instead of a bucket, it can have nfs: {server: ..., path: ...} or claim: NAME. docs/backups.md lists the keys.
  targets: {}
  # An existing Secret with tls.crt, tls.key and ca.crt for the DNS name colo-backup.
  tlsSecret: ""                   # empty: tls.mode provides the certificate

serviceAccounts:
  operator: {name: "", annotations: {}}  # the operator's account; an empty name is derived from the release
  agent: {name: "", annotations: {}}  # the same for the agents
  keeper: {name: "", annotations: {}}  # the same for the keepers

# What some distributions need (docs/clusters.md). Each is auto, true or false. `helm template` cannot detect the cluster.
cluster:
  criticalPodQuota: auto          # a ResourceQuota that admits the critical priority classes. auto: on GKE
  sccRole: auto                   # a Role for the SecurityContextConstraints `privileged`. auto: on OpenShift
  fixedIds: auto                  # the operator and the drain guards run as 65532. false: the cluster assigns IDs. auto: not on OpenShift

tls:
  # Mutual TLS between the operator and the agents, and between the agents. They reload rotated certificates without a restart.
  #   managed:     The operator creates the CA, signs a certificate for each node, and renews all.
  #   certManager: cert-manager issues the certificates, and all agents share one. Without issuerRef, the chart creates a CA.
  #   none:        No encryption and no authentication. Use this only in an isolated network.
  #   selfSigned:  Deprecated. It means managed.
  mode: managed
  # A directory on each node in which you provide tls.crt, tls.key and ca.crt for the DNS name NODE.colo-agent. Agent certificates without
  # a node name are then rejected. If this is empty, tls.mode provides the agents' certificates.
  agentHostPath: ""
  # An issuer of cert-manager: {name: ..., kind: ClusterIssuer, group: cert-manager.io}.
  # Use an issuer whose whole chain signs only for this installation, because agents accept every certificate under the root. One with the
  # DNS name colo-operator controls every agent. One with colo-agent can read and write copies.
  issuerRef: {}
  duration: 2160h                 # certManager: how long a certificate is valid
  renewBefore: 720h               # certManager: how long before its end a certificate is renewed

monitoring:
  podMonitor:                     # needs the CRDs of Prometheus Operator
    enabled: false                # lets Prometheus scrape the operator and the agents
    interval: 30s                 # time between scrapes
    labels: {}                    # labels that your podMonitorSelector requires
  prometheusRule:
    enabled: false                # installs the alerts; needs the CRDs of Prometheus Operator
    labels: {}                    # labels that your ruleSelector requires
    disabled: []                  # names of alerts to disable
    docsUrl: http://localhost:4173   # the address of the manual, for the runbook_url of each alert
  dashboards:                     # ConfigMaps for Grafana's dashboard sidecar
    enabled: false                # installs the dashboards
    labels: {grafana_dashboard: "1"}  # labels by which the sidecar finds them
    annotations: {}               # annotations of the ConfigMaps, such as a folder for the sidecar

crds:
  install: true                   # installs the CRDs. `helm uninstall` keeps them, because deleting them would delete every volume and VM

rbac:
  create: true                    # creates the roles and their bindings
  # Adds volumes and VMs to the ClusterRoles view, edit and admin.
  aggregate: true

# Limits each agent to its own Lease, and to the secondary's state of the volumes whose primary is on its node.
# If you disable this, the token of one agent can make any node the primary of any volume, and so overwrite or stop every disk.
admissionPolicy:
  enabled: true                   # installs the ValidatingAdmissionPolicies

kubevirt:
  freeze: false                   # allows the operator to freeze guests at a checkpoint (spec.checkpoint.quiesce: GuestAgent)

# Makes a drain wait while its node holds the last usable copy of a volume, and keeps autoscalers from removing nodes with copies.
drainGuard:
  enabled: true                   # runs the guards (docs/tasks/drain-a-node.md)

podDisruptionBudget:
  enabled: true                   # creates a budget for the operator's pods
  maxUnavailable: 1               # operator pods only. minAvailable is not offered, because with one replica it would block every drain

networkPolicy:
  # Creates policies for the operator, the backup pods, and the VMs' pods unless they use a bridge. A NetworkPolicy does not apply to
  # pods on the host network.
  enabled: false
  metricsFrom: []                 # peers that may scrape; empty: all
  vmPortsFrom: []                 # peers that may reach the declared ports of VMs; empty: all

priorityClassName: ""             # overrides operator.priorityClassName and agent.priorityClassName
