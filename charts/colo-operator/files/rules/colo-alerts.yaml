# A Prometheus rules file, which the chart's PrometheusRule embeds. docs/monitoring.md has the scrape configuration that it needs.
#
# One cause gives one alert. A symptom is left out while the alert of its cause fires:
# - The rules read the series ALERTS, so an alert that is disabled or only pending hides nothing.
# - A cause comes before its symptoms in the one group, and its `for` is not longer than theirs.
# - Only a critical alert hides a critical one.
#
# Routes match labels, so an alert keeps those that a release gave it.
groups:
  - name: colo
    rules:
      # One series for each volume. This rule and the next keep their last result while no operator reports the volume.
      - record: colo:volume:claim
        expr: |-
          topk by (namespace, volume) (1, group by (namespace, volume, claim) (colo_volume_info))
          or on (namespace, volume) (colo:volume:claim and on (namespace, volume) colo_volume_primary)
          or on (namespace, volume) group by (namespace, volume) (colo_volume_primary or colo_volume_phase or colo_volume_dead_mounts)
      - record: colo:replica:placed
        expr: |-
          group by (namespace, volume, node, pool, role) (colo_replica_reachable)
          or on (namespace, volume) (colo:replica:placed and on (namespace, volume) colo_volume_primary)
      - record: colo:volume:unserved
        expr: |-
          group by (namespace, volume) (colo_volume_phase{phase=~"FailingOver|Faulted"})
          or group by (namespace, volume) (
            max by (namespace, volume) (colo_volume_primary) == 0
            unless on (namespace, volume) colo_volume_phase{phase=~"Protected|SingleCopy|Syncing|Deleting"})
      - record: colo:volume:unprotected
        expr: |-
          group by (namespace, volume) (colo_volume_primary == 1)
          unless on (namespace, volume) (colo_volume_primary * colo_volume_in_sync * colo_volume_connected == 1)
          unless on (namespace, volume) colo_volume_spec_replicas == 1

      - alert: ColoOperatorDown
        expr: absent(up{job="colo-operator"} == 1)
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: No colo-operator is reachable
          description: Volumes are served and replicated, but none fails over, and their status is not updated.
          runbook: Read the Events and logs of the operator's pods.
          runbook_url: http://localhost:4173/runbooks/ColoOperatorDown.html
      # The last term finds a node that has replicas, but whose pod has left service discovery.
      - alert: ColoAgentDown
        expr: |-
          group by (node) (
            up{job="colo-agent", node!=""} == 0
            or label_replace(up{job="colo-agent", node=""} == 0, "node", "$1", "instance", "(.*)")
            or colo_replica_reachable == 0
            or (colo:replica:placed unless on (node) colo_pool_healthy))
        for: 1m
        labels: {severity: critical, job: colo-agent}
        annotations:
          summary: >-
            The agent on {{ $labels.node }} is unreachable
            {{- with printf "count(colo:replica:placed{role='primary', node=%q} and on (namespace, volume) colo:volume:unserved)"
            $labels.node | query }}. Volumes that no node serves: {{ . | first | value }}{{ end }}
          description: If the agent is down, each volume with a replica on its node lacks a copy.
          runbook: Start the node or its agent, and look for Faulted volumes with `kubectl colo status -A`.
          runbook_url: http://localhost:4173/runbooks/ColoAgentDown.html
      - alert: ColoVolumeSuspended
        expr: group by (namespace, volume, node) (colo_volume_suspended == 1)
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: >-
            {{ $labels.node }} holds all writes of volume {{ $labels.namespace }}/{{ $labels.volume }}
          description: Usually a primary has lost its secondary, and cannot record that. Its pod or guest waits.
          runbook: Check that the node reaches the API server, and that its pool accepts writes.
          runbook_url: http://localhost:4173/runbooks/ColoVolumeSuspended.html
      # A pool's own minimum replaces the 15 %. A thin pool also fires earlier, if it would be full within four hours.
      - alert: ColoPoolNearlyFull
        expr: |-
          min by (node, pool) (
            colo_pool_free_bytes / (colo_pool_total_bytes > 0) and (
              colo_pool_free_bytes < ((colo_pool_min_free_bytes > 0) or 0.15 * colo_pool_total_bytes)
              or (colo_pool_capacity_bytes > colo_pool_total_bytes and colo_pool_free_bytes < 0.4 * colo_pool_total_bytes
                and predict_linear(colo_pool_free_bytes[15m], 4 * 3600) < 0)))
          or min by (node, pool) (
            clamp_min(colo_pool_snapshot_room_bytes < colo_pool_snapshot_headroom_bytes, 0) / (colo_pool_total_bytes > 0))
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: >-
            Only {{ $value | humanizePercentage }} of pool {{ $labels.pool }} on {{ $labels.node }} is left
            {{- $pool := printf "{node=%q,pool=%q}" $labels.node $labels.pool }}
            {{- with printf "colo_pool_snapshot_bytes%s / colo_pool_total_bytes > 0" $pool | query -}}
            , and snapshots take {{ . | first | value | humanizePercentage }}{{ end }}
            {{- $rate := printf "(-deriv(colo_pool_free_bytes%s[15m]) > 0)" $pool }}
            {{- with printf "clamp_min(round(colo_pool_free_bytes%s / %s, 60), 60) < 30 * 86400" $pool $rate | query -}}
            . At this rate it is full in {{ . | first | value | humanizeDuration }}{{ end }}
          description: >-
            If this pool runs full, its volumes lose their protection. If their other pool is full too, writes fail.
            Unless the pool is thin, snapshots cannot use the space that volumes have reserved.
          runbook: Grow the pool's filesystem, delete snapshots or unused claims, or remove the files of other programs.
          runbook_url: http://localhost:4173/runbooks/ColoPoolNearlyFull.html
      # The count survives a restart of the agent, whose new pod has another series. So increase() would miss repairs around it.
      - alert: ColoDiskFailing
        expr: |-
          max by (node, pool) (colo_pool_repaired_blocks_total)
          > min by (node, pool) (min_over_time(colo_pool_repaired_blocks_total[1d]))
        labels: {severity: warning}
        annotations:
          summary: >-
            The disk of pool {{ $labels.pool }} on {{ $labels.node }} has had damaged blocks. Repaired so far: {{ $value }}
          description: Blocks were unreadable or did not match their checksums within the last day. The disk may be failing.
          runbook: Read the kernel's log and the disk's SMART data on that node, and replace the disk if the count grows.
          runbook_url: http://localhost:4173/runbooks/ColoDiskFailing.html
      # A cut cable affects the nodes at both ends, so all links share one alert.
      - alert: ColoReplicationNetworkDown
        expr: |-
          group(colo_replication_network_faulted == 1 or colo_replication_network_links{state!~"Up|Testing"} > 0)
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: >-
            The replication network has failed on
            {{- $failed := "colo_replication_network_faulted == 1 or colo_replication_network_links{state!~'Up|Testing'} > 0" }}
            {{- range $i, $node := printf "topk(5, group by (node) (%s))" $failed | query | sortByLabel "node" }}
            {{- if $i }},{{ end }} {{ $node.Labels.node }}{{ end }}
          description: These nodes replicate on their usual network, which may be slower. Their volumes stay protected.
          runbook: Run `kubectl colo doctor`, which names the cause.
          runbook_url: http://localhost:4173/runbooks/ColoReplicationNetworkDown.html
      # Processes can share a certificate, so each job has one alert.
      - alert: ColoCertificateExpiresSoon
        expr: min by (job) (colo_certificate_expiry_timestamp_seconds) - time() < 21 * 86400
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: >-
            The certificate of {{ $labels.job }}
            {{- range printf "bottomk(1, colo_certificate_expiry_timestamp_seconds{job=%q, node!=''})" $labels.job | query }}
            on {{ .Labels.node }}{{ end }} expires within three weeks
          description: After that, new connections are rejected. Without the operator's certificate, no volume fails over.
          runbook: Find out why the certificate was not renewed, in the log of its pod or of cert-manager.
          runbook_url: http://localhost:4173/runbooks/ColoCertificateExpiresSoon.html
      # A failing object is retried at least once a minute, while a few conflicts are normal. A hanging one fails only every five
      # minutes, but keeps a worker busy.
      - alert: ColoReconcileFailing
        expr: |-
          sum by (controller) (increase(controller_runtime_reconcile_errors_total{job="colo-operator"}[10m])) > 5
          or (sum by (controller) (increase(controller_runtime_reconcile_errors_total{job="colo-operator"}[10m])) > 0
            and sum by (controller) (avg_over_time(controller_runtime_active_workers{job="colo-operator"}[10m])) > 0.7)
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: The operator's controller {{ $labels.controller }} keeps failing
          description: It makes no progress with at least one object. Other objects and other controllers are not affected.
          runbook: Search the operator's log for "{{ $labels.controller }}:", which names the object and the error.
          runbook_url: http://localhost:4173/runbooks/ColoReconcileFailing.html

      - record: colo:replica:agent_down
        expr: colo:replica:placed and on (node) ALERTS{alertname="ColoAgentDown", alertstate="firing"}
      # A pool that still has room explains nothing. The limits are those at which the operator counts a pool as full.
      - record: colo:volume:node_reported
        expr: |-
          group by (namespace, volume) (
            colo:replica:agent_down
            or (colo_volume_suspended == 1 and on (node) ALERTS{alertname="ColoVolumeSuspended", alertstate="firing"})
            or (colo:replica:placed
              and on (node, pool) ALERTS{alertname="ColoPoolNearlyFull", alertstate="firing"}
              and on (node, pool) colo_pool_free_bytes < clamp_max(0.05 * colo_pool_total_bytes, 2 ^ 30)))
      - alert: ColoFailoverFailed
        expr: |-
          colo:volume:unserved
          * on (namespace, volume) group_left (claim) colo:volume:claim
          unless on (namespace, volume) max_over_time(colo:replica:agent_down{role="primary"}[1m])
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: >-
            {{ with $labels.claim }}Claim {{ . }}{{ else }}Volume {{ $labels.namespace }}/{{ $labels.volume }}{{ end }}
            is not served by any node
          description: A failover was not possible, was not allowed, or did not succeed.
          runbook: >-
            Run `kubectl colo status -n {{ $labels.namespace }} {{ $labels.volume }}`, which names the next step.
          runbook_url: http://localhost:4173/runbooks/ColoFailoverFailed.html
      - alert: ColoMountDead
        expr: |-
          (max by (namespace, volume) (colo_volume_dead_mounts) > 0)
          * on (namespace, volume) group_left (claim) colo:volume:claim
          unless on (namespace, volume) ALERTS{alertname="ColoFailoverFailed", alertstate="firing"}
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: >-
            {{ with $labels.claim }}Claim {{ . }}{{ else }}Volume {{ $labels.namespace }}/{{ $labels.volume }}{{ end }}
            has a pod that must be replaced
          description: The pod's device is lost, or its filesystem has stopped. A restart of the container does not help.
          runbook: Remove the cause that the volume's condition MountDead names, and delete the pod.
          runbook_url: http://localhost:4173/runbooks/ColoMountDead.html
      - alert: ColoVolumeDamaged
        expr: |-
          (max by (namespace, volume) (colo_volume_unreadable) == 1)
          * on (namespace, volume) group_left (claim) colo:volume:claim
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: >-
            {{ with $labels.claim }}Claim {{ . }}{{ else }}Volume {{ $labels.namespace }}/{{ $labels.volume }}{{ end }}
            has damaged blocks without a good copy
          description: Reads of these blocks fail until they are overwritten. The rest of the volume works.
          runbook: >-
            Run `kubectl colo status -n {{ $labels.namespace }} {{ $labels.volume }}`, which names the ranges, and restore their files.
          runbook_url: http://localhost:4173/runbooks/ColoVolumeDamaged.html
      # Every restart of a secondary causes Forward errors, so they count only if they recur. A counter may already have an error at
      # its first scrape.
      - record: colo:replica:failing
        expr: |-
          group by (namespace, volume, node, error) (
            increase(colo_replication_errors_total{error!="Forward"}[10m]) > 0
            or (colo_replication_errors_total{error!="Forward"} > 0 unless last_over_time(colo_replication_errors_total[1h] offset 10m))
            or changes(colo_replication_errors_total{error="Forward"}[10m]) >= 3)
          unless on (namespace, volume) max_over_time(colo:volume:node_reported[11m])
      - alert: ColoReplicationError
        expr: |-
          group by (namespace, volume, node, error) (
            group by (node) (colo_pool_healthy == 0)
            or colo:replica:failing{error!="Forward"}
            or (colo:replica:failing unless on (namespace, volume) colo:replica:failing{error!="Forward"}))
          unless on (node) ALERTS{alertname="ColoAgentDown", alertstate="firing"}
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ $labels.node }} has errors of a disk, a buffer or a replication link
            {{- with $labels.volume }} ({{ $labels.error }} of volume {{ $labels.namespace }}/{{ . }}){{ end }}
          description: A pool fails its probe, or replicas have reported errors in the last ten minutes.
          runbook: Read the agent's log (event 1404) and the kernel's log on that node.
          runbook_url: http://localhost:4173/runbooks/ColoReplicationError.html
      - record: colo:volume:cause_reported
        expr: |-
          colo:volume:node_reported
          or group by (namespace, volume) (
            ALERTS{alertname="ColoFailoverFailed", alertstate="firing"}
            or (colo:volume:claim and on () ALERTS{alertname="ColoOperatorDown", alertstate="firing"})
            or ((colo:replica:failing or (colo:replica:placed and on (node, pool) colo_pool_healthy == 0))
              and on (node) ALERTS{alertname="ColoReplicationError", alertstate="firing"}))

      # A failed resync is retried within five minutes. The range and `for` together outlast that.
      - alert: ColoVolumeStale
        expr: |-
          colo:volume:unprotected
          * on (namespace, volume) group_left (claim) colo:volume:claim
          unless on (namespace, volume) (colo_volume_primary * colo_volume_in_sync == 1 or colo_resync_bytes_remaining > 0)
          unless on (namespace, volume) max_over_time(colo:volume:cause_reported[2m])
        for: 4m
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ with $labels.claim }}Claim {{ . }}{{ else }}Volume {{ $labels.namespace }}/{{ $labels.volume }}{{ end }}
            has an outdated secondary, and no resync runs
          description: The secondary lacks acknowledged writes, so it cannot take over.
          runbook: >-
            Run `kubectl colo status -n {{ $labels.namespace }} {{ $labels.volume }}`, which says why no resync runs.
          runbook_url: http://localhost:4173/runbooks/ColoVolumeStale.html
      - alert: ColoResyncWithoutProgress
        expr: |-
          max by (namespace, volume, node) (
            colo_resync_bytes_remaining >= (colo_resync_bytes_remaining offset 2m > 0))
          * on (namespace, volume) group_left (claim) colo:volume:claim
          unless on (namespace, volume) colo:volume:cause_reported
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ with $labels.claim }}Claim {{ . }}{{ else }}Volume {{ $labels.namespace }}/{{ $labels.volume }}{{ end }}
            has a resync that makes no progress
          description: >-
            {{ $value | humanize1024 }}B remain to be copied.
          runbook: Check spec.resync.maxBytesPerSecond, the network and both disks.
          runbook_url: http://localhost:4173/runbooks/ColoResyncWithoutProgress.html
      # The resync that follows a reported cause belongs to that cause, however long it takes.
      - record: colo:volume:repair_reported
        expr: |-
          colo:volume:cause_reported
          or group by (namespace, volume) (ALERTS{alertname=~"ColoVolumeStale|ColoResyncWithoutProgress", alertstate="firing"})
          or (max_over_time(colo:volume:repair_reported[8m])
            and on (namespace, volume) colo_resync_bytes_remaining < colo_resync_bytes_remaining offset 1m)
      - alert: ColoVolumeNotProtected
        expr: |-
          colo:volume:unprotected
          * on (namespace, volume) group_left (claim) colo:volume:claim
          unless on (namespace, volume) max_over_time(colo:volume:repair_reported[2m])
        for: 6m
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ with $labels.claim }}Claim {{ . }}{{ else }}Volume {{ $labels.namespace }}/{{ $labels.volume }}{{ end }}
            has no secondary in sync
          description: If the primary's node fails now, the volume cannot fail over.
          runbook: >-
            Run `kubectl colo status -n {{ $labels.namespace }} {{ $labels.volume }}`, and keep the primary's node running.
          runbook_url: http://localhost:4173/runbooks/ColoVolumeNotProtected.html
      # The wait outlasts the reboot of a node, and the resync that follows it.
      - alert: ColoVolumeLacksCopy
        expr: |-
          (max by (namespace, volume) (colo_volume_copies_in_sync) >= 2 < max by (namespace, volume) (colo_volume_spec_replicas))
          * on (namespace, volume) group_left (claim) colo:volume:claim
          unless on (namespace, volume) max_over_time(colo:volume:repair_reported[2m])
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ with $labels.claim }}Claim {{ . }}{{ else }}Volume {{ $labels.namespace }}/{{ $labels.volume }}{{ end }}
            has only {{ $value }} of its 3 copies in sync
          description: The volume can still fail over, but would not survive the loss of two nodes.
          runbook: Run `kubectl colo status -n {{ $labels.namespace }} {{ $labels.volume }}`, which names the node and the cause.
          runbook_url: http://localhost:4173/runbooks/ColoVolumeLacksCopy.html
      - alert: ColoBufferNearlyFull
        expr: |-
          (max by (namespace, volume, node) (colo_buffer_bytes / (colo_buffer_limit_bytes > 0)) > 0.85)
          * on (namespace, volume) group_left (claim) colo:volume:claim
          unless on (namespace, volume) colo:volume:repair_reported
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ with $labels.claim }}Claim {{ . }}{{ else }}Volume {{ $labels.namespace }}/{{ $labels.volume }}{{ end }}
            uses {{ $value | humanizePercentage }} of its checkpoint buffer
          description: A full buffer discards the last checkpoint or detaches the secondary, depending on spec.buffer.onFull.
          runbook: Take a checkpoint, and shorten spec.checkpoint.interval.
          runbook_url: http://localhost:4173/runbooks/ColoBufferNearlyFull.html
      - alert: ColoCheckpointTooOld
        expr: |-
          (min by (namespace, volume) (colo_checkpoint_age_seconds) > 900)
          * on (namespace, volume) group_left (claim) colo:volume:claim
          and on (namespace, volume) increase(colo_io_requests_total{op=~"write|zero|discard"}[15m]) > 0
          unless on (namespace, volume) colo:volume:repair_reported
          unless on (namespace, volume) ALERTS{alertname=~"ColoVolumeNotProtected|ColoBufferNearlyFull", alertstate="firing"}
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ with $labels.claim }}Claim {{ . }}{{ else }}Volume {{ $labels.namespace }}/{{ $labels.volume }}{{ end }}
            had no checkpoint for {{ $value | humanizeDuration }}
          description: A failover to the last checkpoint would lose the writes since then.
          runbook: Look for the Event CheckpointFailed, and take a checkpoint.
          runbook_url: http://localhost:4173/runbooks/ColoCheckpointTooOld.html
      - alert: ColoCopiesDiffered
        expr: |-
          (max by (namespace, volume) (colo_verify_undecided_bytes) > 0)
          * on (namespace, volume) group_left (claim) colo:volume:claim
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ with $labels.claim }}Claim {{ . }}{{ else }}Volume {{ $labels.namespace }}/{{ $labels.volume }}{{ end }}
            had replicas that differed
          description: >-
            A verify found blocks of which either version may be right. The guest reads the primary's until a user chooses.
          runbook: Check the disks and the memory of both nodes, and choose a version with kubectl colo verify --keep.
          runbook_url: http://localhost:4173/runbooks/ColoCopiesDiffered.html

      - alert: ColoSiteShutDown
        expr: max(colo_site_shut_down) == 1
        labels: {severity: critical}
        annotations:
          summary: The site is shut down
          description: The VMs are stopped, and no lost node causes a failover.
          runbook: If the power will stay on, run `kubectl colo site start`.
          runbook_url: http://localhost:4173/runbooks/ColoSiteShutDown.html
      # A promotion affects many volumes, so each reason has one alert.
      - alert: ColoSiteSuperseded
        expr: count by (reason) (group by (namespace, volume, reason) (colo_volume_superseded == 1))
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: >-
            {{ if eq $labels.reason "Unchecked" }}This site cannot check whether another one has taken over
            {{- else }}Another site has taken over from this one{{ end }}. Affected volumes: {{ $value }}
          description: No VM boots and no pod starts on these volumes. Those that still run may also run at the other site.
          runbook: Run `kubectl colo doctor`, which names a volume and the next step.
          runbook_url: http://localhost:4173/runbooks/ColoSiteSuperseded.html
      - record: colo:volume:superseded_reported
        expr: |-
          group by (namespace, volume) (
            colo_volume_superseded == 1 and on (reason) ALERTS{alertname="ColoSiteSuperseded", alertstate="firing"})
      - alert: ColoVmDown
        expr: |-
          max by (namespace, vm) (colo_vm_ready) == 0
          unless on (namespace, vm) (colo_vm_volume and on (namespace, volume) (
            ALERTS{alertname="ColoFailoverFailed", alertstate="firing"}
            or colo:volume:superseded_reported
            or (colo:replica:agent_down{role="primary"} and on (namespace, volume) colo:volume:unserved)
            or (colo_volume_suspended == 1 and on (node) ALERTS{alertname="ColoVolumeSuspended", alertstate="firing"})))
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: >-
            VM {{ $labels.namespace }}/{{ $labels.vm }} does not run, or its keeper does not answer
          description: The operator has no report that this VM runs, although spec.running is true.
          runbook: >-
            Run `kubectl describe pvm -n {{ $labels.namespace }} {{ $labels.vm }}`, and read the condition Ready.
          runbook_url: http://localhost:4173/runbooks/ColoVmDown.html
      # An unprotected VM has its own alert, whose cause usually keeps the VMs together too.
      - alert: ColoVmSharesNode
        expr: max by (namespace, vm) (colo_vm_shares_node * colo_vm_protected) == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: >-
            VM {{ $labels.namespace }}/{{ $labels.vm }} shares its node with its anti-affinity group
          description: The loss of that node would interrupt several VMs of the group at once.
          runbook: >-
            Run `kubectl describe pvm -n {{ $labels.namespace }} {{ $labels.vm }}`, and read the condition Apart.
          runbook_url: http://localhost:4173/runbooks/ColoVmSharesNode.html
      - alert: ColoVmNotProtected
        expr: |-
          max by (namespace, vm) (colo_vm_ready - colo_vm_protected) == 1
          unless on (namespace, vm) (colo_vm_volume and on (namespace, volume) (
            max_over_time(colo:volume:repair_reported[2m]) or ALERTS{alertname="ColoVolumeNotProtected", alertstate="firing"}))
        for: 7m
        labels: {severity: warning}
        annotations:
          summary: >-
            VM {{ $labels.namespace }}/{{ $labels.vm }} is not protected
          description: The VM runs without the protection of spec.protection.mode.
          runbook: >-
            Run `kubectl describe pvm -n {{ $labels.namespace }} {{ $labels.vm }}`, and read the condition Protected.
          runbook_url: http://localhost:4173/runbooks/ColoVmNotProtected.html

      # A target usually fails for all of its volumes, so it has one alert. A dead node explains only a snapshot that cannot be read.
      - alert: ColoBackupFailing
        expr: |-
          count by (target) (group by (namespace, volume, target) (
            colo_backup_failing
            unless (colo_backup_failing{reason="SourceUnavailable"} and on (namespace, volume) colo:volume:node_reported)
            unless (colo_backup_failing{reason="PromotedElsewhere"} and on (namespace, volume) colo:volume:superseded_reported)))
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: >-
            Backups to the target {{ $labels.target }} fail. Affected volumes: {{ $value }}
          description: The uploads are retried. Until they succeed, these snapshots exist only in the cluster.
          runbook: Run `kubectl get replicatedvolumesnapshots -A`, and read status.backup of a snapshot that is not Ready.
          runbook_url: http://localhost:4173/runbooks/ColoBackupFailing.html
      - alert: ColoBackupLate
        expr: max by (namespace, schedule) (colo_snapshot_schedule_overdue_seconds) > 3600
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: >-
            Schedule {{ $labels.namespace }}/{{ $labels.schedule }} is {{ $value | humanizeDuration }} late
          description: A run was due, but its snapshots or their backups are not complete.
          runbook: >-
            Run `kubectl describe snapshotschedule -n {{ $labels.namespace }} {{ $labels.schedule }}`, and read the condition Ready.
          runbook_url: http://localhost:4173/runbooks/ColoBackupLate.html
      # A prune is retried an hour after the end of the last sweep. The second term finds a failure before a pod's first scrape.
      - alert: ColoBackupPruneFailing
        expr: |-
          group by (target) (
            increase(colo_backup_prune_failures_total[2h]) > 0
            or (colo_backup_prune_failures_total > 0 unless last_over_time(colo_backup_prune_failures_total[1h] offset 2h)))
        labels: {severity: warning}
        annotations:
          summary: >-
            A prune of the backup target {{ $labels.target }} has failed
          description: Deleted backups keep their space in the bucket. The prune is retried every hour.
          runbook: Search the log of the target's pod for "prun", which names the repository and the error.
          runbook_url: http://localhost:4173/runbooks/ColoBackupPruneFailing.html
      - alert: ColoBackupDamaged
        expr: max by (namespace, volume, target) (colo_backup_damaged_snapshots) > 0
        labels: {severity: critical}
        annotations:
          summary: >-
            Volume {{ $labels.namespace }}/{{ $labels.volume }} has damaged backups in the target {{ $labels.target }}: {{ $value }}
          description: Their data is missing or corrupt, so they cannot be restored completely.
          runbook: Repair the repository as the runbook describes. Do not run `restic repair snapshots`.
          runbook_url: http://localhost:4173/runbooks/ColoBackupDamaged.html
      - alert: ColoBackupCheckFailing
        expr: group by (namespace, volume, target) (colo_backup_check_failing == 1)
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: >-
            The backups of volume {{ $labels.namespace }}/{{ $labels.volume }} in the target {{ $labels.target }} cannot be checked
          description: Damage to these backups would not be noticed.
          runbook: Read the log of the target's pod, and status.backup of the volume's ReplicatedVolumeSnapshots.
          runbook_url: http://localhost:4173/runbooks/ColoBackupCheckFailing.html

      - alert: ColoStandbyBehind
        expr: |-
          count by (namespace, standby) (
            time() - max by (namespace, standby, workload) (colo_standby_applied_timestamp_seconds)
            > on (namespace, standby) group_left max by (namespace, standby) (colo_standby_max_age_seconds)
            unless on (namespace, standby, workload) colo_standby_handed_over == 1)
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: >-
            Standby {{ $labels.standby }} is behind. Affected VMs and claims: {{ $value }}
          description: Their states are older than spec.maxAge, so a promotion would lose more than that.
          runbook: >-
            Run `kubectl colo standby status {{ $labels.standby }}`, and check that the other site uploads its backups.
          runbook_url: http://localhost:4173/runbooks/ColoStandbyBehind.html
      # An old state makes Ready False too, but does not explain a blocked workload.
      - alert: ColoStandbyNotReady
        expr: |-
          group by (namespace, standby) (
            colo_standby_blocked == 1
            or (colo_standby_ready == 0 unless on (namespace, standby) ALERTS{alertname="ColoStandbyBehind", alertstate="firing"}))
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: >-
            Standby {{ $labels.standby }} cannot be promoted completely
          description: Its target fails, or a VM or claim is blocked or has no complete state yet.
          runbook: >-
            Run `kubectl colo standby status {{ $labels.standby }}`, which names the cause.
          runbook_url: http://localhost:4173/runbooks/ColoStandbyNotReady.html
      - alert: ColoStandbyDrillFailed
        expr: count by (namespace, standby) (group by (namespace, standby, workload) (colo_standby_drill_failed == 1))
        labels: {severity: warning}
        annotations:
          summary: >-
            The drill of standby {{ $labels.standby }} has failed. Affected VMs and claims: {{ $value }}
          description: These VMs may not boot after a promotion, and these claims may not mount.
          runbook: >-
            Run `kubectl colo standby status {{ $labels.standby }}`, which says what the drill has seen.
          runbook_url: http://localhost:4173/runbooks/ColoStandbyDrillFailed.html
      # Eight days allow weekly drills, and `for` lets a new workload have its first daily one. The ranges bridge a change of the leader,
      # which would restart that wait.
      - alert: ColoStandbyUnproven
        expr: |-
          count by (namespace, standby) (
            max by (namespace, standby, workload) (last_over_time(colo_standby_applied_timestamp_seconds[15m]))
            unless (
              max by (namespace, standby, workload) (last_over_time(colo_standby_applied_timestamp_seconds[15m]))
              - max by (namespace, standby, workload) (last_over_time(colo_standby_proven_timestamp_seconds[15m])) <= 8 * 86400)
            unless on (namespace, standby, workload) colo_standby_drill_excluded
            unless on (namespace, standby, workload) (colo_standby_drill_failed == 1
              and on (namespace, standby) ALERTS{alertname="ColoStandbyDrillFailed", alertstate="firing"}))
        for: 26h
        labels: {severity: warning}
        annotations:
          summary: >-
            No drill has proven a recent state of standby {{ $labels.standby }}. Affected VMs and claims: {{ $value }}
          description: They have never passed a drill, or only with a state that is over eight days older than the present one.
          runbook: >-
            Run `kubectl describe standby -n {{ $labels.namespace }} {{ $labels.standby }}`, and read status.drill.
          runbook_url: http://localhost:4173/runbooks/ColoStandbyUnproven.html
