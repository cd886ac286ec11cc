# promtool test rules, like colo-alerts.test.yaml. One alert waits 26 hours, so these rules are evaluated less often.
rule_files:
  - ../../../../charts/colo-operator/files/rules/colo-alerts.yaml
evaluation_interval: 5m
tests:
  - name: ColoStandbyBehind fires once for all old states, and hides that the standby is not Ready
    interval: 5m
    input_series:
      - &operator {series: 'up{job="colo-operator"}', values: '1x400'}
      - {series: 'colo_standby_max_age_seconds{namespace="colo",standby="dr"}', values: '600x14'}
      - {series: 'colo_standby_ready{namespace="colo",standby="dr"}', values: '1x2 0x9 1x2'}
      - {series: 'colo_standby_applied_timestamp_seconds{namespace="colo",standby="dr",workload="a/vm/erp"}', values: '0x12 3900x2'}
      - {series: 'colo_standby_applied_timestamp_seconds{namespace="colo",standby="dr",workload="a/vm/web"}', values: '0x12 3900x2'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples: []
      - expr: count by (alertname) (max_over_time(ALERTS{alertstate="firing"}[2d]))
        eval_time: 60m
        exp_samples: [{labels: '{alertname="ColoStandbyBehind"}', value: 1}]
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 65m
        exp_samples: []
  - name: ColoStandbyBehind does not fire for a recent state, or for an old one that was handed over
    interval: 5m
    input_series:
      - *operator
      - {series: 'colo_standby_max_age_seconds{namespace="colo",standby="dr"}', values: '600x12'}
      - {series: 'colo_standby_applied_timestamp_seconds{namespace="colo",standby="dr",workload="a/vm/erp"}', values: '0+300x12'}
      - {series: 'colo_standby_applied_timestamp_seconds{namespace="colo",standby="dr",workload="a/vm/web"}', values: '0x12'}
      - {series: 'colo_standby_handed_over{namespace="colo",standby="dr",workload="a/vm/web"}', values: '1x12'}
    promql_expr_test:
      - expr: count by (alertname) (max_over_time(ALERTS{alertstate="firing"}[2d]))
        eval_time: 60m
        exp_samples: []
  - name: ColoStandbyNotReady fires for a target that fails
    interval: 5m
    input_series:
      - *operator
      - {series: 'colo_standby_ready{namespace="colo",standby="dr"}', values: '0x7 1'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 35m
        exp_samples: [{labels: '{alertname="ColoStandbyNotReady"}', value: 1}]
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 40m
        exp_samples: []
  - name: ColoStandbyNotReady fires for a blocked VM, although another one is behind
    interval: 5m
    input_series:
      - *operator
      - {series: 'colo_standby_max_age_seconds{namespace="colo",standby="dr"}', values: '600x8'}
      - {series: 'colo_standby_ready{namespace="colo",standby="dr"}', values: '0x8'}
      - {series: 'colo_standby_applied_timestamp_seconds{namespace="colo",standby="dr",workload="a/vm/erp"}', values: '0x8'}
      - {series: 'colo_standby_blocked{namespace="colo",standby="dr",workload="a/vm/web"}', values: '1x8'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 40m
        exp_samples: [{labels: '{alertname="ColoStandbyBehind"}', value: 1}, {labels: '{alertname="ColoStandbyNotReady"}', value: 1}]
  - name: ColoStandbyNotReady does not fire for a short first copy
    interval: 5m
    input_series:
      - *operator
      - {series: 'colo_standby_ready{namespace="colo",standby="dr"}', values: '0x5 1x5'}
      - {series: 'colo_standby_blocked{namespace="colo",standby="dr",workload="a/vm/erp"}', values: '0x10'}
    promql_expr_test:
      - expr: count by (alertname) (max_over_time(ALERTS{alertstate="firing"}[2d]))
        eval_time: 50m
        exp_samples: []
  - name: ColoStandbyDrillFailed fires until a drill passes
    interval: 5m
    input_series:
      - *operator
      - {series: 'colo_standby_drill_failed{namespace="colo",standby="dr",workload="a/vm/erp"}', values: '1x2 0'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples: [{labels: '{alertname="ColoStandbyDrillFailed"}', value: 1}]
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 15m
        exp_samples: []
  - name: ColoStandbyDrillFailed does not fire after a drill that has passed
    interval: 5m
    input_series:
      - *operator
      - {series: 'colo_standby_drill_failed{namespace="colo",standby="dr",workload="a/vm/erp"}', values: '0x2'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples: []
  - name: ColoStandbyUnproven fires without a drill, also across a change of the leader, and if the proven state is nine days older
    interval: 5m
    input_series:
      - *operator
      - {series: 'colo_standby_applied_timestamp_seconds{namespace="colo",standby="never",workload="a/vm/erp"}', values: '0x100 stale 0x215'}
      - {series: 'colo_standby_applied_timestamp_seconds{namespace="colo",standby="old",workload="a/vm/erp"}', values: '777600x315'}
      - {series: 'colo_standby_proven_timestamp_seconds{namespace="colo",standby="old",workload="a/vm/erp"}', values: '0x315'}
    promql_expr_test:
      - expr: count by (standby) (ALERTS{alertname="ColoStandbyUnproven",alertstate="firing"})
        eval_time: 25h
        exp_samples: []
      - expr: count by (standby) (ALERTS{alertname="ColoStandbyUnproven",alertstate="firing"})
        eval_time: 26h5m
        exp_samples: [{labels: '{standby="never"}', value: 1}, {labels: '{standby="old"}', value: 1}]
  - name: ColoStandbyUnproven does not fire with weekly drills, or beside a failed drill
    interval: 5m
    input_series:
      - *operator
      - {series: 'colo_standby_applied_timestamp_seconds{namespace="colo",standby="dr",workload="a/vm/erp"}', values: '604800x2'}
      - {series: 'colo_standby_proven_timestamp_seconds{namespace="colo",standby="dr",workload="a/vm/erp"}', values: '0x2'}
      - {series: 'colo_standby_applied_timestamp_seconds{namespace="colo",standby="dr",workload="a/vm/web"}', values: '0x2'}
      - {series: 'colo_standby_drill_failed{namespace="colo",standby="dr",workload="a/vm/web"}', values: '1x2'}
    promql_expr_test:
      - expr: ALERTS{alertname="ColoStandbyUnproven"}
        eval_time: 10m
        exp_samples: []
  - name: ColoSiteSuperseded fires once for all volumes, and hides their VMs and their uploads
    interval: 5m
    input_series:
      - *operator
      - {series: 'colo_volume_superseded{namespace="a",volume="erp",reason="PromotedElsewhere"}', values: '1x6'}
      - {series: 'colo_volume_superseded{namespace="a",volume="web",reason="PromotedElsewhere"}', values: '1x6'}
      - {series: 'colo_vm_ready{namespace="a",vm="erp"}', values: '0x6'}
      - {series: 'colo_vm_volume{namespace="a",volume="erp",vm="erp"}', values: '1x6'}
      - {series: 'colo_backup_failing{namespace="a",volume="erp",target="offsite",reason="PromotedElsewhere"}', values: '1x6'}
    promql_expr_test:
      - expr: count by (alertname) (max_over_time(ALERTS{alertstate="firing"}[2d]))
        eval_time: 30m
        exp_samples: [{labels: '{alertname="ColoSiteSuperseded"}', value: 1}]
  - name: ColoSiteSuperseded fires if the site cannot check, and does not hide the failing target
    interval: 5m
    input_series:
      - *operator
      - {series: 'colo_volume_superseded{namespace="a",volume="erp",reason="Unchecked"}', values: '1x6'}
      - {series: 'colo_backup_failing{namespace="a",volume="erp",target="offsite",reason="StoreUnavailable"}', values: '1x6'}
    promql_expr_test:
      - expr: count by (alertname) (max_over_time(ALERTS{alertstate="firing"}[2d]))
        eval_time: 30m
        exp_samples: [{labels: '{alertname="ColoSiteSuperseded"}', value: 1}, {labels: '{alertname="ColoBackupFailing"}', value: 1}]
  - name: ColoSiteSuperseded does not fire for the check after an outage
    interval: 5m
    input_series:
      - *operator
      - {series: 'colo_volume_superseded{namespace="a",volume="erp",reason="Unchecked"}', values: '1 stale'}
    promql_expr_test:
      - expr: count by (alertname) (max_over_time(ALERTS{alertstate="firing"}[2d]))
        eval_time: 10m
        exp_samples: []
  - name: No alert fires for a followed volume that is Provisioning for an hour, or for its stopped VM
    interval: 5m
    input_series:
      - *operator
      - {series: 'colo_volume_phase{namespace="a",volume="erp",phase="Provisioning"}', values: '1x12'}
      - {series: 'colo_volume_info{namespace="a",volume="erp",claim=""}', values: '1x12'}
      - {series: 'colo_volume_primary{namespace="a",volume="erp",node="a"}', values: '1x12'}
      - {series: 'colo_volume_primary{namespace="a",volume="erp",node="b"}', values: '0x12'}
      - {series: 'colo_volume_in_sync{namespace="a",volume="erp",node="a"}', values: '1x12'}
      - {series: 'colo_volume_connected{namespace="a",volume="erp",node="a"}', values: '1x12'}
      - {series: 'colo_vm_volume{namespace="a",volume="erp",vm="erp"}', values: '1x12'}
      - {series: 'colo_vm_phase{namespace="a",vm="erp",phase="Stopped"}', values: '1x12'}
    promql_expr_test:
      - expr: count by (alertname) (max_over_time(ALERTS{alertstate="firing"}[2d]))
        eval_time: 60m
        exp_samples: []
