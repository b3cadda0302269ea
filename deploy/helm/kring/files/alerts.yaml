# Alerts for Prometheus (rule_files). docs/monitoring.md explains them; each links to what to do.
# The labels cluster, namespace and job tell clusters apart. Each may be missing.
groups:
  - name: kring
    rules:
      # Every member has the metric kring_log_dropped_lines_total. Targets may vanish with their pods, so these rules compare
      # with the last day. KringMemberDown refers to itself, so that it lasts for as long as the target exists.
      - alert: KringClusterGone
        expr: >-
          (group by (cluster, namespace, job) (present_over_time(kring_log_dropped_lines_total[1d]))
          or group by (cluster, namespace, job) (ALERTS{alertname="KringMemberDown"}))
          unless group by (cluster, namespace, job) (kring_log_dropped_lines_total)
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "No member of the cluster answers Prometheus"
          runbook_url: https://github.com/kringdb/kring/blob/main/docs/monitoring.md#members-that-are-gone
      - alert: KringCoordinatorsGone
        expr: >-
          group by (cluster, namespace, job) (present_over_time(kring_coordinator_has_leader[1d]))
          unless group by (cluster, namespace, job) (kring_coordinator_has_leader)
          and group by (cluster, namespace, job) (kring_log_dropped_lines_total)
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "No coordinator answers Prometheus, so failed nodes are not replaced"
          runbook_url: https://github.com/kringdb/kring/blob/main/docs/monitoring.md#members-that-are-gone
      - alert: KringNodesGone
        expr: >-
          group by (cluster, namespace, job) (present_over_time(kring_node_disk_free_bytes[1d]))
          unless group by (cluster, namespace, job) (kring_node_disk_free_bytes)
          and group by (cluster, namespace, job) (kring_log_dropped_lines_total)
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "No node answers Prometheus"
          runbook_url: https://github.com/kringdb/kring/blob/main/docs/monitoring.md#members-that-are-gone
      - alert: KringGatewaysGone
        expr: >-
          group by (cluster, namespace, job) (present_over_time(kring_gateway_watch_connected[1d]))
          unless group by (cluster, namespace, job) (kring_gateway_watch_connected)
          and group by (cluster, namespace, job) (kring_log_dropped_lines_total)
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "No gateway answers Prometheus"
          runbook_url: https://github.com/kringdb/kring/blob/main/docs/monitoring.md#members-that-are-gone
      - alert: KringMemberDown
        expr: >-
          (up{job=~"(?i).*kring.*"} == 0)
          or (up == 0 and on (cluster, namespace, job, instance) present_over_time(kring_log_dropped_lines_total[1d]))
          or (up == 0 and on (cluster, namespace, job, instance) ALERTS{alertname="KringMemberDown"})
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} does not answer Prometheus"
          runbook_url: https://github.com/kringdb/kring/blob/main/docs/monitoring.md#members-that-are-gone
      - alert: KringGatewayWithoutCoordinators
        expr: 'kring_gateway_watch_connected == 0'
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} receives no partition map, because it reaches no leading coordinator"
          runbook_url: https://github.com/kringdb/kring/blob/main/docs/troubleshooting.md#by-symptom
      - alert: KringPartitionsOffline
        expr: 'max by (cluster, namespace, job) (kring_coordinator_partition_problems{kind="offline"}) > 0'
        for: 10s
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} partitions have no reachable in-sync copy"
          runbook_url: https://github.com/kringdb/kring/blob/main/docs/troubleshooting.md#by-symptom
      - alert: KringPartitionsLeaderless
        expr: 'max by (cluster, namespace, job) (kring_coordinator_partition_problems{kind="leaderless"}) > 0'
        for: 10s
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} partitions have no primary and do not serve"
          runbook_url: https://github.com/kringdb/kring/blob/main/docs/troubleshooting.md#by-symptom
      - alert: KringPartitionsBlocked
        expr: 'max by (cluster, namespace, job) (kring_coordinator_partition_problems{kind="blocked"}) > 0'
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} partitions refuse writes"
          runbook_url: https://github.com/kringdb/kring/blob/main/docs/troubleshooting.md#by-symptom
      - alert: KringKeysLocked
        expr: 'max by (cluster, namespace, job, partition) (kring_node_lasting_lock_seconds) > 10'
        labels: {severity: critical}
        annotations:
          summary: "Keys have been locked for {{ $value | humanizeDuration }}, by a transaction that waits for partition {{ $labels.partition }}"
          runbook_url: https://github.com/kringdb/kring/blob/main/docs/troubleshooting.md#keys-stay-locked
      - alert: KringProblem
        expr: 'max by (cluster, namespace, job, kind) (kring_coordinator_concerns{severity="degraded", kind!~"not_serving|sidelined|standby_behind"}) > 0'
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "The cluster has the problem {{ $labels.kind }}: kring status names the remedy"
          runbook_url: https://github.com/kringdb/kring/blob/main/docs/monitoring.md#problems-and-warnings
      - alert: KringWarning
        expr: 'max by (cluster, namespace, job, kind) (kring_coordinator_concerns{severity="warning", kind!~"level|overload|stream_stopped"}) > 0'
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The cluster has the warning {{ $labels.kind }}: kring status names the remedy"
          runbook_url: https://github.com/kringdb/kring/blob/main/docs/monitoring.md#problems-and-warnings
      - alert: KringPartitionsUnderReplicated
        expr: 'max by (cluster, namespace, job) (kring_coordinator_partition_problems{kind="under_replicated"}) > 0'
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} partitions have too few copies"
          runbook_url: https://github.com/kringdb/kring/blob/main/docs/troubleshooting.md#by-symptom
      - alert: KringNodeSidelined
        expr: 'max by (cluster, namespace, job, node, cause) (kring_coordinator_node_sidelined) > 0'
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "Node {{ $labels.node }} is sidelined, with the cause {{ $labels.cause }}: its partitions have one in-sync copy fewer"
          runbook_url: https://github.com/kringdb/kring/blob/main/docs/troubleshooting.md#a-node-is-slow
      - alert: KringOverloaded
        expr: >-
          sum by (cluster, namespace, job, instance) (rate(kring_gateway_overload_refused_total[2m])) > 1
          or sum by (cluster, namespace, job, instance) (rate(kring_node_overload_refused_total[2m])) > 1
        for: 3m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} refuses requests, because more arrive than the cluster can serve"
          runbook_url: https://github.com/kringdb/kring/blob/main/docs/troubleshooting.md#the-cluster-is-overloaded
      - alert: KringNodeDown
        expr: 'max by (cluster, namespace, job) (kring_coordinator_members{state="down"}) > 0'
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} nodes are down: start them, or remove them"
          runbook_url: https://github.com/kringdb/kring/blob/main/docs/operations.md#remove-a-dead-node
      - alert: KringCoordinatorsWithoutLeader
        expr: 'max by (cluster, namespace, job) (kring_coordinator_has_leader) == 0'
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The coordinators have no leader, so failed nodes are not replaced"
          runbook_url: https://github.com/kringdb/kring/blob/main/docs/troubleshooting.md#by-symptom
      - alert: KringCopiesAhead
        expr: 'max by (cluster, namespace, job) (kring_coordinator_copies_ahead) > 0'
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The coordinators have lost decisions, and acknowledged writes are at risk"
          runbook_url: https://github.com/kringdb/kring/blob/main/docs/troubleshooting.md#coordinator-directories
      - alert: KringDiskFull
        expr: 'kring_node_disk_free_bytes < 256 * 1024 * 1024'
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has {{ $value | humanize1024 }}B free; below 128 MiB it refuses writes"
          runbook_url: https://github.com/kringdb/kring/blob/main/docs/troubleshooting.md#a-disk-fills-up
      - alert: KringDiskSlow
        expr: 'kring_node_log_sync_p99_milliseconds > 250'
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Every write waits {{ $value }} ms for the disk of {{ $labels.instance }}"
          runbook_url: https://github.com/kringdb/kring/blob/main/docs/troubleshooting.md#a-disk-hangs
      - alert: KringClockSkew
        expr: 'abs(kring_node_clock_skew_seconds) > 0.5'
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "The clock of {{ $labels.instance }} is {{ $value }} s off; from 1 s on, the node gives up its primaries"
          runbook_url: https://github.com/kringdb/kring/blob/main/docs/deploy.md#sizing
      - alert: KringGatewayCannotReachNodes
        expr: 'kring_gateway_unreachable_nodes > 0'
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} cannot reach {{ $value }} nodes, and requests for their keys fail"
          runbook_url: https://github.com/kringdb/kring/blob/main/docs/troubleshooting.md#by-symptom
      - alert: KringGatewayErrors
        expr: 'sum by (cluster, namespace, job, instance) (rate(kring_gateway_http_requests_total{code=~"5.."}[5m])) > 0.01 * sum by (cluster, namespace, job, instance) (rate(kring_gateway_http_requests_total[5m]))'
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} answers more than 1% of the requests with a server error"
          runbook_url: https://github.com/kringdb/kring/blob/main/docs/troubleshooting.md#by-symptom
      - alert: KringIdentityExpires
        expr: 'kring_identity_expiry_timestamp_seconds - time() < 30 * 86400'
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "The identity of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}"
          runbook_url: https://github.com/kringdb/kring/blob/main/docs/security.md#identities
      - alert: KringLogLinesDropped
        expr: 'rate(kring_log_dropped_lines_total[10m]) > 0'
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} drops log lines, because nothing reads them"
          runbook_url: https://github.com/kringdb/kring/blob/main/docs/monitoring.md#alerts
      - alert: KringRequestsWaitForCoordinators
        expr: 'rate(kring_gateway_master_requests_total[5m]) > 1'
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} requests a second at {{ $labels.instance }} wait for coordinators; normally almost none do"
          runbook_url: https://github.com/kringdb/kring/blob/main/docs/monitoring.md#alerts
      - alert: KringChangesFail
        expr: 'rate(kring_node_change_failures_total[5m]) > 0'
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot change in-sync sets, and writes wait for unreachable replicas"
          runbook_url: https://github.com/kringdb/kring/blob/main/docs/troubleshooting.md#by-symptom
      - alert: KringBackupOld
        expr: 'time() - max by (cluster, namespace, job) (kring_coordinator_backup_timestamp_seconds) > 26 * 3600'
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "The keys have no complete backup of the last 26 hours"
          runbook_url: https://github.com/kringdb/kring/blob/main/docs/backup.md#schedule
      # The nodes keep 10 minutes of log by default. A continuous backup that resumes within that time loses no change.
      # With several targets, the metric has the one that is furthest behind.
      - alert: KringBackupStreamStopped
        expr: 'time() - (max by (cluster, namespace, job) (kring_coordinator_backup_stream_timestamp_seconds) > 0) > 60'
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "A continuous backup has saved nothing for {{ $value | humanizeDuration }}; kring status names its target"
          runbook_url: https://github.com/kringdb/kring/blob/main/docs/backup.md#when-the-stream-stops
      # The lag grows if the source, its continuous backup, the target or the follower has stopped.
      - alert: KringStandbyBehind
        expr: >-
          min by (cluster, namespace, job) (kring_coordinator_standby_lag_seconds) > 60
          or max by (cluster, namespace, job) (kring_coordinator_concerns{kind="standby_behind"}) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "A standby could not take over with recent keys: kring status says why"
          runbook_url: https://github.com/kringdb/kring/blob/main/docs/standby.md#lag
      - alert: KringRestoreUnfinished
        expr: 'max by (cluster, namespace, job) (kring_coordinator_restore_idle_seconds) > 300'
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "A restore stopped {{ $value | humanizeDuration }} ago, and some of its keys are missing"
          runbook_url: https://github.com/kringdb/kring/blob/main/docs/backup.md#restore
      - alert: KringCopiesDiffer
        expr: 'kring_node_check_differing_partitions > 0'
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} copies on {{ $labels.instance }} differ from other replicas"
          runbook_url: https://github.com/kringdb/kring/blob/main/docs/troubleshooting.md#silent-corruption-in-cold-data
      - alert: KringDataDamaged
        expr: 'kring_node_check_damaged > 0'
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has damaged data that it cannot repair"
          runbook_url: https://github.com/kringdb/kring/blob/main/docs/troubleshooting.md#silent-corruption-in-cold-data
      - alert: KringCheckOld
        expr: 'kring_node_check_age_seconds > 2 * (kring_node_check_interval_seconds > 0)'
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has not checked its data for {{ $value | humanizeDuration }}"
          runbook_url: https://github.com/kringdb/kring/blob/main/docs/troubleshooting.md#silent-corruption-in-cold-data
