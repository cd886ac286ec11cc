# promtool test rules: each alert once where it must fire, once where it must not. promql_expr_test, since alert_rule_test would repeat
# every runbook; ALERTS is what Prometheus itself writes.
rule_files:
  - ../../../../charts/colo-operator/files/rules/colo-alerts.yaml
evaluation_interval: 1m
tests:
  - name: ColoVolumeNotProtected fires during a long resync
    interval: 30s
    input_series:
      - &operator
        series: 'up{job="colo-operator"}'
        values: '1x200'
      - series: 'colo_volume_primary{namespace="vms",volume="db",node="a"}'
        values: '1x40'
      - series: 'colo_volume_connected{namespace="vms",volume="db",node="a"}'
        values: '1x5 0x35'
      - series: 'colo_volume_in_sync{namespace="vms",volume="db",node="a"}'
        values: '1x5 0x35'
      - series: 'colo_resync_bytes_remaining{namespace="vms",volume="db",node="a"}'
        values: '0x5 9000-1x35'
    promql_expr_test:
      - expr: ALERTS{alertname="ColoVolumeNotProtected",alertstate="firing"}
        eval_time: 5m
        exp_samples: []
      - expr: ALERTS{alertname="ColoVolumeNotProtected",alertstate="firing"}
        eval_time: 10m
        exp_samples:
          - labels: 'ALERTS{alertname="ColoVolumeNotProtected",alertstate="firing",namespace="vms",volume="db",severity="warning"}'
            value: 1
  - name: A volume with one copy raises an alert only when it is not served
    interval: 30s
    input_series:
      - *operator
      - series: 'colo_volume_spec_replicas{namespace="vms",volume="db"}'
        values: '1x60'
      - series: 'colo_volume_primary{namespace="vms",volume="db",node="a"}'
        values: '1x60'
      - series: 'colo_volume_connected{namespace="vms",volume="db",node="a"}'
        values: '0x60'
      - series: 'colo_volume_in_sync{namespace="vms",volume="db",node="a"}'
        values: '0x60'
      - series: 'colo_volume_phase{namespace="vms",volume="db",phase="Faulted"}'
        values: '_x44 1x16'
    promql_expr_test:
      - expr: count_over_time(ALERTS[20m])
        eval_time: 20m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 25m
        exp_samples:
          - labels: '{alertname="ColoFailoverFailed"}'
            value: 1
  - name: ColoVolumeLacksCopy fires for two of three copies
    interval: 1m
    input_series:
      - {series: 'up{job="colo-operator"}', values: 1x40}
      - {series: 'colo_volume_info{namespace="vms",volume="db"}', values: 1x40}
      - {series: 'colo_volume_spec_replicas{namespace="vms",volume="db"}', values: 3x40}
      - {series: 'colo_volume_copies_in_sync{namespace="vms",volume="db"}', values: 2x40}
    promql_expr_test:
      - expr: count by (volume) (ALERTS{alertname="ColoVolumeLacksCopy",alertstate="firing"})
        eval_time: 31m
        exp_samples: [{labels: '{volume="db"}', value: 1}]

  - name: ColoVolumeLacksCopy does not fire for a reboot, a pair, or a volume that cannot fail over
    interval: 1m
    input_series:
      - {series: 'up{job="colo-operator"}', values: 1x40}
      - {series: 'colo_volume_info{namespace="vms",volume="rebooted"}', values: 1x40}
      - {series: 'colo_volume_spec_replicas{namespace="vms",volume="rebooted"}', values: 3x40}
      - {series: 'colo_volume_copies_in_sync{namespace="vms",volume="rebooted"}', values: 2x20 3x20}
      - {series: 'colo_volume_info{namespace="vms",volume="pair"}', values: 1x40}
      - {series: 'colo_volume_spec_replicas{namespace="vms",volume="pair"}', values: 2x40}
      - {series: 'colo_volume_copies_in_sync{namespace="vms",volume="pair"}', values: 2x40}
      - {series: 'colo_volume_info{namespace="vms",volume="alone"}', values: 1x40}
      - {series: 'colo_volume_spec_replicas{namespace="vms",volume="alone"}', values: 3x40}
      - {series: 'colo_volume_copies_in_sync{namespace="vms",volume="alone"}', values: 1x40}
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertname="ColoVolumeLacksCopy",alertstate="firing"}[40m])
        eval_time: 40m
        exp_samples: []

  - name: ColoVolumeNotProtected does not fire for a pair, nor while its nodes change places
    interval: 30s
    input_series:
      - *operator
      - series: 'colo_volume_primary{namespace="vms",volume="db",node="a"}'
        values: '1x20 0x20'
      - series: 'colo_volume_connected{namespace="vms",volume="db",node="a"}'
        values: '1x40'
      - series: 'colo_volume_in_sync{namespace="vms",volume="db",node="a"}'
        values: '1x20 0x20'
      - series: 'colo_volume_primary{namespace="vms",volume="db",node="b"}'
        values: '0x20 1x20'
      - series: 'colo_volume_connected{namespace="vms",volume="db",node="b"}'
        values: '1x40'
      - series: 'colo_volume_in_sync{namespace="vms",volume="db",node="b"}'
        values: '0x20 1x20'
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertname=~"ColoVolumeNotProtected|ColoVolumeStale|ColoFailoverFailed"}[20m])
        eval_time: 20m
        exp_samples: []

  - name: ColoVolumeSuspended fires while writes are held
    interval: 30s
    input_series:
      - series: 'colo_volume_suspended{namespace="vms",volume="db",node="a"}'
        values: '0x4 1x10 0x6'
    promql_expr_test:
      - expr: ALERTS{alertname="ColoVolumeSuspended",alertstate="firing"}
        eval_time: 4m
        exp_samples:
          - labels: 'ALERTS{alertname="ColoVolumeSuspended",alertstate="firing",namespace="vms",volume="db",node="a",severity="critical"}'
            value: 1
      - expr: ALERTS{alertname="ColoVolumeSuspended"}
        eval_time: 10m
        exp_samples: []
  - name: ColoVolumeSuspended does not fire for the moment that an arbiter's answer takes
    interval: 30s
    input_series:
      - series: 'colo_volume_suspended{namespace="vms",volume="db",node="a"}'
        values: '0x4 1 0x10'
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertname="ColoVolumeSuspended",alertstate="firing"}[7m])
        eval_time: 7m
        exp_samples: []

  - name: ColoVolumeStale fires where nothing renews the second copy
    interval: 1m
    input_series:
      - *operator
      - series: 'colo_volume_primary{namespace="vms",volume="db",node="a"}'
        values: '1x30'
      - series: 'colo_volume_in_sync{namespace="vms",volume="db",node="a"}'
        values: '0x30'
      - series: 'colo_resync_bytes_remaining{namespace="vms",volume="db",node="a"}'
        values: '0x30'
    promql_expr_test:
      - expr: ALERTS{alertname="ColoVolumeStale",alertstate="firing"}
        eval_time: 15m
        exp_samples:
          - labels: 'ALERTS{alertname="ColoVolumeStale",alertstate="firing",namespace="vms",volume="db",severity="warning"}'
            value: 1
  - name: ColoVolumeStale does not fire during a resync
    interval: 1m
    input_series:
      - *operator
      - series: 'colo_volume_primary{namespace="vms",volume="db",node="a"}'
        values: '1x30'
      - series: 'colo_volume_in_sync{namespace="vms",volume="db",node="a"}'
        values: '0x30'
      - series: 'colo_resync_bytes_remaining{namespace="vms",volume="db",node="a"}'
        values: '40000000000-1000000000x30'
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertname=~"ColoVolumeStale|ColoResyncWithoutProgress"}[30m])
        eval_time: 30m
        exp_samples: []

  - name: ColoCheckpointTooOld fires where the guest writes and no checkpoint comes
    interval: 30s
    input_series:
      - *operator
      - &volume
        series: 'colo_volume_info{namespace="vms",volume="db"}'
        values: '1x200'
      - series: 'colo_checkpoint_age_seconds{namespace="vms",volume="db",node="a"}'
        values: '0+30x80'
      - series: 'colo_checkpoint_age_seconds{namespace="vms",volume="db",node="b"}'
        values: '1+30x80'
      - series: 'colo_io_requests_total{namespace="vms",volume="db",node="a",op="write"}'
        values: '0+100x80'
    promql_expr_test:
      - expr: ALERTS{alertname="ColoCheckpointTooOld",alertstate="firing"}
        eval_time: 15m
        exp_samples: []
      - expr: ALERTS{alertname="ColoCheckpointTooOld",alertstate="firing"}
        eval_time: 25m
        exp_samples:
          - labels: 'ALERTS{alertname="ColoCheckpointTooOld",alertstate="firing",namespace="vms",volume="db",severity="warning"}'
            value: 1
  - name: ColoCheckpointTooOld does not fire for a guest that does not write, nor where checkpoints come
    interval: 30s
    input_series:
      - *operator
      - *volume
      - series: 'colo_volume_info{namespace="vms",volume="idle"}'
        values: '1x200'
      - series: 'colo_checkpoint_age_seconds{namespace="vms",volume="idle",node="a"}'
        values: '0+30x80'
      - series: 'colo_io_requests_total{namespace="vms",volume="idle",node="a",op="write"}'
        values: '100x80'
      - series: 'colo_io_requests_total{namespace="vms",volume="idle",node="a",op="read"}'
        values: '0+100x80'
      - series: 'colo_checkpoint_age_seconds{namespace="vms",volume="db",node="a"}'
        values: '30x80'
      - series: 'colo_io_requests_total{namespace="vms",volume="db",node="a",op="write"}'
        values: '0+100x80'
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertname="ColoCheckpointTooOld"}[40m])
        eval_time: 40m
        exp_samples: []

  - name: ColoBufferNearlyFull fires before the buffer is full, on the node that has it
    interval: 30s
    input_series:
      - *operator
      - *volume
      - series: 'colo_buffer_bytes{namespace="vms",volume="db",node="b"}'
        values: '100+100x20'
      - series: 'colo_buffer_limit_bytes{namespace="vms",volume="db",node="b"}'
        values: '1000x20'
    promql_expr_test:
      - expr: ALERTS{alertname="ColoBufferNearlyFull",alertstate="firing"}
        eval_time: 3m
        exp_samples: []
      - expr: ALERTS{alertname="ColoBufferNearlyFull",alertstate="firing"}
        eval_time: 6m
        exp_samples:
          - labels: 'ALERTS{alertname="ColoBufferNearlyFull",alertstate="firing",namespace="vms",volume="db",node="b",severity="warning"}'
            value: 1
  - name: ColoBufferNearlyFull does not fire for a buffer that checkpoints empty, nor where there is none
    interval: 30s
    input_series:
      - *operator
      - *volume
      - series: 'colo_buffer_bytes{namespace="vms",volume="db",node="b"}'
        values: '500 990 100 500 990 100 500 990 100'
      - series: 'colo_buffer_limit_bytes{namespace="vms",volume="db",node="b"}'
        values: '1000x9'
      - series: 'colo_buffer_bytes{namespace="vms",volume="db",node="a"}'
        values: '0x9'
      - series: 'colo_buffer_limit_bytes{namespace="vms",volume="db",node="a"}'
        values: '0x9'
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertname="ColoBufferNearlyFull",alertstate="firing"}[5m])
        eval_time: 4m30s
        exp_samples: []

  - name: ColoResyncWithoutProgress fires for a resync that hangs
    interval: 30s
    input_series:
      - *operator
      - *volume
      - series: 'colo_resync_bytes_remaining{namespace="vms",volume="db",node="a"}'
        values: '9000-100x10 8000x60'
    promql_expr_test:
      - expr: ALERTS{alertname="ColoResyncWithoutProgress",alertstate="firing"}
        eval_time: 8m
        exp_samples: []
      - expr: ALERTS{alertname="ColoResyncWithoutProgress",alertstate="firing"}
        eval_time: 25m
        exp_samples:
          - labels: 'ALERTS{alertname="ColoResyncWithoutProgress",alertstate="firing",namespace="vms",volume="db",node="a",severity="warning"}'
            value: 1
  - name: ColoResyncWithoutProgress does not fire for one that has just begun, nor for one that is slow
    interval: 30s
    input_series:
      - *operator
      - *volume
      - series: 'colo_resync_bytes_remaining{namespace="vms",volume="db",node="a"}'
        values: '0x10 9000-1x60'
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertname="ColoResyncWithoutProgress"}[35m])
        eval_time: 35m
        exp_samples: []

  - name: ColoReplicationError fires for the first error of a kind, and for the next
    interval: 30s
    input_series:
      - series: 'colo_replication_errors_total{namespace="vms",volume="db",node="a",error="PrimaryDisk"}'
        values: '_x5 1x60 2x60'
    promql_expr_test:
      - expr: ALERTS{alertname="ColoReplicationError",alertstate="firing"}
        eval_time: 5m
        exp_samples:
          - labels: 'ALERTS{alertname="ColoReplicationError",alertstate="firing",namespace="vms",volume="db",error="PrimaryDisk",node="a",severity="warning"}'
            value: 1
      - expr: ALERTS{alertname="ColoReplicationError"}
        eval_time: 20m
        exp_samples: []
      - expr: ALERTS{alertname="ColoReplicationError",alertstate="firing"}
        eval_time: 35m
        exp_samples:
          - labels: 'ALERTS{alertname="ColoReplicationError",alertstate="firing",namespace="vms",volume="db",error="PrimaryDisk",node="a",severity="warning"}'
            value: 1
  - name: ColoReplicationError does not fire for a counter that stands, nor for one that an agent's restart set back
    interval: 30s
    input_series:
      - series: 'colo_replication_errors_total{namespace="vms",volume="db",node="a",error="PrimaryDisk"}'
        values: '3x40 0x40'
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertname="ColoReplicationError"}[20m])
        eval_time: 40m
        exp_samples: []

  - name: ColoCopiesDiffered fires until a user chooses, also while one node is away
    interval: 1m
    input_series:
      - *operator
      - *volume
      - series: 'colo_verify_undecided_bytes{namespace="vms",volume="db",node="a"}'
        values: '0x10 4096x10 stale'
      - series: 'colo_verify_undecided_bytes{namespace="vms",volume="db",node="b"}'
        values: '0x10 4096x80 0x20'
    promql_expr_test:
      - expr: ALERTS{alertname="ColoCopiesDiffered",alertstate="firing"}
        eval_time: 85m
        exp_samples:
          - labels: 'ALERTS{alertname="ColoCopiesDiffered",alertstate="firing",namespace="vms",volume="db",severity="warning"}'
            value: 1
      - expr: ALERTS{alertname="ColoCopiesDiffered"}
        eval_time: 100m
        exp_samples: []
  - name: ColoCopiesDiffered does not fire while verify finds both copies equal
    interval: 1m
    input_series:
      - *operator
      - *volume
      - series: 'colo_verify_undecided_bytes{namespace="vms",volume="db",node="a"}'
        values: '0x90'
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertname="ColoCopiesDiffered"}[90m])
        eval_time: 90m
        exp_samples: []

  - name: ColoFailoverFailed fires where the primary is gone and none takes its place
    interval: 15s
    input_series:
      - series: 'colo_volume_primary{namespace="vms",volume="db",node="a"}'
        values: '1x8 stale'
      - series: 'colo_volume_primary{namespace="vms",volume="db",node="b"}'
        values: '0x40'
    promql_expr_test:
      - expr: ALERTS{alertname="ColoFailoverFailed",alertstate="firing"}
        eval_time: 2m30s
        exp_samples: []
      - expr: ALERTS{alertname="ColoFailoverFailed",alertstate="firing"}
        eval_time: 5m
        exp_samples:
          - labels: 'ALERTS{alertname="ColoFailoverFailed",alertstate="firing",namespace="vms",volume="db",severity="critical"}'
            value: 1
  - name: ColoFailoverFailed fires if only the operator reports the volume
    interval: 15s
    input_series:
      - series: 'colo_volume_phase{namespace="vms",volume="db",phase="Protected"}'
        values: '1x8 stale'
      - series: 'colo_volume_phase{namespace="vms",volume="db",phase="FailingOver"}'
        values: '_x8 1x30'
    promql_expr_test:
      - expr: ALERTS{alertname="ColoFailoverFailed",alertstate="firing"}
        eval_time: 5m
        exp_samples:
          - labels: 'ALERTS{alertname="ColoFailoverFailed",alertstate="firing",namespace="vms",volume="db",severity="critical"}'
            value: 1
  - name: ColoFailoverFailed does not fire for a failover that takes a few seconds
    interval: 15s
    input_series:
      - series: 'colo_volume_primary{namespace="vms",volume="db",node="a"}'
        values: '1x8 stale'
      - series: 'colo_volume_primary{namespace="vms",volume="db",node="b"}'
        values: '0x9 1x30'
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertname="ColoFailoverFailed",alertstate="firing"}[8m])
        eval_time: 8m
        exp_samples: []

  - name: ColoAgentDown fires for an agent that does not answer
    interval: 30s
    input_series:
      - series: 'up{job="colo-agent",instance="10.0.0.1:9543"}'
        values: '1x4 0x20'
      - series: 'up{job="colo-agent",instance="10.0.0.2:9543"}'
        values: '1x24'
      - series: 'up{job="colo-operator",instance="10.1.0.1:8080"}'
        values: '1x24'
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 6m
        exp_samples:
          - labels: 'ALERTS{alertname="ColoAgentDown",alertstate="firing",job="colo-agent",node="10.0.0.1:9543",severity="critical"}'
            value: 1
  - name: ColoAgentDown does not fire for one missed scrape, nor for another job
    interval: 30s
    input_series:
      - series: 'up{job="colo-agent",instance="10.0.0.1:9543"}'
        values: '1x4 0 1x20'
      - series: 'up{job="node-exporter",instance="10.0.0.1:9100"}'
        values: '0x25'
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertname="ColoAgentDown",alertstate="firing"}[12m])
        eval_time: 12m
        exp_samples: []

  - name: ColoOperatorDown fires where none answers, and where there is none
    interval: 30s
    input_series:
      - series: 'up{job="colo-operator",instance="10.1.0.1:8080"}'
        values: '1x4 0x20'
      - series: 'up{job="colo-operator",instance="10.1.0.2:8080"}'
        values: '1x4 stale'
    promql_expr_test:
      - expr: ALERTS{alertname="ColoOperatorDown",alertstate="firing"}
        eval_time: 8m
        exp_samples:
          - labels: 'ALERTS{alertname="ColoOperatorDown",alertstate="firing",severity="critical"}'
            value: 1
  - name: ColoOperatorDown does not fire while one of two answers
    interval: 30s
    input_series:
      - series: 'up{job="colo-operator",instance="10.1.0.1:8080"}'
        values: '0x30'
      - series: 'up{job="colo-operator",instance="10.1.0.2:8080"}'
        values: '1x30'
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertname="ColoOperatorDown"}[15m])
        eval_time: 15m
        exp_samples: []

  - name: ColoReconcileFailing fires for a controller that fails at its longest backoff, and for one that hangs
    interval: 1m
    input_series:
      - *operator
      - series: 'controller_runtime_reconcile_errors_total{job="colo-operator",controller="provisioner"}'
        values: '0+0.9x40'
      - series: 'controller_runtime_active_workers{job="colo-operator",controller="provisioner"}'
        values: '0x40'
      - series: 'controller_runtime_reconcile_errors_total{job="colo-operator",controller="drain"}'
        values: '0x4 1x4 2x4 3x4 4x4 5x4 6x4 7x4 8x4'
      - series: 'controller_runtime_active_workers{job="colo-operator",controller="drain"}'
        values: '1x40'
    promql_expr_test:
      - expr: ALERTS{alertname="ColoReconcileFailing",alertstate="firing"}
        eval_time: 30m
        exp_samples:
          - labels: 'ALERTS{alertname="ColoReconcileFailing",alertstate="firing",controller="provisioner",severity="warning"}'
            value: 1
          - labels: 'ALERTS{alertname="ColoReconcileFailing",alertstate="firing",controller="drain",severity="warning"}'
            value: 1
  - name: ColoReconcileFailing does not fire for rare conflicts, a short outage, a busy controller or another operator
    interval: 1m
    input_series:
      - *operator
      - series: 'controller_runtime_reconcile_errors_total{job="colo-operator",controller="provisioner"}'
        values: '0x4 1x4 2x4 3x4 4x4 5x4 6x4 7x4 8x4'
      - series: 'controller_runtime_active_workers{job="colo-operator",controller="provisioner"}'
        values: '0x40'
      - series: 'controller_runtime_reconcile_errors_total{job="colo-operator",controller="colonode"}'
        values: '0x4 100 200 300x33'
      - series: 'controller_runtime_active_workers{job="colo-operator",controller="colonode"}'
        values: '0x40'
      - series: 'controller_runtime_reconcile_errors_total{job="colo-operator",controller="replicatedvolume"}'
        values: '3x40'
      - series: 'controller_runtime_active_workers{job="colo-operator",controller="replicatedvolume"}'
        values: '8x40'
      - series: 'controller_runtime_reconcile_errors_total{job="other-operator",controller="other"}'
        values: '0+10x40'
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertname="ColoReconcileFailing",alertstate="firing"}[40m])
        eval_time: 40m
        exp_samples: []

  - name: ColoSiteShutDown fires while the leader reports a shutdown
    interval: 1m
    input_series:
      - series: 'colo_site_shut_down{instance="leader"}'
        values: '0 1x5'
      - series: 'colo_site_shut_down{instance="standby"}'
        values: '0x6'
    promql_expr_test:
      - expr: ALERTS{alertname="ColoSiteShutDown",alertstate="firing"}
        eval_time: 2m
        exp_samples:
          - labels: 'ALERTS{alertname="ColoSiteShutDown",alertstate="firing",severity="critical"}'
            value: 1
  - name: ColoSiteShutDown does not fire after the start
    interval: 1m
    input_series:
      - series: 'colo_site_shut_down{instance="leader"}'
        values: '1 0x5'
    promql_expr_test:
      - expr: ALERTS{alertname="ColoSiteShutDown",alertstate="firing"}
        eval_time: 2m
        exp_samples: []

  - name: ColoVmDown fires alone for a VM that does not run
    interval: 1m
    input_series:
      - series: 'colo_vm_ready{namespace="vms",vm="erp"}'
        values: '1 0x10'
      - series: 'colo_vm_protected{namespace="vms",vm="erp"}'
        values: '1 0x10'
    promql_expr_test:
      - expr: ALERTS{alertname=~"ColoVm.*",alertstate="firing"}
        eval_time: 10m
        exp_samples:
          - labels: 'ALERTS{alertname="ColoVmDown",alertstate="firing",namespace="vms",severity="critical",vm="erp"}'
            value: 1
  - name: ColoVmDown does not fire for a restart
    interval: 1m
    input_series:
      - series: 'colo_vm_ready{namespace="vms",vm="erp"}'
        values: '1 0 1x10'
      - series: 'colo_vm_protected{namespace="vms",vm="erp"}'
        values: '1 0x10'
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertname="ColoVmDown",alertstate="firing"}[10m])
        eval_time: 10m
        exp_samples: []

  - name: ColoVmSharesNode fires for a protected VM that stays with its group
    interval: 1m
    input_series:
      - series: 'colo_vm_shares_node{namespace="vms",vm="dc1"}'
        values: '1x20'
      - series: 'colo_vm_protected{namespace="vms",vm="dc1"}'
        values: '1x20'
    promql_expr_test:
      - expr: ALERTS{alertname=~"ColoVm.*",alertstate="firing"}
        eval_time: 16m
        exp_samples:
          - labels: 'ALERTS{alertname="ColoVmSharesNode",alertstate="firing",namespace="vms",severity="warning",vm="dc1"}'
            value: 1
  - name: ColoVmSharesNode does not fire while the other node is down, or if the VMs part after its return
    interval: 1m
    input_series:
      - series: 'colo_vm_shares_node{namespace="vms",vm="dc1"}'
        values: '1x25 0x10'
      - series: 'colo_vm_protected{namespace="vms",vm="dc1"}'
        values: '0x20 1x15'
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertname="ColoVmSharesNode",alertstate="firing"}[35m])
        eval_time: 35m
        exp_samples: []

  - name: ColoVmNotProtected fires for a VM that runs unprotected
    interval: 1m
    input_series:
      - series: 'colo_vm_ready{namespace="vms",vm="erp"}'
        values: '1x11'
      - series: 'colo_vm_protected{namespace="vms",vm="erp"}'
        values: '1 0x10'
    promql_expr_test:
      - expr: ALERTS{alertname=~"ColoVm.*",alertstate="firing"}
        eval_time: 10m
        exp_samples:
          - labels: 'ALERTS{alertname="ColoVmNotProtected",alertstate="firing",namespace="vms",severity="warning",vm="erp"}'
            value: 1
  - name: ColoVmNotProtected does not fire while a new secondary starts
    interval: 1m
    input_series:
      - series: 'colo_vm_ready{namespace="vms",vm="erp"}'
        values: '1x11'
      - series: 'colo_vm_protected{namespace="vms",vm="erp"}'
        values: '1 0 0 0 1x8'
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertname="ColoVmNotProtected",alertstate="firing"}[10m])
        eval_time: 10m
        exp_samples: []

  - name: ColoCertificateExpiresSoon fires 20 days before the end
    interval: 1m
    input_series:
      - series: 'colo_certificate_expiry_timestamp_seconds{job="colo-operator"}'
        values: '1728000x70'
    promql_expr_test:
      - expr: ALERTS{alertname="ColoCertificateExpiresSoon",alertstate="firing"}
        eval_time: 65m
        exp_samples:
          - labels: 'ALERTS{alertname="ColoCertificateExpiresSoon",alertstate="firing",job="colo-operator",severity="warning"}'
            value: 1
  - name: ColoCertificateExpiresSoon does not fire 30 days before the end, when an agent renews
    interval: 1m
    input_series:
      - series: 'colo_certificate_expiry_timestamp_seconds{job="colo-agent"}'
        values: '2592000x70'
    promql_expr_test:
      - expr: ALERTS{alertname="ColoCertificateExpiresSoon"}
        eval_time: 65m
        exp_samples: []

  - name: ColoMountDead fires for a pod that stays
    interval: 30s
    input_series:
      - series: 'colo_volume_dead_mounts{namespace="colo",volume="db"}'
        values: '1x10'
    promql_expr_test:
      - expr: ALERTS{alertname="ColoMountDead",alertstate="firing"}
        eval_time: 3m
        exp_samples:
          - labels: 'ALERTS{alertname="ColoMountDead",alertstate="firing",namespace="colo",volume="db",severity="critical"}'
            value: 1
  - name: ColoMountDead does not fire for a pod that is replaced
    interval: 30s
    input_series:
      - series: 'colo_volume_dead_mounts{namespace="colo",volume="db"}'
        values: '1 1 stale'
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertname="ColoMountDead",alertstate="firing"}[10m])
        eval_time: 10m
        exp_samples: []

  - name: ColoPoolNearlyFull fires before the pool is full
    interval: 30s
    input_series:
      - series: 'colo_pool_free_bytes{node="a",pool="default"}'
        values: '140x10'
      - series: 'colo_pool_total_bytes{node="a",pool="default"}'
        values: '1000x10'
    promql_expr_test:
      - expr: ALERTS{alertname="ColoPoolNearlyFull",alertstate="firing"}
        eval_time: 3m
        exp_samples:
          - labels: 'ALERTS{alertname="ColoPoolNearlyFull",alertstate="firing",node="a",pool="default",severity="warning"}'
            value: 1
  - name: ColoPoolNearlyFull names the share of snapshots that lack their headroom, although half of the pool is free
    interval: 30s
    input_series:
      - series: 'colo_pool_free_bytes{node="a",pool="default"}'
        values: '500x20'
      - series: 'colo_pool_total_bytes{node="a",pool="default"}'
        values: '1000x20'
      - series: 'colo_pool_snapshot_bytes{node="a",pool="default"}'
        values: '400x20'
      - series: 'colo_pool_snapshot_room_bytes{node="a",pool="default"}'
        values: '100x9 50x10'
      - series: 'colo_pool_snapshot_headroom_bytes{node="a",pool="default"}'
        values: '100x20'
    alert_rule_test:
      - {alertname: ColoPoolNearlyFull, eval_time: 4m, exp_alerts: []}
      - alertname: ColoPoolNearlyFull
        eval_time: 8m
        exp_alerts:
          - exp_labels: {node: a, pool: default, severity: warning}
            exp_annotations:
              summary: Only 5% of pool default on a is left, and snapshots take 40%
              description: >-
                If this pool runs full, its volumes lose their protection. If their other pool is full too, writes fail.
                Unless the pool is thin, snapshots cannot use the space that volumes have reserved.
              runbook: Grow the pool's filesystem, delete snapshots or unused claims, or remove the files of other programs.
              runbook_url: http://localhost:4173/runbooks/ColoPoolNearlyFull.html
  - name: ColoPoolNearlyFull follows a pool's own minimum, and says when a thin pool will be full
    interval: 1m
    input_series:
      - {series: 'colo_pool_free_bytes{node="thin",pool="default"}', values: '500-10x30'}
      - {series: 'colo_pool_total_bytes{node="thin",pool="default"}', values: '1000x30'}
      - {series: 'colo_pool_capacity_bytes{node="thin",pool="default"}', values: '3000x30'}
      - {series: 'colo_pool_min_free_bytes{node="thin",pool="default"}', values: '150x30'}
      - {series: 'colo_pool_free_bytes{node="above",pool="default"}', values: '380-10x30'}
      - {series: 'colo_pool_total_bytes{node="above",pool="default"}', values: '1000x30'}
      - {series: 'colo_pool_capacity_bytes{node="above",pool="default"}', values: '1000x30'}
      - {series: 'colo_pool_min_free_bytes{node="above",pool="default"}', values: '50x30'}
      - {series: 'colo_pool_free_bytes{node="below",pool="default"}', values: '500x25 250x5'}
      - {series: 'colo_pool_total_bytes{node="below",pool="default"}', values: '1000x30'}
      - {series: 'colo_pool_min_free_bytes{node="below",pool="default"}', values: '300x30'}
    alert_rule_test:
      - {alertname: ColoPoolNearlyFull, eval_time: 10m, exp_alerts: []}
      - alertname: ColoPoolNearlyFull
        eval_time: 20m
        exp_alerts:
          - exp_labels: {node: thin, pool: default, severity: warning}
            exp_annotations:
              summary: Only 30% of pool default on thin is left. At this rate it is full in 30m 0s
              description: >-
                If this pool runs full, its volumes lose their protection. If their other pool is full too, writes fail.
                Unless the pool is thin, snapshots cannot use the space that volumes have reserved.
              runbook: Grow the pool's filesystem, delete snapshots or unused claims, or remove the files of other programs.
              runbook_url: http://localhost:4173/runbooks/ColoPoolNearlyFull.html
    promql_expr_test:
      - expr: group by (node) (ALERTS{alertname="ColoPoolNearlyFull",alertstate="firing"})
        eval_time: 30m
        exp_samples: [{labels: '{node="thin"}', value: 1}, {labels: '{node="below"}', value: 1}]
  - name: ColoReplicationNetworkDown does not fire for a short break, nor while a link is tested
    interval: 30s
    input_series:
      - {series: 'colo_replication_network_links{node="a",state="NoAnswer"}', values: '0 0 1 0x7'}
      - {series: 'colo_replication_network_links{node="b",state="Testing"}', values: '1x10'}
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertname="ColoReplicationNetworkDown",alertstate="firing"}[5m])
        eval_time: 5m
        exp_samples: []
  - name: ColoReplicationNetworkDown fires once for both ends of a cable
    interval: 30s
    input_series:
      - {series: 'colo_replication_network_faulted{node="a"}', values: '0x10 1x10'}
      - {series: 'colo_replication_network_links{node="b",state="NoAnswer"}', values: '0x10 1x10'}
      - {series: 'colo_replication_network_links{node="c",state="Up"}', values: '1x20'}
    alert_rule_test:
      - alertname: ColoReplicationNetworkDown
        eval_time: 8m
        exp_alerts:
          - exp_labels: {severity: warning}
            exp_annotations:
              summary: The replication network has failed on a, b
              description: These nodes replicate on their usual network, which may be slower. Their volumes stay protected.
              runbook: Run `kubectl colo doctor`, which names the cause.
              runbook_url: http://localhost:4173/runbooks/ColoReplicationNetworkDown.html
  - name: ColoPoolNearlyFull does not fire for a pool with room, nor for one that has failed
    interval: 30s
    input_series:
      - series: 'colo_pool_free_bytes{node="a",pool="default"}'
        values: '160x10 0x10'
      - series: 'colo_pool_total_bytes{node="a",pool="default"}'
        values: '1000x10 0x10'
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertname="ColoPoolNearlyFull"}[10m])
        eval_time: 10m
        exp_samples: []

  - name: ColoBackupFailing fires once for a target, even if the reason changes
    interval: 1m
    input_series:
      - series: 'colo_backup_failing{namespace="colo",volume="db",target="offsite",reason="StoreUnavailable"}'
        values: '1x8 stale'
      - series: 'colo_backup_failing{namespace="colo",volume="db",target="offsite",reason="AccessDenied"}'
        values: '_x9 2x12'
      - series: 'colo_backup_failing{namespace="colo",volume="web",target="offsite",reason="AccessDenied"}'
        values: '_x9 1x12'
    promql_expr_test:
      - expr: ALERTS{alertname="ColoBackupFailing",alertstate="firing"}
        eval_time: 16m
        exp_samples:
          - labels: 'ALERTS{alertname="ColoBackupFailing",alertstate="firing",target="offsite",severity="warning"}'
            value: 1
  - name: ColoBackupFailing does not fire for a short outage, nor for a snapshot on a dead node
    interval: 1m
    input_series:
      - series: 'colo_backup_failing{namespace="colo",volume="web",target="offsite",reason="StoreUnavailable"}'
        values: '1x10 stale'
      - series: 'colo_backup_failing{namespace="colo",volume="db",target="offsite",reason="SourceUnavailable"}'
        values: '1x30'
      - series: 'colo_replica_reachable{namespace="colo",volume="db",node="a",pool="default",role="primary"}'
        values: '0x30'
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertname="ColoBackupFailing",alertstate="firing"}[30m])
        eval_time: 30m
        exp_samples: []

  - name: ColoBackupLate fires for a run that is incomplete after an hour
    interval: 1m
    input_series:
      - series: 'colo_snapshot_schedule_overdue_seconds{namespace="shop",schedule="nightly"}'
        values: '0+60x70'
    promql_expr_test:
      - expr: ALERTS{alertname="ColoBackupLate",alertstate="firing"}
        eval_time: 67m
        exp_samples:
          - labels: 'ALERTS{alertname="ColoBackupLate",alertstate="firing",namespace="shop",schedule="nightly",severity="warning"}'
            value: 1
  - name: ColoBackupLate does not fire for an upload of 50 minutes
    interval: 1m
    input_series:
      - series: 'colo_snapshot_schedule_overdue_seconds{namespace="shop",schedule="nightly"}'
        values: '0+60x50 0x20'
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertname="ColoBackupLate"}[70m])
        eval_time: 70m
        exp_samples: []

  - name: ColoBackupPruneFailing fires from the first failure until two hours after the last
    interval: 1m
    input_series:
      - series: 'colo_backup_prune_failures_total{target="offsite"}'
        values: '0x4 1x59 2x130'
    promql_expr_test:
      - expr: ALERTS{alertname="ColoBackupPruneFailing",alertstate="firing"}
        eval_time: 5m
        exp_samples:
          - labels: 'ALERTS{alertname="ColoBackupPruneFailing",alertstate="firing",target="offsite",severity="warning"}'
            value: 1
      - expr: ALERTS{alertname="ColoBackupPruneFailing",alertstate="firing"}
        eval_time: 64m
        exp_samples:
          - labels: 'ALERTS{alertname="ColoBackupPruneFailing",alertstate="firing",target="offsite",severity="warning"}'
            value: 1
      - expr: ALERTS{alertname="ColoBackupPruneFailing",alertstate="firing"}
        eval_time: 180m
        exp_samples:
          - labels: 'ALERTS{alertname="ColoBackupPruneFailing",alertstate="firing",target="offsite",severity="warning"}'
            value: 1
      - expr: ALERTS{alertname="ColoBackupPruneFailing",alertstate="firing"}
        eval_time: 187m
        exp_samples: []
  - name: ColoBackupPruneFailing fires for a failure before the first scrape, and ends
    interval: 1m
    input_series:
      - series: 'colo_backup_prune_failures_total{target="offsite"}'
        values: '1x125'
    promql_expr_test:
      - expr: ALERTS{alertname="ColoBackupPruneFailing",alertstate="firing"}
        eval_time: 1m
        exp_samples:
          - labels: 'ALERTS{alertname="ColoBackupPruneFailing",alertstate="firing",target="offsite",severity="warning"}'
            value: 1
      - expr: ALERTS{alertname="ColoBackupPruneFailing",alertstate="firing"}
        eval_time: 122m
        exp_samples: []
  - name: ColoBackupPruneFailing does not fire for a new pod
    interval: 1m
    input_series:
      - series: 'colo_backup_prune_failures_total{target="offsite"}'
        values: '_x2 0x5'
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertname="ColoBackupPruneFailing",alertstate="firing"}[6m])
        eval_time: 6m
        exp_samples: []

  - name: ColoBackupDamaged fires until the repair
    interval: 1m
    input_series:
      - series: 'colo_backup_damaged_snapshots{namespace="vms",volume="db",target="offsite"}'
        values: '0 2x2 0'
    promql_expr_test:
      - expr: ALERTS{alertname="ColoBackupDamaged",alertstate="firing"}
        eval_time: 1m
        exp_samples:
          - labels: 'ALERTS{alertname="ColoBackupDamaged",alertstate="firing",namespace="vms",volume="db",target="offsite",severity="critical"}'
            value: 1
      - expr: ALERTS{alertname="ColoBackupDamaged",alertstate="firing"}
        eval_time: 4m
        exp_samples: []
  - name: ColoBackupDamaged does not fire for intact backups
    interval: 1m
    input_series:
      - series: 'colo_backup_damaged_snapshots{namespace="vms",volume="db",target="offsite"}'
        values: '0x3'
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertname="ColoBackupDamaged",alertstate="firing"}[3m])
        eval_time: 3m
        exp_samples: []

  - name: ColoVolumeDamaged fires until the blocks are overwritten
    interval: 1m
    input_series:
      - *operator
      - *volume
      - {series: 'colo_volume_unreadable{namespace="vms",volume="db"}', values: '0x4 1x10 0x5'}
    promql_expr_test:
      - expr: ALERTS{alertname="ColoVolumeDamaged",alertstate="firing"}
        eval_time: 6m
        exp_samples:
          - labels: 'ALERTS{alertname="ColoVolumeDamaged",alertstate="firing",namespace="vms",volume="db",severity="critical"}'
            value: 1
      - expr: ALERTS{alertname="ColoVolumeDamaged"}
        eval_time: 17m
        exp_samples: []
  - name: ColoVolumeDamaged does not fire for damage that the other copy repairs
    interval: 1m
    input_series:
      - *operator
      - *volume
      - {series: 'colo_volume_unreadable{namespace="vms",volume="db"}', values: '0x10'}
      - {series: 'colo_damaged_bytes{namespace="vms",volume="db",node="a"}', values: '4096x10'}
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertname="ColoVolumeDamaged"}[10m])
        eval_time: 10m
        exp_samples: []

  - name: ColoDiskFailing fires for a repair, also in a new pod of the agent, until the disk is replaced
    interval: 1m
    input_series:
      - *operator
      - {series: 'colo_pool_repaired_blocks_total{node="a",pool="default",pod="old"}', values: '2x5 stale'}
      - {series: 'colo_pool_repaired_blocks_total{node="a",pool="default",pod="new"}', values: '_x7 3x10 0x5'}
    promql_expr_test:
      - expr: ALERTS{alertname="ColoDiskFailing",alertstate="firing"}
        eval_time: 9m
        exp_samples:
          - labels: 'ALERTS{alertname="ColoDiskFailing",alertstate="firing",node="a",pool="default",severity="warning"}'
            value: 1
      - expr: ALERTS{alertname="ColoDiskFailing"}
        eval_time: 20m
        exp_samples: []
  - name: ColoDiskFailing does not fire for a count that stays across a restart of the agent
    interval: 1m
    input_series:
      - *operator
      - {series: 'colo_pool_repaired_blocks_total{node="a",pool="default",pod="old"}', values: '2x5 stale'}
      - {series: 'colo_pool_repaired_blocks_total{node="a",pool="default",pod="new"}', values: '_x7 2x10'}
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertname="ColoDiskFailing"}[15m])
        eval_time: 15m
        exp_samples: []

  - name: ColoBackupCheckFailing fires after an hour, until a check succeeds
    interval: 1m
    input_series:
      - series: 'colo_backup_check_failing{namespace="vms",volume="db",target="offsite"}'
        values: '1x61 0'
    promql_expr_test:
      - expr: ALERTS{alertname="ColoBackupCheckFailing",alertstate="firing"}
        eval_time: 61m
        exp_samples:
          - labels: 'ALERTS{alertname="ColoBackupCheckFailing",alertstate="firing",namespace="vms",volume="db",target="offsite",severity="warning"}'
            value: 1
      - expr: ALERTS{alertname="ColoBackupCheckFailing",alertstate="firing"}
        eval_time: 62m
        exp_samples: []
  - name: ColoBackupCheckFailing does not fire for a shorter outage
    interval: 1m
    input_series:
      - series: 'colo_backup_check_failing{namespace="vms",volume="db",target="offsite"}'
        values: '1x55 0x10'
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertname="ColoBackupCheckFailing",alertstate="firing"}[65m])
        eval_time: 65m
        exp_samples: []
