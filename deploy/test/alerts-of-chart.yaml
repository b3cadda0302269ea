# Tests of the alerts that the chart renders for the release prod in the namespace shop.
rule_files: [alerts.yaml]
tests:
  - name: only another release has members, and they have problems
    interval: 1m
    input_series:
      - {series: 'kring_log_dropped_lines_total{namespace="shop", job="staging-kring", instance="c1"}', values: 0+0x20}
      - {series: 'kring_coordinator_partition_problems{namespace="shop", job="staging-kring", kind="offline"}', values: 1+0x20}
      - {series: 'up{namespace="shop", job="staging-kring", instance="c2"}', values: 0+0x20}
    promql_expr_test:
      - expr: &firing count by (alertname, namespace, job) (ALERTS{alertstate="firing"})
        eval_time: 15m
        exp_samples: [{labels: '{alertname="KringClusterGone", namespace="shop", job="prod-kring"}', value: 1}]
  - name: the release has problems
    interval: 1m
    input_series:
      - {series: 'kring_log_dropped_lines_total{namespace="shop", job="prod-kring", instance="c1"}', values: 0+0x20}
      - {series: 'kring_coordinator_partition_problems{namespace="shop", job="prod-kring", kind="offline"}', values: 1+0x20}
      - {series: 'up{namespace="shop", job="prod-kring", instance="c2"}', values: 0+0x20}
    promql_expr_test:
      - expr: *firing
        eval_time: 15m
        exp_samples:
          - {labels: '{alertname="KringPartitionsOffline", namespace="shop", job="prod-kring"}', value: 1}
          - {labels: '{alertname="KringMemberDown", namespace="shop", job="prod-kring"}', value: 1}
