# Alert rules for Kontiki; docs/monitoring.md explains them. Scrape each cluster as one job whose name starts with "kontiki".
groups:
  - name: kontiki-availability
    rules:
      - alert: KontikiQuorumLost
        # Nodes that are down report nothing, so this also fires when all are down.
        expr: count by (job) (up{job=~"kontiki.*"}) unless max by (job) (kontiki_quorum_connected) == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }} has no active controller"
          description: Leaders cannot fail over, and partition gauges are stale. Start a majority of the voters.
      - alert: KontikiNodeDown
        expr: up{job=~"kontiki.*"} == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} does not answer scrapes"
          description: Start the node, or check its network and the credentials of the scrape.
      - alert: KontikiNodeIsolated
        expr: kontiki_quorum_metadata_stale == 1 and on (job) max by (job) (kontiki_quorum_connected) == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot reach the active controller"
          description: Its metadata is stale. Check its log and its route to the other nodes.
      - alert: KontikiOfflinePartitions
        expr: max by (job) (kontiki_controller_offline_partitions) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }} has {{ $value }} partitions without a leader"
          description: Run `kontiki cluster status`, then `kontiki explain partition` for the broker to start.
      - alert: KontikiUnderMinIsr
        expr: max by (job) (kontiki_controller_under_min_isr_partitions) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }} has {{ $value }} partitions that refuse acks=all writes"
          description: Start the missing brokers. `kontiki cluster status` names them.
      - alert: KontikiUnderReplicated
        expr: max by (job) (kontiki_controller_under_replicated_partitions) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }} has {{ $value }} partitions with a replica out of sync"
          description: Another failure may stop writes. Run `kontiki cluster status`.
      - alert: KontikiFrequentElections
        expr: max by (job) (changes(kontiki_quorum_term[15m])) > 5
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }} keeps electing controllers"
          description: Check the voters for slow metadata disks, packet loss and CPU throttling.

  - name: kontiki-resources
    rules:
      - alert: KontikiDiskFilling
        expr: >-
          kontiki_disk_free_bytes / kontiki_disk_size_bytes < 0.15
          or (kontiki_disk_free_bytes / kontiki_disk_size_bytes < 0.4 and predict_linear(kontiki_disk_free_bytes[1h], 4 * 3600) < 0)
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.path }} on {{ $labels.instance }} has {{ $value | humanizePercentage }} free"
          description: It is nearly full, or will be within four hours. Add space, lower retention, or move partitions.
      - alert: KontikiDiskFull
        expr: kontiki_broker_full_log_directories > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} refuses writes for lack of disk space"
          description: Free space is below log.dirs.min.free. Add space, or trim or delete topics.
      - alert: KontikiStorageOffline
        expr: kontiki_broker_offline_log_directories > 0 or kontiki_broker_offline_replicas > 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has a failed log directory or a damaged log"
          description: "`kontiki broker list` gives the error. Repair the disk and restart the broker."
      - alert: KontikiSlowSyncs
        expr: histogram_quantile(0.99, rate(kontiki_disk_sync_duration_seconds_bucket[5m])) > 0.5
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.kind }} syncs on {{ $labels.instance }} take {{ $value | humanizeDuration }}"
          description: Writes and elections wait for syncs. Check the disk for errors and other load.
      - alert: KontikiLimitNear
        expr: kontiki_broker_limit_used / kontiki_broker_limit > 0.9
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} uses {{ $value | humanizePercentage }} of {{ $labels.setting }}"
          description: At the limit, new entries are refused. Raise the setting, or delete what is unused.

  - name: kontiki-consumers
    rules:
      # Removes `instance`, so that the series survives a change of coordinator.
      - record: job_group_topic:kontiki_group_lag:max
        expr: max by (job, group, topic) (kontiki_group_lag)
      - alert: KontikiConsumerLagGrowing
        expr: job_group_topic:kontiki_group_lag:max > 1000 and deriv(job_group_topic:kontiki_group_lag:max[10m]) > 1
        for: 3m
        labels: {severity: warning}
        annotations:
          summary: "Group {{ $labels.group }} is {{ $value }} offsets behind in {{ $labels.topic }}, and falling further"
          description: Its consumers are stopped or too slow. Run `kontiki group describe`.
      - alert: KontikiFrequentRebalances
        expr: sum by (job, cause) (increase(kontiki_group_rebalances_total{cause=~".*_timeout"}[15m])) > 10
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Groups in {{ $labels.job }} keep rebalancing: {{ $labels.cause }}"
          description: The brokers' "group rebalance" log lines name the groups and members.
