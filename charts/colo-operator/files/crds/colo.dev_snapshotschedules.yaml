# Written by hand. A test compares its fields with SnapshotSchedule.cs. `make manifests` copies this file into the chart.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: snapshotschedules.colo.dev
spec:
  group: colo.dev
  names:
    kind: SnapshotSchedule
    listKind: SnapshotScheduleList
    plural: snapshotschedules
    singular: snapshotschedule
    categories: [colo]
  scope: Namespaced
  versions:
  - name: v1alpha1
    served: true
    storage: true
    subresources:
      status: {}
    additionalPrinterColumns:
    - {name: Cron, type: string, jsonPath: .spec.cron}
    - {name: State, type: string, jsonPath: '.status.conditions[?(@.type=="Ready")].reason'}
    - {name: Last success, type: date, jsonPath: .status.lastSuccessTime}
    - {name: Next, type: string, jsonPath: .status.nextScheduleTime}
    - {name: Age, type: date, jsonPath: .metadata.creationTimestamp}
    - {name: Message, type: string, jsonPath: '.status.conditions[?(@.type=="Ready")].message', priority: 1}
    schema:
      openAPIV3Schema:
        description: Takes snapshots of its namespace's claims or VMs at fixed times, and deletes old ones. Its deletion keeps them.
        type: object
        required: [spec]
        properties:
          metadata:
            type: object
            properties:
              # The name becomes the value of a label.
              name: {type: string, maxLength: 63, pattern: '^[a-z0-9]([-a-z0-9]*[a-z0-9])?$'}
          spec:
            description: Desired state of the schedule.
            type: object
            required: [cron, keep]
            x-kubernetes-validations:
            - rule: >-
                !has(self.vms) || !(has(self.className) || self.group
                || (has(self.selector) && has(self.selector.matchLabels) && size(self.selector.matchLabels) > 0)
                || (has(self.selector) && has(self.selector.matchExpressions) && size(self.selector.matchExpressions) > 0))
              message: vms excludes selector, className and group. Create another schedule for claims
            - rule: '!has(self.className) || !(has(self.backupTarget) || has(self.keepLocal) || has(self.freeze))'
              message: className excludes backupTarget, keepLocal and freeze, because the class has these settings
            - rule: '!has(self.keepLocal) || self.keepLocal || has(self.backupTarget)'
              message: keepLocal can be false only with backupTarget
            properties:
              selector:
                description: Selects claims by their labels. If it is empty, all bound claims of this driver in the namespace are selected.
                type: object
                properties:
                  matchLabels:
                    description: Labels that a claim must have.
                    type: object
                    maxProperties: 32
                    additionalProperties: {type: string, maxLength: 63}
                  matchExpressions:
                    description: Requirements that a claim's labels must meet.
                    type: array
                    maxItems: 16
                    items:
                      type: object
                      required: [key, operator]
                      x-kubernetes-validations:
                      - rule: (self.operator in ['In', 'NotIn']) == (has(self.values) && size(self.values) > 0)
                        message: must have values for In and NotIn, and only then
                      properties:
                        key:
                          description: Key of the label.
                          type: string
                          minLength: 1
                          maxLength: 317
                        operator:
                          description: Relation between the label and the values.
                          type: string
                          enum: [In, NotIn, Exists, DoesNotExist]
                        values:
                          description: Values for In and NotIn.
                          type: array
                          maxItems: 32
                          items: {type: string, maxLength: 63}
              vms:
                description: Selects VMs instead of claims, and all if it is empty. It excludes selector, className and group.
                type: object
                properties:
                  matchLabels:
                    description: Labels that a VM must have.
                    type: object
                    maxProperties: 32
                    additionalProperties: {type: string, maxLength: 63}
                  matchExpressions:
                    description: Requirements that a VM's labels must meet.
                    type: array
                    maxItems: 16
                    items:
                      type: object
                      required: [key, operator]
                      x-kubernetes-validations:
                      - rule: (self.operator in ['In', 'NotIn']) == (has(self.values) && size(self.values) > 0)
                        message: must have values for In and NotIn, and only then
                      properties:
                        key:
                          description: Key of the label.
                          type: string
                          minLength: 1
                          maxLength: 317
                        operator:
                          description: Relation between the label and the values.
                          type: string
                          enum: [In, NotIn, Exists, DoesNotExist]
                        values:
                          description: Values for In and NotIn.
                          type: array
                          maxItems: 32
                          items: {type: string, maxLength: 63}
              backupTarget:
                description: Name of a backup target of the chart, to which each snapshot is uploaded. It needs no snapshot-controller.
                type: string
                maxLength: 63
                pattern: '^[a-z0-9]([-a-z0-9]*[a-z0-9])?$'
              keepLocal:
                description: Only with backupTarget. If false, the nodes keep only the newest snapshot, and the target keeps the others.
                type: boolean
              freeze:
                description: Policy for freezing the filesystems. The default is IfPossible for a VM, and Never for a claim.
                type: string
                enum: [IfPossible, Required, Never]
              cron:
                description: Minute, hour, day of the month, month and day of the week, such as `30 2 * * *`, or a macro such as `@hourly`.
                type: string
                minLength: 1
                maxLength: 200
              timeZone:
                description: IANA time zone for `cron` and `keep`, such as `Europe/Berlin`.
                type: string
                maxLength: 64
                default: UTC
              className:
                description: Name of the VolumeSnapshotClass, or of the VolumeGroupSnapshotClass for a group. Without it, the default is used.
                type: string
                maxLength: 253
                pattern: '^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$'
              group:
                description: If true, each run takes one group of all selected claims, which has one point in time.
                type: boolean
                default: false
              suspend:
                description: If true, the schedule neither creates nor deletes snapshots.
                type: boolean
                default: false
              keep:
                description: The ready snapshots to keep for each claim or VM. One stays if any rule keeps it. At least one rule must be set.
                type: object
                x-kubernetes-validations:
                - rule: >-
                    (has(self.last) && self.last > 0) || (has(self.daily) && self.daily > 0)
                    || (has(self.weekly) && self.weekly > 0) || (has(self.monthly) && self.monthly > 0)
                  message: would keep no snapshot. Set last, daily, weekly or monthly
                properties:
                  last:
                    description: Keeps this many of the newest snapshots.
                    type: integer
                    minimum: 0
                    maximum: 1000
                  daily:
                    description: Keeps the newest snapshot of each of this many days. Days without a snapshot do not count.
                    type: integer
                    minimum: 0
                    maximum: 1000
                  weekly:
                    description: Keeps the newest snapshot of each of this many weeks. A week begins on Monday.
                    type: integer
                    minimum: 0
                    maximum: 1000
                  monthly:
                    description: Keeps the newest snapshot of each of this many months.
                    type: integer
                    minimum: 0
                    maximum: 1000
          status:
            description: Current state of the schedule. The operator writes it.
            type: object
            properties:
              observedGeneration:
                description: The metadata.generation on which this status is based.
                type: integer
                format: int64
              lastScheduleTime:
                description: Due time of the last run whose snapshots were all created.
                type: string
                format: date-time
              nextScheduleTime:
                description: Due time of the next run. It is absent while the schedule is suspended or invalid.
                type: string
                format: date-time
              lastSuccessTime:
                description: Each selected claim or VM has had a ready snapshot that was due at this time or later.
                type: string
                format: date-time
              misdatedUntil:
                description: Newest due time of the snapshots taken while a clock was ahead. Runs up to this time get names that end in `-2`.
                type: string
                format: date-time
              specChangeTime:
                description: Time of the last change of the spec. The backups of earlier runs can be restored for some days after they expire.
                type: string
                format: date-time
              conditions:
                description: The condition Ready. It is False if the schedule is suspended or invalid, or if a run fails.
                type: array
                x-kubernetes-list-type: map
                x-kubernetes-list-map-keys: [type]
                items:
                  type: object
                  required: [type, status, reason]
                  properties:
                    type: {type: string, description: Always Ready.}
                    status: {type: string, enum: ["True", "False", Unknown], description: Whether the condition holds.}
                    reason: {type: string, description: The cause as one word.}
                    message: {type: string, description: The cause in full.}
                    lastTransitionTime: {type: string, format: date-time, description: When the status last changed.}
                    observedGeneration: {type: integer, format: int64, description: The generation of the spec that it describes.}
