# Tests of the alerts, for `promtool test rules`.
rule_files: [../monitoring/alerts.yaml]
evaluation_interval: 2m
tests:
  - name: healthy members and a failed target of another program raise nothing
    interval: 1m
    input_series:
      - {series: 'up{namespace="test", job="kv", instance="c1"}', values: 1+0x30}
      - {series: 'kring_log_dropped_lines_total{namespace="test", job="kv", instance="c1"}', values: 1+0x30}
      - {series: 'kring_coordinator_has_leader{namespace="test", job="kv", instance="c1"}', values: 1+0x30}
      - {series: 'up{namespace="test", job="kv", instance="n1"}', values: 1+0x30}
      - {series: 'kring_log_dropped_lines_total{namespace="test", job="kv", instance="n1"}', values: 1+0x30}
      - {series: 'kring_node_disk_free_bytes{namespace="test", job="kv", instance="n1"}', values: 1000000000+0x30}
      - {series: 'up{job="web", instance="w1"}', values: 0+0x30}
    promql_expr_test:
      - expr: &firing count by (alertname, namespace, job) (ALERTS{alertstate="firing"})
        eval_time: 25m
        exp_samples: []
  - name: one coordinator is down
    interval: 1m
    input_series:
      - {series: 'up{namespace="prod", job="kv", instance="c1"}', values: 1+0x4 0+0x25}
      - {series: 'kring_log_dropped_lines_total{namespace="prod", job="kv", instance="c1"}', values: 1+0x4 stale}
      - {series: 'kring_coordinator_has_leader{namespace="prod", job="kv", instance="c1"}', values: 1+0x4 stale}
      - {series: 'up{namespace="prod", job="kv", instance="c2"}', values: 1+0x30}
      - {series: 'kring_log_dropped_lines_total{namespace="prod", job="kv", instance="c2"}', values: 1+0x30}
      - {series: 'kring_coordinator_has_leader{namespace="prod", job="kv", instance="c2"}', values: 1+0x30}
    promql_expr_test:
      - expr: *firing
        eval_time: 25m
        exp_samples:
          - {labels: '{alertname="KringMemberDown", namespace="prod", job="kv"}', value: 1}
  - name: all members are down beside a healthy cluster
    interval: 1m
    input_series:
      - {series: 'up{namespace="test", job="kv", instance="c1"}', values: 1+0x30}
      - {series: 'kring_log_dropped_lines_total{namespace="test", job="kv", instance="c1"}', values: 1+0x30}
      - {series: 'kring_coordinator_has_leader{namespace="test", job="kv", instance="c1"}', values: 1+0x30}
      - {series: 'up{namespace="prod", job="kv", instance="c1"}', values: 1+0x4 0+0x25}
      - {series: 'kring_log_dropped_lines_total{namespace="prod", job="kv", instance="c1"}', values: 1+0x4 stale}
      - {series: 'kring_coordinator_has_leader{namespace="prod", job="kv", instance="c1"}', values: 1+0x4 stale}
      - {series: 'up{namespace="prod", job="kv", instance="n1"}', values: 1+0x4 0+0x25}
      - {series: 'kring_log_dropped_lines_total{namespace="prod", job="kv", instance="n1"}', values: 1+0x4 stale}
      - {series: 'kring_node_disk_free_bytes{namespace="prod", job="kv", instance="n1"}', values: 1000000000+0x4 stale}
    promql_expr_test:
      - expr: *firing
        eval_time: 25m
        exp_samples:
          - {labels: '{alertname="KringMemberDown", namespace="prod", job="kv"}', value: 2}
          - {labels: '{alertname="KringClusterGone", namespace="prod", job="kv"}', value: 1}
  - name: all pods are deleted beside a healthy cluster
    interval: 1m
    input_series:
      - {series: 'up{namespace="test", job="kv", instance="c1"}', values: 1+0x30}
      - {series: 'kring_log_dropped_lines_total{namespace="test", job="kv", instance="c1"}', values: 1+0x30}
      - {series: 'kring_coordinator_has_leader{namespace="test", job="kv", instance="c1"}', values: 1+0x30}
      - {series: 'up{namespace="prod", job="kv", instance="c1"}', values: 1+0x4 stale}
      - {series: 'kring_log_dropped_lines_total{namespace="prod", job="kv", instance="c1"}', values: 1+0x4 stale}
      - {series: 'kring_coordinator_has_leader{namespace="prod", job="kv", instance="c1"}', values: 1+0x4 stale}
    promql_expr_test:
      - expr: *firing
        eval_time: 25m
        exp_samples:
          - {labels: '{alertname="KringClusterGone", namespace="prod", job="kv"}', value: 1}
  - name: the pods of the coordinators and gateways are deleted
    interval: 1m
    input_series:
      - {series: 'up{namespace="test", job="kv", instance="c1"}', values: 1+0x30}
      - {series: 'kring_log_dropped_lines_total{namespace="test", job="kv", instance="c1"}', values: 1+0x30}
      - {series: 'kring_coordinator_has_leader{namespace="test", job="kv", instance="c1"}', values: 1+0x30}
      - {series: 'up{namespace="prod", job="kv", instance="c1"}', values: 1+0x4 stale}
      - {series: 'kring_log_dropped_lines_total{namespace="prod", job="kv", instance="c1"}', values: 1+0x4 stale}
      - {series: 'kring_coordinator_has_leader{namespace="prod", job="kv", instance="c1"}', values: 1+0x4 stale}
      - {series: 'up{namespace="prod", job="kv", instance="g1"}', values: 1+0x4 stale}
      - {series: 'kring_log_dropped_lines_total{namespace="prod", job="kv", instance="g1"}', values: 1+0x4 stale}
      - {series: 'kring_gateway_watch_connected{namespace="prod", job="kv", instance="g1"}', values: 1+0x4 stale}
      - {series: 'up{namespace="prod", job="kv", instance="n1"}', values: 1+0x30}
      - {series: 'kring_log_dropped_lines_total{namespace="prod", job="kv", instance="n1"}', values: 1+0x30}
      - {series: 'kring_node_disk_free_bytes{namespace="prod", job="kv", instance="n1"}', values: 1000000000+0x30}
    promql_expr_test:
      - expr: *firing
        eval_time: 25m
        exp_samples:
          - {labels: '{alertname="KringCoordinatorsGone", namespace="prod", job="kv"}', value: 1}
          - {labels: '{alertname="KringGatewaysGone", namespace="prod", job="kv"}', value: 1}
  - name: the pods of the nodes are deleted
    interval: 1m
    input_series:
      - {series: 'up{namespace="prod", job="kv", instance="c1"}', values: 1+0x30}
      - {series: 'kring_log_dropped_lines_total{namespace="prod", job="kv", instance="c1"}', values: 1+0x30}
      - {series: 'kring_coordinator_has_leader{namespace="prod", job="kv", instance="c1"}', values: 1+0x30}
      - {series: 'up{namespace="prod", job="kv", instance="n1"}', values: 1+0x4 stale}
      - {series: 'kring_log_dropped_lines_total{namespace="prod", job="kv", instance="n1"}', values: 1+0x4 stale}
      - {series: 'kring_node_disk_free_bytes{namespace="prod", job="kv", instance="n1"}', values: 1000000000+0x4 stale}
    promql_expr_test:
      - expr: *firing
        eval_time: 25m
        exp_samples:
          - {labels: '{alertname="KringNodesGone", namespace="prod", job="kv"}', value: 1}
  - name: a new pod replaces another one
    interval: 1m
    input_series:
      - {series: 'up{namespace="prod", job="kv", instance="g1"}', values: 1+0x4 stale}
      - {series: 'kring_log_dropped_lines_total{namespace="prod", job="kv", instance="g1"}', values: 1+0x4 stale}
      - {series: 'kring_gateway_watch_connected{namespace="prod", job="kv", instance="g1"}', values: 1+0x4 stale}
      - {series: 'up{namespace="prod", job="kv", instance="g2"}', values: 1+0x30}
      - {series: 'kring_log_dropped_lines_total{namespace="prod", job="kv", instance="g2"}', values: 1+0x30}
      - {series: 'kring_gateway_watch_connected{namespace="prod", job="kv", instance="g2"}', values: 1+0x30}
    promql_expr_test:
      - expr: *firing
        eval_time: 25m
        exp_samples: []
  - name: no member has ever answered
    interval: 1m
    input_series:
      - {series: 'up{namespace="prod", job="kring", instance="c1"}', values: 0+0x30}
    promql_expr_test:
      - expr: *firing
        eval_time: 25m
        exp_samples:
          - {labels: '{alertname="KringMemberDown", namespace="prod", job="kring"}', value: 1}
          - {labels: '{alertname="KringClusterGone", namespace="prod", job="kring"}', value: 1}
  - name: a member is down for more than a day
    interval: 4m
    input_series:
      - {series: 'up{namespace="prod", job="kv", instance="c1"}', values: 1+0x1 0+0x400}
      - {series: 'kring_log_dropped_lines_total{namespace="prod", job="kv", instance="c1"}', values: 0+0x1 stale}
    promql_expr_test:
      - expr: *firing
        eval_time: 25h
        exp_samples:
          - {labels: '{alertname="KringMemberDown", namespace="prod", job="kv"}', value: 1}
          - {labels: '{alertname="KringClusterGone", namespace="prod", job="kv"}', value: 1}
  - name: the leader and the backup of another cluster do not count
    interval: 1m
    input_series:
      - {series: 'kring_coordinator_has_leader{namespace="prod", job="kv", instance="c1"}', values: 0+0x90}
      - {series: 'kring_coordinator_has_leader{namespace="prod", job="other", instance="c1"}', values: 1+0x90}
      - {series: 'kring_coordinator_backup_timestamp_seconds{namespace="prod", job="kv", instance="c1"}', values: -100000+0x90}
      - {series: 'kring_coordinator_backup_timestamp_seconds{namespace="prod", job="other", instance="c1"}', values: 0+0x90}
      - {series: 'kring_gateway_watch_connected{namespace="prod", job="kv", instance="g1"}', values: 0+0x90}
    promql_expr_test:
      - expr: *firing
        eval_time: 80m
        exp_samples:
          - {labels: '{alertname="KringCoordinatorsWithoutLeader", namespace="prod", job="kv"}', value: 1}
          - {labels: '{alertname="KringBackupOld", namespace="prod", job="kv"}', value: 1}
          - {labels: '{alertname="KringGatewayWithoutCoordinators", namespace="prod", job="kv"}', value: 1}
  - name: only a stream that has run and stopped raises an alert
    interval: 1m
    input_series:
      - {series: 'kring_coordinator_backup_stream_timestamp_seconds{namespace="prod", job="kv", instance="c1"}', values: 0+60x5 300+0x25}
      - {series: 'kring_coordinator_concerns{namespace="prod", job="kv", instance="c1", kind="stream_stopped", severity="warning"}', values: 0+0x5 1+0x25}
      - {series: 'kring_coordinator_backup_stream_timestamp_seconds{namespace="prod", job="running", instance="c1"}', values: 0+60x30}
      - {series: 'kring_coordinator_backup_stream_timestamp_seconds{namespace="prod", job="running", instance="behind"}', values: 1+0x30}
      - {series: 'kring_coordinator_backup_stream_timestamp_seconds{namespace="prod", job="without", instance="c1"}', values: 0+0x30}
    promql_expr_test:
      - {expr: *firing, eval_time: 6m, exp_samples: []}
      - expr: *firing
        eval_time: 25m
        exp_samples:
          - {labels: '{alertname="KringBackupStreamStopped", namespace="prod", job="kv"}', value: 1}
  - name: only a standby that falls behind raises an alert
    interval: 1m
    input_series:
      - {series: 'kring_coordinator_standby_lag_seconds{namespace="prod", job="kv", instance="c1"}', values: 2+0x5 62+60x25}
      - {series: 'kring_coordinator_concerns{namespace="prod", job="kv", instance="c1", kind="standby_behind", severity="degraded"}', values: 0+0x5 1+0x25}
      - {series: 'kring_coordinator_standby_lag_seconds{namespace="prod", job="current", instance="c1"}', values: 2+0x30}
      - {series: 'kring_coordinator_standby_lag_seconds{namespace="prod", job="current", instance="behind"}', values: 2+60x30}
      - {series: 'kring_coordinator_standby_lag_seconds{namespace="prod", job="source", instance="c1"}', values: 0+0x30}
    promql_expr_test:
      - {expr: *firing, eval_time: 5m, exp_samples: []}
      - expr: *firing
        eval_time: 25m
        exp_samples:
          - {labels: '{alertname="KringStandbyBehind", namespace="prod", job="kv"}', value: 1}
  - name: a lock of over 10 s raises one alert for the partition that it waits for
    interval: 2m
    input_series:
      - {series: 'kring_node_lasting_lock_seconds{namespace="prod", job="kv", instance="n1", partition="7"}', values: 9 129 stale}
      - {series: 'kring_node_lasting_lock_seconds{namespace="prod", job="kv", instance="n2", partition="7"}', values: 8 128 stale}
      - {series: 'kring_node_lasting_lock_seconds{namespace="prod", job="kv", instance="n2", partition="8"}', values: 2 2 2}
    alert_rule_test:
      - {alertname: KringKeysLocked, eval_time: 0m, exp_alerts: []}
      - alertname: KringKeysLocked
        eval_time: 2m
        exp_alerts:
          - exp_labels: {namespace: prod, job: kv, partition: "7", severity: critical}
            exp_annotations:
              summary: Keys have been locked for 2m 9s, by a transaction that waits for partition 7
              runbook_url: https://github.com/kringdb/kring/blob/main/docs/troubleshooting.md#keys-stay-locked
      - {alertname: KringKeysLocked, eval_time: 4m, exp_alerts: []}
  - name: a gateway is overloaded
    interval: 1m
    input_series:
      - {series: 'kring_gateway_overload_refused_total{namespace="prod", job="kv", instance="g1", kind="write"}', values: 0+6000x30}
      - {series: 'kring_coordinator_concerns{namespace="prod", job="kv", instance="c1", kind="overload", severity="warning"}', values: 1+0x30}
    promql_expr_test:
      - expr: *firing
        eval_time: 25m
        exp_samples:
          - {labels: '{alertname="KringOverloaded", namespace="prod", job="kv"}', value: 1}
  - name: a node is sidelined
    interval: 1m
    input_series:
      - {series: 'kring_coordinator_node_sidelined{namespace="prod", job="kv", instance="c1", node="n3", cause="disk"}', values: 1+0x30}
      - {series: 'kring_coordinator_concerns{namespace="prod", job="kv", instance="c1", kind="sidelined", severity="degraded"}', values: 1+0x30}
    promql_expr_test:
      - expr: *firing
        eval_time: 25m
        exp_samples:
          - {labels: '{alertname="KringNodeSidelined", namespace="prod", job="kv"}', value: 1}
