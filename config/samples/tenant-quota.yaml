# Limits for one tenant. Apply them to each tenant's namespace:
#   kubectl apply -n TENANT -f tenant-quota.yaml
# Also add --csi-namespace-limit=100 to the chart's value operator.extraArgs, because the volumes and snapshots of claims
# can outlive the objects that a quota counts. docs/quotas.md computes the resulting bytes.
apiVersion: v1
kind: ResourceQuota
metadata:
  name: colo-tenant
spec:
  hard:
    requests.storage: 500Gi
    persistentvolumeclaims: "20"
    count/volumesnapshots.snapshot.storage.k8s.io: "80"
    count/volumegroupsnapshots.groupsnapshot.storage.k8s.io: "10"
    count/snapshotschedules.colo.dev: "10"
    count/imagesources.colo.dev: "20"
    # Set the next three to 0 for a tenant that uses only claims. The disks of a VM are volumes.
    count/replicatedvolumes.colo.dev: "10"
    count/replicatedvolumesnapshots.colo.dev: "40"
    count/protectedvirtualmachines.colo.dev: "5"
---
apiVersion: v1
kind: LimitRange
metadata:
  name: colo-tenant
spec:
  limits:
    - type: PersistentVolumeClaim
      max: {storage: 100Gi}         # the policy below applies it to volumes too
---
# The policy and its binding belong to no namespace. They affect each namespace that has the LimitRange above.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: colo-tenant-sizes
spec:
  paramKind: {apiVersion: v1, kind: LimitRange}
  matchConstraints:
    resourceRules:
      - {apiGroups: [colo.dev], apiVersions: ["*"], resources: [replicatedvolumes], operations: [CREATE, UPDATE]}
  validations:
    # A volume that is already larger stays usable.
    - expression: >-
        (oldObject != null && object.spec.size == oldObject.spec.size)
        || params.spec.limits.filter(limit, limit.type == 'PersistentVolumeClaim' && has(limit.max)).all(limit,
             !quantity(string(object.spec.size)).isGreaterThan(quantity(string(limit.max.storage))))
      message: spec.size exceeds the maximum of the LimitRange colo-tenant
    # Three copies may take as much space as two copies of the largest volume.
    - expression: >-
        object.spec.replicas < 3
        || (oldObject != null && object.spec.size == oldObject.spec.size && object.spec.replicas == oldObject.spec.replicas)
        || [quantity(string(object.spec.size))].all(size,
             params.spec.limits.filter(limit, limit.type == 'PersistentVolumeClaim' && has(limit.max))
             .map(limit, quantity(string(limit.max.storage))).all(max, !size.add(size).add(size).isGreaterThan(max.add(max))))
      message: with three copies, spec.size exceeds two thirds of the maximum of the LimitRange colo-tenant
    - expression: >-
        (oldObject != null && object.spec.buffer.sizeLimit == oldObject.spec.buffer.sizeLimit)
        || !quantity(string(object.spec.buffer.sizeLimit)).isGreaterThan(quantity('2Gi'))
      message: spec.buffer.sizeLimit exceeds 2Gi
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: colo-tenant-sizes
spec:
  policyName: colo-tenant-sizes
  paramRef: {name: colo-tenant, parameterNotFoundAction: Allow}
  validationActions: [Deny]
