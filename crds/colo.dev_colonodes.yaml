# Not generated. It must match src/Colo.Contracts/Nodes/ColoNode.cs. `make manifests` copies this file into the chart.
# It is not in the category colo, because tenants may not list it.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: colonodes.colo.dev
spec:
  group: colo.dev
  names:
    kind: ColoNode
    listKind: ColoNodeList
    plural: colonodes
    singular: colonode
  scope: Namespaced
  versions:
  - name: v1alpha1
    served: true
    storage: true
    additionalPrinterColumns:
    - {name: Online, type: boolean, jsonPath: .status.online}
    - {name: Excluded, type: boolean, jsonPath: .status.excluded}
    - {name: Age, type: date, jsonPath: .metadata.creationTimestamp}
    schema:
      openAPIV3Schema:
        description: The pools, links and orphans of a node, for `kubectl colo`. The operator writes one for each agent. It needs no backup.
        type: object
        properties:
          request:
            description: A request to delete orphans and refresh the status. The operator removes it when it writes status.answer.
            type: object
            required: [id, leader, deleteOrphans]
            properties:
              id: {type: string, maxLength: 63, description: The answer repeats this ID.}
              leader: {type: string, maxLength: 63, description: The value of status.leader. A later leader deletes nothing.}
              deleteOrphans:
                description: UIDs of the orphans to delete.
                type: array
                maxItems: 1000
                items: {type: string, minLength: 1, maxLength: 255}
          status:
            description: Current state of the node.
            type: object
            properties:
              leader: {type: string, description: Random ID of the operator process that wrote this status.}
              online: {type: boolean, description: True if the operator reaches the agent.}
              cordoned: {type: boolean, description: True if the Node is unschedulable.}
              excluded: {type: boolean, description: True if the Node has the label colo.dev/excluded=true or is no storage node.}
              withoutStorage: {type: boolean, description: True if the Node does not match the chart's storageNodeSelector.}
              network:
                description: The replication network. Absent if the node was given none.
                type: object
                required: [selector, addresses, links]
                properties:
                  selector: {type: string, description: The subnets and interfaces that the chart or the Node's annotation names.}
                  addresses: {type: array, items: {type: string}, description: The node's addresses in that network.}
                  fault: {type: string, description: The reason why the node cannot use that network.}
                  links:
                    description: The links to the running agents that share a subnet with this node.
                    type: array
                    items:
                      type: object
                      required: [node, interface, mtu, state]
                      properties:
                        node: {type: string, description: Name of the other node.}
                        interface: {type: string, description: The interface of this node.}
                        mtu: {type: integer, format: int32, description: Size of the largest probes.}
                        state:
                          description: Only a link that is Up carries data.
                          type: string
                          enum: [Testing, Up, NoAnswer, DropsLargePackets, Lossy]
              removed: {type: boolean, description: True if the Node was deleted.}
              finalizer: {type: string, description: The finalizer of the volumes that were given a copy on this node.}
              hasVolumes: {type: boolean, description: True if a volume has that finalizer. The cluster then refuses to delete the CRDs.}
              inUse:
                description: Up to five users of the volumes whose primary is on this node. `helm uninstall` is refused while there is one.
                type: array
                items: {type: string}
              incomplete: {type: string, description: The reason why the list of orphans may be incomplete or outdated.}
              pools:
                description: The storage pools. Free space and room are accurate to 1 % of the size.
                type: array
                items:
                  type: object
                  required: [name, totalBytes, freeBytes, roomBytes, copies]
                  properties:
                    name: {type: string, description: Name of the pool.}
                    totalBytes: {type: integer, format: int64, description: Size of the filesystem.}
                    freeBytes: {type: integer, format: int64, description: Free space of the filesystem.}
                    roomBytes: {type: integer, format: int64, description: Sum of the sizes that new copies may get.}
                    capacityBytes: {type: integer, format: int64, description: Size of a thin pool times its ratio of overcommitment.}
                    minFreeBytes: {type: integer, format: int64, description: Free space below which the pool gets no new copy.}
                    snapshotBytes: {type: integer, format: int64, description: Space that snapshots take.}
                    overcommitted: {type: boolean, description: The reserved space would not fit even without snapshots.}
                    copies: {type: integer, format: int32, description: Number of all copies in the pool.}
                    repairedBlocks: {type: integer, format: int64, description: Number of damaged blocks that were repaired on this disk.}
                    fault: {type: string, description: The reason why the pool cannot be used.}
              vmRoom:
                description: What the node has left for the pods of more VMs. Absent without vm.enabled.
                type: object
                required: [memoryBytes, milliCpus, pods, devices]
                properties:
                  memoryBytes: {type: integer, format: int64, description: Allocatable memory that no pod has requested.}
                  milliCpus: {type: integer, format: int64, description: Allocatable CPU that no pod has requested.}
                  pods: {type: integer, format: int64, description: Number of additional pods that the kubelet admits.}
                  devices: {type: integer, format: int64, description: Number of VMs for which the device plugins have devices.}
                  fault: {type: string, description: The reason why the kubelet admits no VM.}
              orphans:
                description: The copies that belong to no volume. At most 1000 are listed.
                type: array
                items:
                  type: object
                  required: [uid, namespace, name, pool, sizeBytes, state]
                  properties:
                    uid: {type: string, description: UID of the former volume.}
                    namespace: {type: string, description: Namespace of the former volume. Empty if it is unknown.}
                    name: {type: string, description: Name of the former volume. Empty if it is unknown.}
                    pool: {type: string, description: The pool that holds the copy.}
                    sizeBytes: {type: integer, format: int64, description: Size of the disk. 0 if it is unknown.}
                    state: {type: string, enum: [Open, Released, Faulted, SetAside], description: State of the copy.}
              answer:
                description: Result of the last request.
                type: object
                required: [id, refusals]
                properties:
                  id: {type: string, description: ID of the request.}
                  refusals:
                    description: The requested orphans that were not deleted.
                    type: array
                    items:
                      type: object
                      required: [uid, reason]
                      properties:
                        uid: {type: string, description: UID from the request.}
                        reason: {type: string, description: The reason why the copy stays.}
