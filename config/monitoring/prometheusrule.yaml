# Generated from charts/colo-operator/templates/prometheusrule.yaml by `make manifests`. Do not edit.
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: colo-operator
  namespace: colo-system
  labels:
    app.kubernetes.io/name: colo-operator
    app.kubernetes.io/instance: colo-operator
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/managed-by: kustomize
spec:
  groups:
    - name: colo-volumes
      rules:
        - alert: ColoVolumeNotProtected
          annotations:
            description: For five minutes no connected secondary has had every acknowledged
              write. If the primary's node fails now, a failover loses writes.
            runbook: Run `kubectl describe rvol -n {{ $labels.namespace }} {{ $labels.volume
              }}`. The message of the condition Protected says what is missing. If the phase
              is Syncing, wait until the resync ends. If the message says that the secondary
              does not answer, start its node or agent. Do not restart the primary. If the
              secondary stays down, the operator rebuilds the replica after spec.failover.replaceAfter
              (default 10 minutes), if another node fits. If the phase is Faulted, see ColoFailoverFailed.
              Do not drain the primary's node before the phase is Protected.
            summary: Volume {{ $labels.namespace }}/{{ $labels.volume }} has no secondary
              in sync
          expr: max by (namespace, volume) (colo_volume_primary * colo_volume_in_sync * colo_volume_connected)
            == 0
          for: 5m
          labels:
            severity: warning
        - alert: ColoVolumeSuspended
          annotations:
            description: The primary holds the guest's writes, and the guest waits for its
              disk. Usually the secondary is lost, and the primary cannot record that in the
              status of the ReplicatedVolume. It acknowledges no write until it has done so.
            runbook: Run `kubectl describe rvol -n {{ $labels.namespace }} {{ $labels.volume
              }}`. The message of the condition Ready says why writes are held. If it names
              the arbiter, the record or a lost secondary, check that node {{ $labels.node
              }} reaches the API server, and look for 403 errors in its agent's log. If it
              says that something cannot be written, check the disk of the storage pool on
              that node. The agent's log names volumes by their UID (see kubectl colo status).
              No acknowledged write is lost. Writes continue when the cause is removed.
            summary: Volume {{ $labels.namespace }}/{{ $labels.volume }} is holding all writes
              on {{ $labels.node }}
          expr: max by (namespace, volume, node) (colo_volume_suspended) == 1
          for: 30s
          labels:
            severity: critical
        - alert: ColoVolumeStale
          annotations:
            description: For ten minutes the secondary has lacked acknowledged writes. It
              cannot take over automatically.
            runbook: 'Run `kubectl describe rvol -n {{ $labels.namespace }} {{ $labels.volume
              }}`. The conditions Protected and SpecApplied say why no resync runs: the secondary''s
              node or agent is down, its pool failed, or no other node fits (placement, free
              space). The resync starts automatically when the cause is removed.'
            summary: The secondary of volume {{ $labels.namespace }}/{{ $labels.volume }}
              is out of date, and no resync runs
          expr: |-
            max by (namespace, volume) (colo_volume_primary) == 1
            unless on (namespace, volume) max by (namespace, volume) (colo_volume_primary * colo_volume_in_sync) == 1
            unless on (namespace, volume) max by (namespace, volume) (colo_resync_bytes_remaining) > 0
          for: 10m
          labels:
            severity: warning
        - alert: ColoCheckpointTooOld
          annotations:
            description: The guest writes, but no checkpoint succeeds. The buffer grows, and
              a failover to the last checkpoint would lose the writes since then.
            runbook: Look for Events CheckpointFailed and for the alert ColoReplicationError.
              With checkpoint.quiesce GuestAgent, check that the QEMU guest agent responds.
              That setting needs KubeVirt, the chart value kubevirt.freeze, and a claim or
              the label colo.dev/vmi. `kubectl colo checkpoint -n {{ $labels.namespace }}
              {{ $labels.volume }}` takes a checkpoint now. If you take checkpoints only by
              hand, silence this alert for the volume.
            summary: Volume {{ $labels.namespace }}/{{ $labels.volume }} had no checkpoint
              for {{ $value | humanizeDuration }}
          expr: |-
            min by (namespace, volume) (colo_checkpoint_age_seconds) > 900
            and on (namespace, volume) sum by (namespace, volume) (increase(colo_io_requests_total{op=~"write|zero|discard"}[15m])) > 0
          for: 5m
          labels:
            severity: warning
        - alert: ColoBufferNearlyFull
          annotations:
            description: When the buffer is full, the last checkpoint is discarded or the
              secondary is detached, depending on spec.buffer.onFull.
            runbook: A checkpoint empties the buffer. If no checkpoints are taken, see ColoCheckpointTooOld.
              If the buffer fills repeatedly, use a shorter checkpoint.interval or a larger
              buffer.sizeLimit. With buffer.medium Memory the node needs that much memory.
            summary: The checkpoint buffer of volume {{ $labels.namespace }}/{{ $labels.volume
              }} on {{ $labels.node }} is {{ $value | humanizePercentage }} full
          expr: max by (namespace, volume, node) (colo_buffer_bytes / (colo_buffer_limit_bytes
            > 0)) > 0.85
          for: 1m
          labels:
            severity: warning
        - alert: ColoResyncWithoutProgress
          annotations:
            description: '{{ $value | humanize1024 }}B remain. That amount has not fallen
              in ten minutes.'
            runbook: 'Compare colo_resync_bytes_per_second with resync.maxBytesPerSecond and
              with the rate at which the guest writes. If it is 0, the secondary''s disk or
              the network between the nodes does not answer: see colo_volume_connected and
              the alert ColoReplicationError. If a sector of the only complete replica cannot
              be read, the condition Resyncing of the volume names it.'
            summary: The resync of volume {{ $labels.namespace }}/{{ $labels.volume }} makes
              no progress
          expr: |-
            min_over_time(colo_resync_bytes_remaining[10m]) > 0
            and delta(colo_resync_bytes_remaining[10m]) >= 0
          for: 5m
          labels:
            severity: warning
        - alert: ColoReplicationError
          annotations:
            description: 'PrimaryDisk and SecondaryDisk: the disk of {{ $labels.node }} failed.
              Forward: {{ $labels.node }} stopped replicating. Unless it also reports PrimaryDisk,
              check the other node and the network. Backup, ActiveDisk and MakeEmpty: the
              checkpoint buffer on {{ $labels.node }} failed. FailoverCommit: a failover could
              not write the buffer to the disk.'
            runbook: 'The log of the agent on {{ $labels.node }} has the error (event 1404).
              Disk errors: check `dmesg`, SMART and the free space of the pool on that node.
              Buffer errors: check its free memory. Forward: check the node and the agent
              that `kubectl colo status -n {{ $labels.namespace }} {{ $labels.volume }}` lists
              as secondary. The resync starts automatically when it answers again.'
            summary: 'Volume {{ $labels.namespace }}/{{ $labels.volume }}: {{ $labels.error
              }} error, reported by {{ $labels.node }}'
          expr: |-
            sum by (namespace, volume, node, error) (increase(colo_replication_errors_total[10m])) > 0
            or (sum by (namespace, volume, node, error) (colo_replication_errors_total) > 0
              unless sum by (namespace, volume, node, error) (colo_replication_errors_total offset 10m))
          labels:
            severity: warning
        - alert: ColoCopiesDiffered
          annotations:
            description: Verify found {{ $value | humanize1024 }}B in blocks of the secondary
              that differed from the primary's on {{ $labels.node }}. These blocks were copied
              from the primary. Something other than the agent changed one of the disks, or
              a disk returns wrong data.
            runbook: 'The agent''s log on {{ $labels.node }} names the first block (event
              1416). Check the disks and the memory of both nodes (`dmesg`, SMART, EDAC).
              If the primary''s disk is the faulty one, the secondary has its wrong data now:
              check the guest''s file system. Run `kubectl colo verify -n {{ $labels.namespace
              }} {{ $labels.volume }}` again, and replace a disk that differs again.'
            summary: The two replicas of volume {{ $labels.namespace }}/{{ $labels.volume
              }} differed
          expr: sum by (namespace, volume, node) (increase(colo_verify_different_bytes_total[1h]))
            > 0
          labels:
            severity: warning
        - alert: ColoFailoverFailed
          annotations:
            description: For a minute no agent has reported that it serves this volume. A
              failover was not possible, not allowed, or did not succeed. The alert also fires
              if Prometheus cannot reach the primary's agent (ColoAgentDown).
            runbook: 'Run `kubectl describe rvol -n {{ $labels.namespace }} {{ $labels.volume
              }}`. If the condition Ready is True, the disk is served: see ColoAgentDown.
              Otherwise its message says what the volume waits for. If spec.failover.policy
              is Manual, run `kubectl colo failover -n {{ $labels.namespace }} {{ $labels.volume
              }}`. If the secondary is Stale or Syncing, start the old primary''s node again.
              If that is impossible, the same command with `--force --accept-data-loss UID`
              promotes an older copy; the writes that it lacks are lost (UID: see kubectl
              colo status). Check that the operator runs (ColoOperatorDown).'
            summary: No node serves volume {{ $labels.namespace }}/{{ $labels.volume }}
          expr: |-
            max by (namespace, volume) (colo_volume_primary) == 0
            or max by (namespace, volume) (colo_volume_phase{phase=~"FailingOver|Faulted"}) == 1
          for: 1m
          labels:
            severity: critical
        - alert: ColoMountDead
          annotations:
            description: The pod's device is lost, or its filesystem has stopped after an
              error. The volume itself may be Protected. A restart of the container does not
              help.
            runbook: Run `kubectl describe rvol -n {{ $labels.namespace }} {{ $labels.volume
              }}`. The message of the condition MountDead names the pod and the next step.
              With the reason PoolFull, see ColoPoolNearlyFull first. Then delete the pod,
              unless the operator does.
            summary: A pod cannot use volume {{ $labels.namespace }}/{{ $labels.volume }}
              until it is replaced
          expr: max by (namespace, volume) (colo_volume_dead_mounts) > 0
          for: 2m
          labels:
            severity: critical
        - alert: ColoPoolNearlyFull
          annotations:
            description: Replicas take their space when they are written. If this pool runs
              full, its volumes lose their protection. If the pool of the other replica is
              full too, writes fail and the filesystems of pods stop.
            runbook: Run `df -h` and `du` for the pool's directory on {{ $labels.node }}.
              Grow its filesystem, delete claims that are no longer needed, or remove the
              files of other programs. Never delete the files of a replica. See docs/tasks/full-pool.md.
            summary: Only {{ $value | humanizePercentage }} of pool {{ $labels.pool }} on
              {{ $labels.node }} is free
          expr: min by (node, pool) (colo_pool_free_bytes / (colo_pool_total_bytes > 0)) <
            0.15
          for: 2m
          labels:
            severity: warning
    - name: colo-vms
      rules:
        - alert: ColoVmDown
          annotations:
            description: For two minutes the operator has had no report that this VM runs,
              although spec.running is true.
            runbook: Run `kubectl describe pvm -n {{ $labels.namespace }} {{ $labels.vm }}`.
              The message of the condition Ready says what the VM waits for. If it names a
              volume, describe that volume with `kubectl describe rvol`. Otherwise run `kubectl
              get pods -A -o wide -l colo.dev/vm-namespace={{ $labels.namespace }},colo.dev/vm-name={{
              $labels.vm }}`, and read the pod's Events and log. With the reason PrimarySilent,
              the guest may still run. With BackOff, the operator boots it again at the time
              in the message.
            summary: VM {{ $labels.namespace }}/{{ $labels.vm }} does not run, or its keeper
              does not answer
          expr: max by (namespace, vm) (colo_vm_ready) == 0
          for: 2m
          labels:
            severity: critical
        - alert: ColoVmNotProtected
          annotations:
            description: The VM runs, but for five minutes it has lacked the protection of
              spec.protection.mode. If its node fails now, the guest boots again. If a volume
              has no secondary in sync, the VM waits for that node instead.
            runbook: 'Run `kubectl describe pvm -n {{ $labels.namespace }} {{ $labels.vm }}`,
              and read the condition Protected. NeedsSecondNode: uncordon the node that the
              message names, or see ColoVolumeNotProtected for the volume that it names. SecondaryFailed:
              remove the cause in the message. The operator tries again within five minutes.
              DisksApart: give all volumes of the VM the same spec.placement. Suspended: set
              spec.protection.suspended to false.'
            summary: VM {{ $labels.namespace }}/{{ $labels.vm }} is not protected
          expr: max by (namespace, vm) (colo_vm_ready - colo_vm_protected) == 1
          for: 5m
          labels:
            severity: warning
    - name: colo-processes
      rules:
        - alert: ColoAgentDown
          annotations:
            description: Prometheus has not reached this agent for a minute. If the agent
              is down, volumes with policy Automatic and a secondary in sync have failed over,
              and no volume with a replica on its node is protected.
            runbook: Run `kubectl get pods -A -o wide -l app.kubernetes.io/name=colo-operator,app.kubernetes.io/component=agent`,
              and check the node and the log of the pod with this IP. When the agent starts
              again, it opens the replicas on its disks by itself.
            summary: colo-agent {{ $labels.instance }} is unreachable
          expr: up{job="colo-agent"} == 0
          for: 1m
          labels:
            severity: critical
        - alert: ColoOperatorDown
          annotations:
            description: Volumes are served and replicated, but no volume fails over, and
              none is created, checkpointed or resynced. The status of the volumes is not
              updated, so PHASE may show Protected for a volume that is not. The column UPDATED
              shows the age of the status.
            runbook: Run `kubectl get pods -A -l app.kubernetes.io/name=colo-operator,app.kubernetes.io/component=operator`
              and read the pods' logs. If a primary's node fails meanwhile, the failover happens
              when an operator runs again.
            summary: No colo-operator is reachable
          expr: absent(up{job="colo-operator"} == 1)
          for: 2m
          labels:
            severity: critical
        - alert: ColoCertificateExpiresSoon
          annotations:
            description: After that, its new connections are rejected. If it is the operator's
              certificate, no volume fails over any more.
            runbook: For the operator with tls.mode selfSigned, run `helm upgrade`. For an
              agent, read its log and run `kubectl get csr`. With cert-manager, run `kubectl
              describe certificate -A -l app.kubernetes.io/name=colo-operator`.
            summary: The certificate of {{ $labels.job }} {{ $labels.instance }} expires within
              three weeks
          expr: colo_certificate_expiry_timestamp_seconds - time() < 21 * 86400
          for: 1h
          labels:
            severity: warning
