{{- if .Values.admissionPolicy.enabled }}
{{- $agent := printf "system:serviceaccount:%s:%s" .Release.Namespace (include "colo-operator.agentServiceAccount" .) }}
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ include "colo-operator.agentName" . }}-status
  {{- include "colo-operator.metadata" (list . "agent") | nindent 2 }}
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
      - apiGroups: [colo.dev]
        apiVersions: ["*"]
        operations: [UPDATE]
        resources: [replicatedvolumes/status]
  matchConditions:
    - name: written-by-an-agent
      expression: request.userInfo.username == '{{ $agent }}'
  variables:
    - name: node
      expression: >-
        has(request.userInfo.extra) && 'authentication.kubernetes.io/node-name' in request.userInfo.extra
        ? request.userInfo.extra['authentication.kubernetes.io/node-name'][0] : ''
    - name: before
      expression: "has(oldObject.status) ? oldObject.status : {}"
    - name: after
      expression: "has(object.status) ? object.status : {}"
    - name: primary
      expression: "has(variables.before.currentPrimary) ? variables.before.currentPrimary : ''"
    - name: listedBefore
      expression: >-
        [variables.before.?currentSecondary.orValue('')] + variables.before.?otherSecondaries.orValue([]).map(c, c.node)
    - name: listedAfter
      expression: >-
        [variables.after.?currentSecondary.orValue('')] + variables.after.?otherSecondaries.orValue([]).map(c, c.node)
    # The target of a move needs no entry while it is Syncing.
    - name: next
      expression: "has(variables.before.nextSecondary) ? [variables.before.nextSecondary] : []"
    # A primary sets initialized before its guest may write. Resetting it would allow an empty disk to be served.
    - name: changed
      expression: >-
        (variables.before.filter(f, !(f in variables.after) || variables.after[f] != variables.before[f])
        + variables.after.filter(f, !(f in variables.before)))
        .filter(f, !(f in ['currentSecondary', 'secondaryState', 'otherSecondaries', 'recordRevision', 'recordContent', 'recordFill'])
        && !(f == 'initialized' && f in variables.after && variables.after[f] == true))
  validations:
    - expression: variables.node != ''
      reason: Forbidden
      message: the token of this agent does not name its node
    - expression: variables.node == variables.primary
      reason: Forbidden
      messageExpression: >-
        'the agent of ' + variables.node + ' cannot write the status of this volume: its primary is '
        + (variables.primary == '' ? 'not chosen yet' : variables.primary)
    - expression: variables.changed.size() == 0
      reason: Forbidden
      messageExpression: >-
        'an agent may change the states of the secondaries, recordRevision, recordContent and recordFill only, not '
        + variables.changed.map(f, string(f)).join(', ')
    # A node that the record names gets the volume's data, and may become its primary.
    - expression: >-
        variables.listedAfter.all(n, (n in variables.listedBefore || n in variables.next) && variables.listedAfter.exists_one(m, m == n))
        && variables.listedBefore.all(n, n in variables.listedAfter || n in variables.next)
      reason: Forbidden
      message: an agent may reorder currentSecondary and otherSecondaries, but not add, remove or repeat a node
    - expression: >-
        variables.after.?secondaryState.orValue('') == 'InSync'
        || variables.after.?otherSecondaries.orValue([]).all(c, c.state != 'InSync')
      reason: Forbidden
      message: currentSecondary must be a copy in sync, if there is one
    - expression: >-
        has(variables.before.recordRevision) && has(variables.after.recordRevision)
        && variables.after.recordRevision == variables.before.recordRevision + 1
      reason: Forbidden
      message: recordRevision must rise by one with each change
    # The maximum is a revision of 19 digits, a colon, and 64 characters.
    - expression: "!has(variables.after.recordContent) || size(variables.after.recordContent) <= 84"
      reason: Forbidden
      message: recordContent has at most 84 characters
    # The source's UID lets this agent read that volume. A fill that began again would overwrite a guest's data.
    - expression: >-
        !has(variables.before.recordFill) ? !has(variables.after.recordFill) : has(variables.after.recordFill)
        && (variables.after.recordFill == variables.before.recordFill
        || (variables.before.recordFill.state != 'Complete' && variables.after.recordFill.state in ['Pending', 'Copied']
        && variables.after.recordFill.source == variables.before.recordFill.source
        && variables.after.recordFill.sourceUid == variables.before.recordFill.sourceUid
        && ['round', 'revert', 'backup'].all(f, f in variables.before.recordFill
        ? f in variables.after.recordFill && variables.after.recordFill[f] == variables.before.recordFill[f] : !(f in variables.after.recordFill))
        && size(variables.after.recordFill.version) <= 32))
      reason: Forbidden
      message: an agent may change only the progress of a pending fill
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: {{ include "colo-operator.agentName" . }}-status
  {{- include "colo-operator.metadata" (list . "agent") | nindent 2 }}
spec:
  policyName: {{ include "colo-operator.agentName" . }}-status
  validationActions: [Deny]
---
# An agent that could renew another node's Lease could hide that node's failure. With the leader's Lease, it could stop the operator.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ include "colo-operator.agentName" . }}-lease
  {{- include "colo-operator.metadata" (list . "agent") | nindent 2 }}
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
      - apiGroups: [coordination.k8s.io]
        apiVersions: ["*"]
        operations: [CREATE, UPDATE]
        resources: [leases]
  matchConditions:
    - name: written-by-an-agent
      expression: request.userInfo.username == '{{ $agent }}'
  variables:
    - name: node
      expression: >-
        has(request.userInfo.extra) && 'authentication.kubernetes.io/node-name' in request.userInfo.extra
        ? request.userInfo.extra['authentication.kubernetes.io/node-name'][0] : ''
  validations:
    - expression: object.metadata.name == 'colo-agent-' + variables.node
      reason: Forbidden
      messageExpression: "'the agent of ' + variables.node + ' may write the Lease colo-agent-' + variables.node + ' only'"
    - expression: "!has(object.spec) || (!has(object.spec.preferredHolder) && !has(object.spec.strategy))"
      reason: Forbidden
      message: an agent's Lease has no preferredHolder or strategy
    - expression: >-
        !has(object.metadata.finalizers) && !has(object.metadata.ownerReferences)
        && (!has(object.metadata.managedFields) || size(object.metadata.managedFields) <= 16)
        && (!has(object.spec) || !has(object.spec.holderIdentity) || size(object.spec.holderIdentity) <= 253)
        && (!has(object.metadata.labels) || size(object.metadata.labels) <= 8)
        && (!has(object.metadata.annotations)
        || (size(object.metadata.annotations) <= 8 && object.metadata.annotations.all(a, size(a) + size(object.metadata.annotations[a]) <= 512)))
      reason: Forbidden
      message: an agent's Lease has no finalizers or owners, at most 16 managers, at most 8 labels, and at most 8 annotations of 512 characters
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: {{ include "colo-operator.agentName" . }}-lease
  {{- include "colo-operator.metadata" (list . "agent") | nindent 2 }}
spec:
  policyName: {{ include "colo-operator.agentName" . }}-lease
  validationActions: [Deny]
---
# The operator reads every certificate request, so their size is limited. A normal request has less than 1 KiB.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ include "colo-operator.agentName" . }}-certificate
  {{- include "colo-operator.metadata" (list . "agent") | nindent 2 }}
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
      - apiGroups: [certificates.k8s.io]
        apiVersions: ["*"]
        operations: [CREATE]
        resources: [certificatesigningrequests]
  matchConditions:
    - name: written-by-an-agent
      expression: request.userInfo.username == '{{ $agent }}'
  validations:
    - expression: object.spec.signerName == 'colo.dev/agent'
      reason: Forbidden
      message: an agent may request certificates of the signer colo.dev/agent only
    - expression: >-
        object.metadata.name.matches('^[a-z0-9.-]{1,63}$')
        && (!has(object.metadata.generateName) || size(object.metadata.generateName) <= 300)
      reason: Forbidden
      message: the name of an agent's certificate request has at most 63 lowercase letters, digits, dots and hyphens
    - expression: size(object.spec.request) <= 8192
      reason: Forbidden
      message: an agent's certificate request has at most 8192 characters
    - expression: >-
        !has(object.metadata.labels) && !has(object.metadata.annotations) && !has(object.metadata.finalizers) && !has(object.metadata.ownerReferences)
        && (!has(object.metadata.managedFields) || size(object.metadata.managedFields) <= 1) && (!has(object.spec.usages) || size(object.spec.usages) <= 8)
      reason: Forbidden
      message: an agent's certificate request has no labels, annotations, finalizers or owners, one manager, and at most 8 usages
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: {{ include "colo-operator.agentName" . }}-certificate
  {{- include "colo-operator.metadata" (list . "agent") | nindent 2 }}
spec:
  policyName: {{ include "colo-operator.agentName" . }}-certificate
  validationActions: [Deny]
---
# The finalizers keep a volume until its nodes have deleted their replicas, which would otherwise stay forever. Removing them needs the
# right to update replicatedvolumes/finalizers in all namespaces, which cluster administrators have. A Role with a wildcard is not enough.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ include "colo-operator.fullname" . }}-finalizers
  {{- include "colo-operator.metadata" (list . "operator") | nindent 2 }}
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
      - apiGroups: [colo.dev]
        apiVersions: ["*"]
        operations: [UPDATE]
        resources: [replicatedvolumes]
  variables:
    - name: before
      expression: "has(oldObject.metadata.finalizers) ? oldObject.metadata.finalizers.filter(f, f.startsWith('colo.dev/')) : []"
    - name: after
      expression: "has(object.metadata.finalizers) ? object.metadata.finalizers.filter(f, f.startsWith('colo.dev/')) : []"
  validations:
    - expression: >-
        variables.before == variables.after
        || request.userInfo.username == 'system:serviceaccount:{{ .Release.Namespace }}:{{ include "colo-operator.operatorServiceAccount" . }}'
        || authorizer.group('colo.dev').resource('replicatedvolumes').subresource('finalizers').check('update').allowed()
      reason: Forbidden
      message: >-
        only the operator changes the finalizers colo.dev/...: they keep the volume until both nodes have deleted their copies. Delete the volume and wait.
        If a node is lost for good, the deletion goes on without it after operator.deletionGrace (5 minutes)
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: {{ include "colo-operator.fullname" . }}-finalizers
  {{- include "colo-operator.metadata" (list . "operator") | nindent 2 }}
spec:
  policyName: {{ include "colo-operator.fullname" . }}-finalizers
  validationActions: [Deny]
{{- end }}
