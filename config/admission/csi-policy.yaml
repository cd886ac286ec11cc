# Generated from charts/colo-operator/templates/csi-policy.yaml by `make manifests`. Do not edit.
# RBAC cannot limit the operator to the PersistentVolumes of its own driver. Without this policy, its token could bind a path of a node to
# a claim, or delete the data of other drivers.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: colo-operator-persistent-volumes
  labels:
    app.kubernetes.io/name: colo-operator
    app.kubernetes.io/instance: colo-operator
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/managed-by: kustomize
    app.kubernetes.io/component: operator
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
      - apiGroups: [""]
        apiVersions: [v1]
        operations: [CREATE, UPDATE, DELETE]
        resources: [persistentvolumes]
  matchConditions:
    - name: written-by-the-operator
      expression: request.userInfo.username == 'system:serviceaccount:colo-system:colo-operator'
  variables:
    # The source of an existing PersistentVolume cannot change.
    - name: spec
      expression: "request.operation == 'CREATE' ? object.spec : oldObject.spec"
  validations:
    - expression: has(variables.spec.csi) && variables.spec.csi.driver == 'csi.colo.dev'
      reason: Forbidden
      message: the operator writes only PersistentVolumes of the driver csi.colo.dev
    # A node may read the Secrets that the volumes of its pods name.
    - expression: >-
        request.operation != 'CREATE' || !has(object.spec.csi) || !(has(object.spec.csi.nodeStageSecretRef) ||
        has(object.spec.csi.nodePublishSecretRef) || has(object.spec.csi.nodeExpandSecretRef) ||
        has(object.spec.csi.controllerPublishSecretRef) || has(object.spec.csi.controllerExpandSecretRef))
      reason: Forbidden
      message: the operator creates no PersistentVolume that names a Secret
    # The provisioner that these annotations name deletes the volume handle, whatever the driver is.
    - expression: >-
        request.operation == 'DELETE' || !has(object.metadata.annotations) ||
        ['pv.kubernetes.io/provisioned-by', 'pv.kubernetes.io/migrated-to'].all(key,
        !(key in object.metadata.annotations) || object.metadata.annotations[key] == 'csi.colo.dev')
      reason: Forbidden
      message: the operator assigns no PersistentVolume to another provisioner
---
# RBAC cannot limit the resizer to the claims of its own driver either. The operator may only report the progress of a growth.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: colo-operator-claims
  labels:
    app.kubernetes.io/name: colo-operator
    app.kubernetes.io/instance: colo-operator
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/managed-by: kustomize
    app.kubernetes.io/component: operator
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
      - apiGroups: [""]
        apiVersions: [v1]
        operations: [UPDATE]
        resources: [persistentvolumeclaims/status]
  matchConditions:
    - name: written-by-the-operator
      expression: request.userInfo.username == 'system:serviceaccount:colo-system:colo-operator'
  validations:
    # A claim that was bound to an existing PersistentVolume names no provisioner.
    - expression: >-
        !has(oldObject.metadata.annotations) || !('volume.kubernetes.io/storage-provisioner' in oldObject.metadata.annotations)
        || oldObject.metadata.annotations['volume.kubernetes.io/storage-provisioner'] == 'csi.colo.dev'
      reason: Forbidden
      message: the operator writes no claim of another provisioner
    # A write of the status can also change the metadata. The operator removes a finalizer that the stock provisioner has left, and that of
    # the snapshot-controller from a deleted claim.
    - expression: >-
        object.status.?phase == oldObject.status.?phase && object.status.?accessModes == oldObject.status.?accessModes
        && dyn(object.status).?capacity == dyn(oldObject.status).?capacity
        && object.metadata.?annotations == oldObject.metadata.?annotations && object.metadata.?labels == oldObject.metadata.?labels
        && (object.metadata.?finalizers == oldObject.metadata.?finalizers || object.metadata.?finalizers.orValue([])
        == oldObject.metadata.?finalizers.orValue([]).filter(f, f != 'provisioner.storage.kubernetes.io/cloning-protection')
        || has(dyn(oldObject.metadata).deletionTimestamp) && object.metadata.?finalizers.orValue([])
        == oldObject.metadata.?finalizers.orValue([]).filter(f, f != 'snapshot.storage.kubernetes.io/pvc-as-source-protection'))
        && dyn(object.metadata).?ownerReferences == dyn(oldObject.metadata).?ownerReferences
      reason: Forbidden
      message: the operator changes only the conditions and the allocated resources of a claim
---
# The same holds for CDI's StorageProfiles. CDI copies the provisioner of each class into the status of its profile.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: colo-operator-storage-profiles
  labels:
    app.kubernetes.io/name: colo-operator
    app.kubernetes.io/instance: colo-operator
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/managed-by: kustomize
    app.kubernetes.io/component: operator
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
      - apiGroups: [cdi.kubevirt.io]
        apiVersions: ["*"]
        operations: [UPDATE]
        resources: [storageprofiles]
  matchConditions:
    - name: written-by-the-operator
      expression: request.userInfo.username == 'system:serviceaccount:colo-system:colo-operator'
  validations:
    - expression: oldObject.?status.?provisioner.orValue('') == 'csi.colo.dev'
      reason: Forbidden
      message: the operator writes only StorageProfiles of the driver csi.colo.dev
    # The status is no subresource, so the right to patch includes it.
    - expression: >-
        dyn(object).?status == dyn(oldObject).?status
        && object.metadata.?annotations == oldObject.metadata.?annotations && object.metadata.?labels == oldObject.metadata.?labels
        && object.metadata.?finalizers == oldObject.metadata.?finalizers
        && dyn(object.metadata).?ownerReferences == dyn(oldObject.metadata).?ownerReferences
      reason: Forbidden
      message: the operator changes only the spec of a StorageProfile
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: colo-operator-driver-labels
  labels:
    app.kubernetes.io/name: colo-operator
    app.kubernetes.io/instance: colo-operator
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/managed-by: kustomize
    app.kubernetes.io/component: operator
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
      - apiGroups: [""]
        apiVersions: [v1]
        operations: [UPDATE]
        resources: [nodes/status]
  matchConditions:
    - name: written-by-the-operator
      expression: request.userInfo.username == 'system:serviceaccount:colo-system:colo-operator'
  variables:
    - {name: before, expression: "oldObject.metadata.?labels.orValue({})"}
    - {name: after, expression: "object.metadata.?labels.orValue({})"}
    - {name: oldNotes, expression: "oldObject.metadata.?annotations.orValue({})"}
    - {name: notes, expression: "object.metadata.?annotations.orValue({})"}
  validations:
    - expression: >-
        variables.after.all(key, key in variables.before && variables.before[key] == variables.after[key])
        && variables.before.all(key, key in variables.after || key in ['csi.colo.dev/node', 'csi.colo.dev/driver'])
        && dyn(object).?status == dyn(oldObject).?status
        && variables.notes.all(key, key == 'colo.dev/allow-drain-until'
        || key in variables.oldNotes && variables.oldNotes[key] == variables.notes[key])
        && variables.oldNotes.all(key, key in variables.notes || key in ['colo.dev/allow-drain', 'colo.dev/allow-drain-until'])
        && object.metadata.?finalizers == oldObject.metadata.?finalizers
        && dyn(object.metadata).?ownerReferences == dyn(oldObject.metadata).?ownerReferences
      reason: Forbidden
      message: the operator may only remove the labels of the driver csi.colo.dev, and end colo.dev/allow-drain
---
# Without this policy, the operator's token could delete the snapshots of other drivers, or bind them to another namespace.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: colo-operator-snapshot-contents
  labels:
    app.kubernetes.io/name: colo-operator
    app.kubernetes.io/instance: colo-operator
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/managed-by: kustomize
    app.kubernetes.io/component: operator
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
      - apiGroups: [snapshot.storage.k8s.io, groupsnapshot.storage.k8s.io]
        apiVersions: ["*"]
        operations: [UPDATE]
        resources: [volumesnapshotcontents, volumesnapshotcontents/status, volumegroupsnapshotcontents, volumegroupsnapshotcontents/status]
  matchConditions:
    - name: written-by-the-operator
      expression: request.userInfo.username == 'system:serviceaccount:colo-system:colo-operator'
  validations:
    - expression: oldObject.spec.driver == 'csi.colo.dev'
      reason: Forbidden
      message: the operator writes only snapshot contents of the driver csi.colo.dev
    - expression: dyn(object).spec == dyn(oldObject).spec
      reason: Forbidden
      message: the operator does not change the spec of a snapshot content
---
# Without this policy, the operator's token could give another driver a default class.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: colo-operator-snapshot-classes
  labels:
    app.kubernetes.io/name: colo-operator
    app.kubernetes.io/instance: colo-operator
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/managed-by: kustomize
    app.kubernetes.io/component: operator
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
      - apiGroups: [snapshot.storage.k8s.io, groupsnapshot.storage.k8s.io]
        apiVersions: ["*"]
        operations: [CREATE]
        resources: [volumesnapshotclasses, volumegroupsnapshotclasses]
  matchConditions:
    - name: written-by-the-operator
      expression: request.userInfo.username == 'system:serviceaccount:colo-system:colo-operator'
  validations:
    - expression: dyn(object).driver == 'csi.colo.dev'
      reason: Forbidden
      message: the operator creates only snapshot classes of the driver csi.colo.dev
---
# The operator may create and delete only the snapshots of schedules. It cannot label an existing one.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: colo-operator-scheduled-snapshots
  labels:
    app.kubernetes.io/name: colo-operator
    app.kubernetes.io/instance: colo-operator
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/managed-by: kustomize
    app.kubernetes.io/component: operator
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
      - apiGroups: [snapshot.storage.k8s.io, groupsnapshot.storage.k8s.io]
        apiVersions: ["*"]
        operations: [CREATE, DELETE]
        resources: [volumesnapshots, volumegroupsnapshots]
  matchConditions:
    - name: written-by-the-operator
      expression: request.userInfo.username == 'system:serviceaccount:colo-system:colo-operator'
  validations:
    - expression: >-
        'colo.dev/schedule' in (request.operation == 'CREATE' ? object : oldObject).metadata.?labels.orValue({})
      reason: Forbidden
      message: the operator creates and deletes only snapshots with the label colo.dev/schedule
    - expression: >-
        request.operation != 'CREATE' || has(dyn(object).spec.source.persistentVolumeClaimName) || has(dyn(object).spec.source.selector)
      reason: Forbidden
      message: the operator creates no snapshot of an existing content
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: colo-operator-persistent-volumes
  labels:
    app.kubernetes.io/name: colo-operator
    app.kubernetes.io/instance: colo-operator
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/managed-by: kustomize
    app.kubernetes.io/component: operator
spec:
  policyName: colo-operator-persistent-volumes
  validationActions: [Deny]
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: colo-operator-claims
  labels:
    app.kubernetes.io/name: colo-operator
    app.kubernetes.io/instance: colo-operator
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/managed-by: kustomize
    app.kubernetes.io/component: operator
spec:
  policyName: colo-operator-claims
  validationActions: [Deny]
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: colo-operator-storage-profiles
  labels:
    app.kubernetes.io/name: colo-operator
    app.kubernetes.io/instance: colo-operator
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/managed-by: kustomize
    app.kubernetes.io/component: operator
spec:
  policyName: colo-operator-storage-profiles
  validationActions: [Deny]
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: colo-operator-driver-labels
  labels:
    app.kubernetes.io/name: colo-operator
    app.kubernetes.io/instance: colo-operator
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/managed-by: kustomize
    app.kubernetes.io/component: operator
spec:
  policyName: colo-operator-driver-labels
  validationActions: [Deny]
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: colo-operator-snapshot-contents
  labels:
    app.kubernetes.io/name: colo-operator
    app.kubernetes.io/instance: colo-operator
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/managed-by: kustomize
    app.kubernetes.io/component: operator
spec:
  policyName: colo-operator-snapshot-contents
  validationActions: [Deny]
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: colo-operator-snapshot-classes
  labels:
    app.kubernetes.io/name: colo-operator
    app.kubernetes.io/instance: colo-operator
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/managed-by: kustomize
    app.kubernetes.io/component: operator
spec:
  policyName: colo-operator-snapshot-classes
  validationActions: [Deny]
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: colo-operator-scheduled-snapshots
  labels:
    app.kubernetes.io/name: colo-operator
    app.kubernetes.io/instance: colo-operator
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/managed-by: kustomize
    app.kubernetes.io/component: operator
spec:
  policyName: colo-operator-scheduled-snapshots
  validationActions: [Deny]
