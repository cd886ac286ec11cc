# Generated from src/Colo.Contracts by `make crds`. Do not edit.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: replicatedvolumes.colo.dev
spec:
  group: colo.dev
  names:
    kind: ReplicatedVolume
    listKind: ReplicatedVolumeList
    plural: replicatedvolumes
    singular: replicatedvolume
    shortNames:
    - rvol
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
    - name: Updated
      type: date
      jsonPath: .status.lastUpdateTime
      description: Age of the status. It keeps growing while no operator runs.
    - name: Phase
      type: string
      jsonPath: .status.phase
    - name: Primary
      type: string
      jsonPath: .status.currentPrimary
    - name: Secondary
      type: string
      jsonPath: .status.currentSecondary
    - name: Sync
      type: string
      jsonPath: .status.secondaryState
      description: State of the secondary.
    - name: Checkpoint
      type: date
      jsonPath: .status.checkpoint.lastTime
      description: Time since the last checkpoint.
    - name: Size
      type: string
      jsonPath: .status.size
    - name: Age
      type: date
      jsonPath: .metadata.creationTimestamp
    - name: Mode
      type: string
      jsonPath: .spec.mode
      priority: 1
    - name: Pool
      type: string
      jsonPath: .spec.storagePool
      priority: 1
    - name: Term
      type: integer
      jsonPath: .status.term
      priority: 1
    - name: Message
      type: string
      jsonPath: .status.message
      priority: 1
    schema:
      openAPIV3Schema:
        description: A disk of a pod or virtual machine that is kept on two nodes, so that it survives the loss of one.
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
            description: Desired state of the volume.
            type: object
            required:
            - size
            properties:
              size:
                description: Size of the disk, such as 20Gi. Raise it to grow the disk while it is in use. This field must be above 0 and a multiple of 4Ki. It must be at most 64Ti. It cannot be set below the size of the disk, nor be changed while the disk is being created.
                anyOf:
                - type: integer
                - type: string
                x-kubernetes-int-or-string: true
                minimum: 0
                maximum: 576460752303423488
                maxLength: 32
                pattern: "^([0-9]{1,18}|[0-9]{1,15}(\\.[0-9]{1,9})?(Ki|k)|[0-9]{1,12}(\\.[0-9]{1,9})?(Mi|M)|[0-9]{1,9}(\\.[0-9]{1,9})?(Gi|G)|[0-9]{1,6}(\\.[0-9]{1,9})?(Ti|T)|[0-9]{1,3}(\\.[0-9]{1,9})?(Pi|P))$"
              mode:
                description: "How your own VM management uses the disk. A ProtectedVirtualMachine needs HighAvailability. HighAvailability: You restart the VM after a failover. MicroCheckpoint: You save VM state at each checkpoint. A failover discards later writes. Colo: Like MicroCheckpoint, with a writable disk for your secondary VM. This field cannot be changed back from Colo."
                type: string
                enum:
                - HighAvailability
                - MicroCheckpoint
                - Colo
                default: HighAvailability
              storagePool:
                description: Name of the storage pool that holds the replica on each node. This field must be 1 to 63 lower-case letters, digits or '-'. It cannot be changed.
                type: string
                maxLength: 63
                pattern: "^[a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?$"
                default: default
              placement:
                description: Selects the nodes for the two replicas.
                type: object
                properties:
                  topologyKey:
                    description: The node label whose value must differ between the two nodes, such as topology.kubernetes.io/zone. This field must be a label key.
                    type: string
                    maxLength: 317
                    pattern: "^([a-z0-9]([-a-z0-9.]*[a-z0-9])?/)?[A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?$"
                    default: kubernetes.io/hostname
                  nodeSelector:
                    description: Labels that both nodes must have. This field must be at most 64 entries with values of at most 63 characters.
                    type: object
                    additionalProperties:
                      type: string
                      maxLength: 63
                    maxProperties: 64
                    default: {}
                  primaryNode:
                    description: The node for the primary. If it is empty, or the node cannot take the volume, the operator chooses a node. If no node has this name, the volume is not placed. If you change it to the node of the secondary, the operator switches the volume over. This field must be a node name or empty.
                    type: string
                    maxLength: 253
                    pattern: "^([a-z0-9]([-a-z0-9]*[a-z0-9])?(\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*)?$"
                    default: ""
                  secondaryNode:
                    description: The node for a new secondary. If it is empty, the operator chooses a node. If no node has this name, the volume is not placed. A change does not move a replica. This field must be a node name or empty. It must differ from placement.primaryNode.
                    type: string
                    maxLength: 253
                    pattern: "^([a-z0-9]([-a-z0-9]*[a-z0-9])?(\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*)?$"
                    default: ""
                default: {}
              buffer:
                description: "The checkpoint buffer, in which the secondary keeps the blocks that it needs to return to the last checkpoint. A change applies when the secondary next gets a new buffer: at a resync, which you can request, or at a change of the primary."
                type: object
                properties:
                  medium:
                    description: "Storage medium of the buffer. Memory: A tmpfs. Disk: The volume's storage pool."
                    type: string
                    enum:
                    - Memory
                    - Disk
                    default: Memory
                  sizeLimit:
                    description: Maximum size of the buffer on the secondary's node. This field must be at least 4Mi. It must be at most 64Gi.
                    anyOf:
                    - type: integer
                    - type: string
                    x-kubernetes-int-or-string: true
                    minimum: 0
                    maximum: 576460752303423488
                    maxLength: 32
                    pattern: "^([0-9]{1,18}|[0-9]{1,15}(\\.[0-9]{1,9})?(Ki|k)|[0-9]{1,12}(\\.[0-9]{1,9})?(Mi|M)|[0-9]{1,9}(\\.[0-9]{1,9})?(Gi|G)|[0-9]{1,6}(\\.[0-9]{1,9})?(Ti|T)|[0-9]{1,3}(\\.[0-9]{1,9})?(Pi|P))$"
                    default: "2Gi"
                  onFull:
                    description: "Action to take when the buffer reaches its limit. Checkpoint: A checkpoint is taken at once. Until it is complete, the only recovery point is LatestWrite. Detach: The secondary is marked Stale, and the primary continues without it."
                    type: string
                    enum:
                    - Checkpoint
                    - Detach
                    default: Checkpoint
                default: {}
              checkpoint:
                description: A checkpoint is a state of the disk to which a failover can return.
                type: object
                properties:
                  interval:
                    description: Time between checkpoints. A nearly full buffer can cause one earlier. The default is 30s if the recovery point is LastCheckpoint. Otherwise a volume without this field takes no checkpoints. It still reserves buffer.sizeLimit for resyncs. This field must be 0 (only on request) or at least 100ms. It must not be 0 unless the mode is HighAvailability, because a failover returns to the last checkpoint.
                    type: string
                    maxLength: 64
                    pattern: "^(0|([0-9]{1,5}(\\.[0-9]{1,6})?h|[0-9]{1,7}(\\.[0-9]{1,6})?m|[0-9]{1,9}(\\.[0-9]{1,6})?s|[0-9]{1,12}(\\.[0-9]{1,6})?ms){1,4})$"
                  quiesce:
                    description: "Method of freezing the guest's filesystems during a checkpoint. None: They are not frozen. The checkpoint is crash-consistent. GuestAgent: The QEMU guest agent freezes them. This needs KubeVirt, the chart value kubevirt.freeze, and a claim or the label colo.dev/vmi."
                    type: string
                    enum:
                    - None
                    - GuestAgent
                    default: None
                default: {}
              failover:
                description: Behaviour of the operator if a node is lost.
                type: object
                properties:
                  policy:
                    description: "Selects automatic or manual failover. Automatic: The operator starts it if the primary is lost and the secondary is in sync. Manual: You start it with `kubectl colo failover`."
                    type: string
                    enum:
                    - Automatic
                    - Manual
                    default: Automatic
                  recoveryPoint:
                    description: "State of the disk after a failover. The default is LatestWrite in mode HighAvailability, and LastCheckpoint in the other modes. In mode HighAvailability, an automatic failover keeps every write if the primary's agent still answers, is still connected to the secondary, or was stopped in order, unless checkpoint.interval is 0s. LatestWrite: The disk has every acknowledged write. LastCheckpoint: The disk returns to the last checkpoint, plus the secondary VM's own writes. This field must be LastCheckpoint unless the mode is HighAvailability, because the saved VM state matches only that disk."
                    type: string
                    enum:
                    - LatestWrite
                    - LastCheckpoint
                  heartbeatTimeout:
                    description: Time for which the primary's agent must be unreachable, by the operator's clock, before a failover starts. This field must be from 500ms to 5m.
                    type: string
                    maxLength: 64
                    pattern: "^(0|([0-9]{1,5}(\\.[0-9]{1,6})?h|[0-9]{1,7}(\\.[0-9]{1,6})?m|[0-9]{1,9}(\\.[0-9]{1,6})?s|[0-9]{1,12}(\\.[0-9]{1,6})?ms){1,4})$"
                    default: "3s"
                  replaceAfter:
                    description: Time for which the secondary's node may be unreachable before the operator rebuilds the replica on another node. If the node returns earlier, only changed blocks are copied. A replica stays on a node that answers while an NBD guest needs it there. This field must be 0 (never) or at least 30s.
                    type: string
                    maxLength: 64
                    pattern: "^(0|([0-9]{1,5}(\\.[0-9]{1,6})?h|[0-9]{1,7}(\\.[0-9]{1,6})?m|[0-9]{1,9}(\\.[0-9]{1,6})?s|[0-9]{1,12}(\\.[0-9]{1,6})?ms){1,4})$"
                    default: "10m"
                default: {}
              resync:
                description: A resync copies the blocks that the secondary lacks from the primary.
                type: object
                properties:
                  maxBytesPerSecond:
                    description: Maximum rate at which a resync sends data. Zeroes do not count. A change applies at once. This field must be 0 (no limit) or more.
                    type: integer
                    format: int64
                    minimum: 0
                    default: 0
                default: {}
              verify:
                description: A verify compares the two replicas while the guest runs. It copies blocks that differ from the primary.
                type: object
                properties:
                  interval:
                    description: Time between two verifies. This field must be 0 (only on request) or at least 1m.
                    type: string
                    maxLength: 64
                    pattern: "^(0|([0-9]{1,5}(\\.[0-9]{1,6})?h|[0-9]{1,7}(\\.[0-9]{1,6})?m|[0-9]{1,9}(\\.[0-9]{1,6})?s|[0-9]{1,12}(\\.[0-9]{1,6})?ms){1,4})$"
                    default: "168h"
                  maxBytesPerSecond:
                    description: Maximum rate at which a verify reads each replica. Holes do not count. A change applies at once. This field must be 0 (no limit) or more.
                    type: integer
                    format: int64
                    minimum: 0
                    default: 67108864
                default: {}
              source:
                description: Initial content of a new volume. The volume is not Ready until both replicas hold it. This field must have at most one of url, nbd, volume and pvc. It cannot be changed after the volume was filled or has started empty.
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
                    description: "Checksum of the file at the URL, or of the whole NBD export. This field must be sha256:HEX or sha512:HEX. It needs source.url or source.nbd."
                    type: string
                    maxLength: 135
                    pattern: "^(sha256:[0-9a-fA-F]{64}|sha512:[0-9a-fA-F]{128})$"
                  format:
                    description: With raw, the bytes at the URL are the disk. By default, the agent recognizes the format by the content. This field must be raw. It needs source.url.
                    type: string
                    maxLength: 3
                    pattern: "^raw$"
                  secretName:
                    description: Name of a Secret in the same namespace, with credentials or a private authority for the URL. This field must be the name of a Secret in the same namespace. It needs source.url.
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
                default: {}
            x-kubernetes-validations:
            - rule: "type(self.size) == int || (type(self.size) == string && isQuantity(self.size)) ? (type(self.size) == int ? quantity('0').add(int(self.size)) : quantity(self.size)).isGreaterThan(quantity('64Ti')) || ((type(self.size) == int ? quantity('0').add(int(self.size)) : quantity(self.size)).isGreaterThan(quantity('0')) && (type(self.size) == int ? quantity('0').add(int(self.size)) : quantity(self.size)).compareTo(quantity('0').add(int((type(self.size) == int ? quantity('0').add(int(self.size)) : quantity(self.size)).asApproximateFloat() / 4096.0 + 0.5) * 4096)) == 0) : true"
              message: must be above 0 and a multiple of 4Ki
              fieldPath: .size
            - rule: "type(self.size) == int || (type(self.size) == string && isQuantity(self.size)) ? (type(self.size) == int ? quantity('0').add(int(self.size)) : quantity(self.size)).compareTo(quantity('64Ti')) <= 0 : true"
              message: must be at most 64Ti
              fieldPath: .size
            - rule: "type(self.buffer.sizeLimit) == int || (type(self.buffer.sizeLimit) == string && isQuantity(self.buffer.sizeLimit)) ? (type(self.buffer.sizeLimit) == int ? quantity('0').add(int(self.buffer.sizeLimit)) : quantity(self.buffer.sizeLimit)).compareTo(quantity('4Mi')) >= 0 : true"
              message: must be at least 4Mi
              fieldPath: .buffer.sizeLimit
            - rule: "type(self.buffer.sizeLimit) == int || (type(self.buffer.sizeLimit) == string && isQuantity(self.buffer.sizeLimit)) ? (type(self.buffer.sizeLimit) == int ? quantity('0').add(int(self.buffer.sizeLimit)) : quantity(self.buffer.sizeLimit)).compareTo(quantity('64Gi')) <= 0 : true"
              message: must be at most 64Gi
              fieldPath: .buffer.sizeLimit
            - rule: "!has(self.checkpoint.interval) || (!self.checkpoint.interval.matches(r'^(0|([0-9]{1,5}(\\.[0-9]{1,6})?h|[0-9]{1,7}(\\.[0-9]{1,6})?m|[0-9]{1,9}(\\.[0-9]{1,6})?s|[0-9]{1,12}(\\.[0-9]{1,6})?ms){1,4})$') || duration(self.checkpoint.interval) == duration('0') || duration(self.checkpoint.interval) >= duration('100ms'))"
              message: must be 0 (only on request) or at least 100ms
              fieldPath: .checkpoint.interval
            - rule: "!self.failover.heartbeatTimeout.matches(r'^(0|([0-9]{1,5}(\\.[0-9]{1,6})?h|[0-9]{1,7}(\\.[0-9]{1,6})?m|[0-9]{1,9}(\\.[0-9]{1,6})?s|[0-9]{1,12}(\\.[0-9]{1,6})?ms){1,4})$') || duration(self.failover.heartbeatTimeout) >= duration('500ms') && duration(self.failover.heartbeatTimeout) <= duration('5m')"
              message: must be from 500ms to 5m
              fieldPath: .failover.heartbeatTimeout
            - rule: "!self.failover.replaceAfter.matches(r'^(0|([0-9]{1,5}(\\.[0-9]{1,6})?h|[0-9]{1,7}(\\.[0-9]{1,6})?m|[0-9]{1,9}(\\.[0-9]{1,6})?s|[0-9]{1,12}(\\.[0-9]{1,6})?ms){1,4})$') || duration(self.failover.replaceAfter) == duration('0') || duration(self.failover.replaceAfter) >= duration('30s')"
              message: must be 0 (never) or at least 30s
              fieldPath: .failover.replaceAfter
            - rule: "!self.verify.interval.matches(r'^(0|([0-9]{1,5}(\\.[0-9]{1,6})?h|[0-9]{1,7}(\\.[0-9]{1,6})?m|[0-9]{1,9}(\\.[0-9]{1,6})?s|[0-9]{1,12}(\\.[0-9]{1,6})?ms){1,4})$') || duration(self.verify.interval) == duration('0') || duration(self.verify.interval) >= duration('1m')"
              message: must be 0 (only on request) or at least 1m
              fieldPath: .verify.interval
            - rule: "self.placement.primaryNode == '' || self.placement.primaryNode != self.placement.secondaryNode"
              message: must differ from placement.primaryNode
              fieldPath: .placement.secondaryNode
            - rule: "self.mode == 'HighAvailability' || !has(self.failover.recoveryPoint) || self.failover.recoveryPoint == 'LastCheckpoint'"
              message: must be LastCheckpoint unless the mode is HighAvailability, because the saved VM state matches only that disk
              fieldPath: .failover.recoveryPoint
            - rule: "self.mode == 'HighAvailability' || !has(self.checkpoint.interval) || !self.checkpoint.interval.matches(r'^(0|([0-9]{1,5}(\\.[0-9]{1,6})?h|[0-9]{1,7}(\\.[0-9]{1,6})?m|[0-9]{1,9}(\\.[0-9]{1,6})?s|[0-9]{1,12}(\\.[0-9]{1,6})?ms){1,4})$') || duration(self.checkpoint.interval) > duration('0s')"
              message: must not be 0 unless the mode is HighAvailability, because a failover returns to the last checkpoint
              fieldPath: .checkpoint.interval
            - rule: "[has(self.source.url), has(self.source.nbd), has(self.source.volume), has(self.source.pvc)].filter(isSet, isSet).size() <= 1"
              message: must have at most one of url, nbd, volume and pvc
              fieldPath: .source
            - rule: "!has(self.source.checksum) || has(self.source.url) || has(self.source.nbd)"
              message: needs source.url or source.nbd
              fieldPath: .source.checksum
            - rule: "!has(self.source.format) || has(self.source.url)"
              message: needs source.url
              fieldPath: .source.format
            - rule: "!has(self.source.secretName) || has(self.source.url)"
              message: needs source.url
              fieldPath: .source.secretName
          status:
            description: Current state of the volume. The operator and the agents write it.
            type: object
            properties:
              phase:
                description: Summary of the volume's state. It is not updated while no operator runs. Check lastUpdateTime.
                type: string
                enum:
                - Pending
                - Provisioning
                - Syncing
                - Protected
                - Degraded
                - FailingOver
                - Faulted
                - Deleting
              message:
                description: Explanation of the phase.
                type: string
              adoptedUid:
                description: UID of the former object whose copies this volume has adopted. It replaces metadata.uid in the names of directories, sockets and exports. Absent unless the object was restored.
                type: string
              term:
                description: The term increases with every change of the primary. Replicas reject writes of an older term.
                type: integer
                format: int64
              currentPrimary:
                description: The node of the primary. Only this node may acknowledge writes in this term.
                type: string
              targetPrimary:
                description: The node that is to be the primary. It differs from currentPrimary during a failover or switchover.
                type: string
              observedPrimaryNode:
                description: The last spec.placement.primaryNode that the operator processed. If the spec differs, a switchover is pending.
                type: string
              primaryChosenAtRevision:
                description: The record's revision when a user last chose the primary of a volume in use. The primary follows only a consumer with a higher token.
                type: integer
                format: int64
              currentSecondary:
                description: The node of the secondary.
                type: string
              secondaryState:
                description: "State of the secondary. None: The volume has no secondary. Syncing: A resync is running. InSync: It has every acknowledged write, so it may take over. Stale: It lacks acknowledged writes."
                type: string
                enum:
                - None
                - Syncing
                - InSync
                - Stale
              recordRevision:
                description: "Revision of the volume's record, which consists of term, currentPrimary, currentSecondary, secondaryState, initialized, consumers, minSizeBytes and the fields whose names start with \"record\". It increases with each change of the record."
                type: integer
                format: int64
              recordRollbackTerm:
                description: The last term that may have begun without some acknowledged writes. Guests of earlier terms get I/O errors.
                type: integer
                format: int64
              recordId:
                description: Random ID of the record. It never changes. Each replica stores it and rejects calls for another record.
                type: string
              initialized:
                description: True once a guest may have written to the volume. From then on its primary never starts with an empty disk.
                type: boolean
              recordContent:
                description: Generation ID of the data when the replicas were last in sync. A replica that never had it is outdated and does not serve.
                type: string
              recordFill:
                description: State of the copy from spec.source. Absent if the volume started empty.
                type: object
                properties:
                  state:
                    description: "The primary changes Pending to Copied. The operator changes Copied to Complete, which is final. Copied: The primary has written, verified and flushed everything. Complete: Both replicas had the content, and guests may use the volume."
                    type: string
                    enum:
                    - Pending
                    - Copied
                    - Complete
                  source:
                    description: Hash of the spec.source that is copied. Only the operator changes it.
                    type: string
                  sourceUid:
                    description: UID of the volume that is copied, if any. That volume lets this volume's primary read it.
                    type: string
                  version:
                    description: Hash of what identifies the content of the source, such as its ETag. Another version restarts the copy.
                    type: string
                  bytes:
                    description: The disk is filled and flushed up to this offset. An interrupted copy resumes here.
                    type: integer
                    format: int64
              consumers:
                description: The nodes that may use the volume as a block device. Absent if there are none.
                type: array
                items:
                  type: object
                  properties:
                    node:
                      description: Name of the node.
                      type: string
                    token:
                      description: The revision of the record at the grant. The primary rejects a connection with another token.
                      type: integer
                      format: int64
                    access:
                      description: "Shared lets a second node use the volume at the same time. Exclusive: No other node may use the volume. Shared: One other node may use the volume too, as in a live migration."
                      type: string
                      enum:
                      - Exclusive
                      - Shared
                x-kubernetes-list-type: atomic
              minSizeBytes:
                description: Target of the latest growth, if there was one. A smaller replica grows to this size before it takes over.
                type: integer
                format: int64
              size:
                description: Actual size of the disk. It is below spec.size until a growth is done. Absent until the disk is created.
                anyOf:
                - type: integer
                - type: string
                x-kubernetes-int-or-string: true
                maxLength: 32
              replicas:
                description: One entry for each node that holds a replica, including former replicas that are not deleted yet.
                type: array
                items:
                  type: object
                  required:
                  - node
                  properties:
                    node:
                      description: Name of the node.
                      type: string
                    podIP:
                      description: IP address at which the operator calls the node's agent.
                      type: string
                    role:
                      description: Role of the replica.
                      type: string
                      enum:
                      - None
                      - Primary
                      - Secondary
                    state:
                      description: The state that the agent reports, or Unreachable.
                      type: string
                    online:
                      description: True if the agent is reachable and its storage works. An online replica may still be out of sync.
                      type: boolean
                    inSync:
                      description: True if the replica holds every acknowledged write.
                      type: boolean
                    term:
                      description: The highest term this replica has seen.
                      type: integer
                      format: int64
                    generationID:
                      description: Generation ID of the replica. It changes when the replica is rebuilt.
                      type: string
                    lastSeen:
                      description: Time of the last report from the agent.
                      type: string
                      format: date-time
                    error:
                      description: Description of the replica's fault.
                      type: string
                x-kubernetes-list-type: map
                x-kubernetes-list-map-keys:
                - node
              waitingConsumers:
                description: Nodes that wait for access to the volume. At most 8 are listed.
                type: array
                items:
                  type: object
                  required:
                  - node
                  properties:
                    node:
                      description: Name of the node.
                      type: string
                    message:
                      description: The reason why the node may not use the volume.
                      type: string
              endpoint:
                description: The NBD endpoint for the guest.
                type: object
                properties:
                  unix:
                    description: Path of the unix socket, on the nodes of both replicas.
                    type: string
                  tcp:
                    description: URI for NBD clients over TCP. With the chart it names a Service, and does not change.
                    type: string
                  uri:
                    description: "URI for NBD clients, such as nbd+unix:///export?socket=/path."
                    type: string
                  secondaryUri:
                    description: URI of the secondary VM's disk, if it is exported.
                    type: string
              checkpoint:
                description: The last checkpoint.
                type: object
                properties:
                  sequence:
                    description: Number of completed checkpoints.
                    type: integer
                    format: int64
                  lastTime:
                    description: Time of the last checkpoint.
                    type: string
                    format: date-time
                  lastPause:
                    description: Time for which the last checkpoint paused the guest's writes.
                    type: string
                  bufferedBytes:
                    description: Amount of data that the secondary has buffered since the last checkpoint.
                    anyOf:
                    - type: integer
                    - type: string
                    x-kubernetes-int-or-string: true
              buffer:
                description: Usage of the secondary's checkpoint buffer.
                type: object
                properties:
                  used:
                    description: Current size of the buffer.
                    anyOf:
                    - type: integer
                    - type: string
                    x-kubernetes-int-or-string: true
                  limit:
                    description: Maximum size of the buffer.
                    anyOf:
                    - type: integer
                    - type: string
                    x-kubernetes-int-or-string: true
              fill:
                description: Progress of the copy from spec.source. Absent once the volume is filled.
                type: object
                properties:
                  step:
                    description: "The current step. Waiting: The volume or its source is not available yet. Downloading: An image that is not raw is downloaded into the primary's pool. Verifying: The checksum is computed. Replicating: The copy is complete on the primary, and waits until the secondary is in sync. Failed: The last attempt failed. It is repeated."
                    type: string
                    enum:
                    - Waiting
                    - Downloading
                    - Copying
                    - Verifying
                    - Replicating
                    - Failed
                  percent:
                    description: Progress of this step from 0 to 100. It stays 0 if the server does not name the image's size.
                    type: number
                    format: double
                  done:
                    description: Amount of data that this step has processed.
                    anyOf:
                    - type: integer
                    - type: string
                    x-kubernetes-int-or-string: true
                  message:
                    description: The reason why the fill waits or has failed, and what to do.
                    type: string
              resync:
                description: Progress of the running resync.
                type: object
                properties:
                  percent:
                    description: Progress from 0 to 100.
                    type: number
                    format: double
                  bytesRemaining:
                    description: Amount of data that remains to be copied.
                    anyOf:
                    - type: integer
                    - type: string
                    x-kubernetes-int-or-string: true
                  estimatedFinish:
                    description: Estimated time of completion at the current rate.
                    type: string
                    format: date-time
              verify:
                description: The running verify, or the last one.
                type: object
                properties:
                  id:
                    description: ID of the verify. If a user requested it, this is the value of the request's annotation.
                    type: string
                  state:
                    description: "State of the verify. Completed: The whole disk was compared, and every difference was repaired. Interrupted: The secondary was detached or lost, or the primary's agent stopped. The verify is repeated within a day. Failed: A replica could not be read, or a difference could not be repaired. NotSupported: The agent of the secondary is too old."
                    type: string
                    enum:
                    - Running
                    - Completed
                    - Interrupted
                    - Failed
                    - NotSupported
                  percent:
                    description: Progress from 0 to 100.
                    type: number
                    format: double
                  differentBytes:
                    description: Size of the blocks (64Ki each) that differed. They were copied from the primary.
                    anyOf:
                    - type: integer
                    - type: string
                    x-kubernetes-int-or-string: true
                  started:
                    description: Start time.
                    type: string
                    format: date-time
                  ended:
                    description: End time. Absent while the verify runs.
                    type: string
                    format: date-time
                  message:
                    description: The reason why the verify did not complete.
                    type: string
                  lastCompleted:
                    description: End time of the last complete verify.
                    type: string
                    format: date-time
              lastRequest:
                description: "Result of the last request that a user made with `kubectl colo` or an annotation."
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
              errors:
                description: Replication errors that are not cleared yet.
                type: array
                items:
                  type: object
                  required:
                  - node
                  properties:
                    node:
                      description: The node that reported the error. The cause may be on the other node.
                      type: string
                    number:
                      description: Number of the error in the design of COLO block replication, from 1 to 7.
                      type: integer
                      format: int32
                    name:
                      description: Machine-readable name of the error.
                      type: string
                    message:
                      description: Description of the error.
                      type: string
                x-kubernetes-list-type: atomic
              conditions:
                description: The conditions Ready, Protected, Degraded, Resyncing, FailoverInProgress, SpecApplied, BufferFull and MountDead.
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
              lastUpdateTime:
                description: Time at which the operator last wrote this status. It does so at least every 3 minutes, or less often if there are more than 300 volumes. If this time is older, the operator may be down and the phase may be wrong.
                type: string
                format: date-time
              observedGeneration:
                description: The metadata.generation on which this status is based.
                type: integer
                format: int64
        x-kubernetes-validations:
        - rule: "self.spec.size == oldSelf.spec.size || (type(self.spec.size) == int ? quantity('0').add(int(self.spec.size)) : quantity(self.spec.size)).compareTo((type(oldSelf.spec.size) == int ? quantity('0').add(int(oldSelf.spec.size)) : quantity(oldSelf.spec.size))) == 0 || !has(self.status) || (has(self.status.size) ? (type(self.spec.size) == int ? quantity('0').add(int(self.spec.size)) : quantity(self.spec.size)).compareTo((type(self.status.size) == int ? quantity('0').add(int(self.status.size)) : quantity(self.status.size))) >= 0 && (!has(self.status.minSizeBytes) || (type(self.spec.size) == int ? quantity('0').add(int(self.spec.size)) : quantity(self.spec.size)).compareTo(quantity('0').add(self.status.minSizeBytes)) >= 0) : !has(self.status.currentPrimary) || self.status.currentPrimary == '')"
          message: cannot be set below the size of the disk, nor be changed while the disk is being created
          fieldPath: .spec.size
        - rule: "self.spec.source == oldSelf.spec.source || !has(oldSelf.status) || !has(oldSelf.status.recordRevision) || (has(oldSelf.status.recordFill) ? has(oldSelf.status.recordFill.state) && oldSelf.status.recordFill.state != 'Complete' : !has(self.spec.source.url) && !has(self.spec.source.nbd) && !has(self.spec.source.volume) && !has(self.spec.source.pvc))"
          message: cannot be changed after the volume was filled or has started empty
          fieldPath: .spec.source
        - rule: "self.spec.storagePool == oldSelf.spec.storagePool"
          message: cannot be changed
          fieldPath: .spec.storagePool
        - rule: "oldSelf.spec.mode != 'Colo' || self.spec.mode == 'Colo'"
          message: cannot be changed back from Colo
          fieldPath: .spec.mode
