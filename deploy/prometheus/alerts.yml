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

  # docs/troubleshooting.md#conditions explains each code.
  - name: kontiki-conditions
    rules:
      - alert: KontikiConditionError
        # Without those that every restart raises.
        expr: >-
          max by (job, code, nodes)
          (kontiki_conditions{severity="error", code!~"under-replicated|broker-fenced|voter-unresponsive"}) > 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }} is unhealthy: {{ $labels.code }}"
          description: "`kontiki cluster status` gives the cause and the remedy."
      - alert: KontikiDataLost
        expr: max by (job, code) (kontiki_conditions{code="data-lost"}) > 0
        labels: {severity: critical, code: data-lost}
        annotations:
          summary: "{{ $labels.job }} may have lost records or metadata"
          description: "`kontiki cluster status` names the partitions and offsets. `kontiki cluster confirm-losses` ends this alert."
      - alert: KontikiCondition
        # An alert with the label `code` replaces this one while it fires.
        expr: >-
          max by (job, code, nodes) (kontiki_conditions) > 0
          unless on (job, code) ALERTS{alertname!~"KontikiCondition.*", alertstate="firing"}
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }} needs attention: {{ $labels.code }}"
          description: "`kontiki cluster status` gives the cause and the remedy."

  - name: kontiki-security
    rules:
      - alert: KontikiCertificateExpiring
        # Lower the threshold for certificates that are renewed later than this.
        expr: kontiki_tls_certificate_expiry_timestamp_seconds - time() < 14 * 86400
        labels: {severity: warning}
        annotations:
          summary: "The certificate of listener {{ $labels.listener }} on {{ $labels.instance }} has {{ $value | humanizeDuration }} left"
          description: New connections fail after that. Replace the key store; no restart is needed.
      - alert: KontikiTlsReloadFailing
        expr: kontiki_tls_reload_failing == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot load the changed stores of listener {{ $labels.listener }}"
          description: It uses the previous ones, and may not start again. Its log gives the error.
      - alert: KontikiOAuthKeysMissing
        expr: kontiki_oauth_jwks_keys == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "Listener {{ $labels.listener }} on {{ $labels.instance }} has no keys to verify tokens"
          description: OAuth logins fail. Check sasl.oauthbearer.jwks.endpoint.url and the identity provider.
      - alert: KontikiAuditEventsDropped
        expr: increase(kontiki_audit_dropped_events_total[15m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has lost audit events"
          description: Look for a flood of refused requests, and check the disk of the audit log.

  - name: kontiki-resources
    rules:
      - alert: KontikiDiskFilling
        expr: >-
          kontiki_disk_free_bytes / kontiki_disk_size_bytes < 0.15
          or (kontiki_disk_free_bytes / kontiki_disk_size_bytes < 0.4 and predict_linear(kontiki_disk_free_bytes[1h], 4 * 3600) < 0)
          or (kontiki_disk_free_bytes / kontiki_disk_size_bytes
          and on (job, instance, path) kontiki_disk_full_in_seconds < 86400
          and on (job, instance) kontiki_conditions{code="disk-filling"} > 0)
        for: 2m
        labels: {severity: warning, code: disk-filling}
        annotations:
          summary: "{{ $labels.path }} on {{ $labels.instance }} has {{ $value | humanizePercentage }} free"
          description: It is nearly full, or will be within a day. `kontiki broker list` shows when, and which topics grow. Add space, lower retention, or move partitions.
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
      - alert: KontikiGroupNearLoss
        # The age and the time left add up to the retention, so at most a fifth of that is left.
        expr: >-
          min by (job, group, topic) (kontiki_group_loss_in_seconds) <= max by (job, group, topic) (kontiki_group_lag_seconds) / 4
          unless on (job, group, topic) kontiki_group_lost_records > 0
        for: 2m
        labels: {severity: warning, code: group-near-loss}
        annotations:
          summary: "Group {{ $labels.group }} may lose records of {{ $labels.topic }} in {{ $value | humanizeDuration }}"
          description: Start its consumers, or raise the retention. Delete the group if it is abandoned.
      - alert: KontikiGroupLostRecords
        # The gauge stays for a day after the loss.
        expr: max by (job, group, topic) (kontiki_group_lost_records) > 0
        labels: {severity: warning, code: group-lost-records}
        annotations:
          summary: "{{ $value }} records of {{ $labels.topic }} were deleted before group {{ $labels.group }} read them"
          description: "`kontiki group describe` shows the partitions until its consumers skip ahead. A backup may have the records."
      - alert: KontikiFrequentRebalances
        expr: sum by (job, cause) (increase(kontiki_group_rebalances_total{cause=~".*_timeout"}[15m])) > 10
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Groups in {{ $labels.job }} keep rebalancing: {{ $labels.cause }}"
          description: The brokers' "group rebalance" log lines name the groups and members.

  # docs/tiered-storage.md#when-the-bucket-fails has the causes and remedies.
  - name: kontiki-tiered-storage
    rules:
      # Removes `instance`, so that the series survives a change of leader.
      - record: job:kontiki_tier_copy_lag_bytes:sum
        expr: sum by (job) (kontiki_tier_copy_lag_bytes)
      - alert: KontikiTierBucketUnusable
        expr: kontiki_tier_store_up == 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} cannot use the bucket of tiered storage"
          description: Its disks fill, and records that are only in the bucket may be unreadable. `kontiki tier describe` gives the error.
      - alert: KontikiTierReadsFailing
        # `for` exceeds the range, so that one failed request does not fire.
        expr: rate(kontiki_tier_read_errors_total[3m]) > 0 unless kontiki_tier_store_up == 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} keeps failing to read tiered records"
          description: Objects may be missing or corrupt, and consumers stop at them. Run `kontiki tier check --read`.
      - alert: KontikiTierStalled
        expr: sum by (job) (kontiki_tier_stalled_partitions unless kontiki_tier_store_up == 0) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }} has {{ $value }} tiered partitions whose last upload, deletion or read failed"
          description: "`kontiki tier describe` names them and gives the errors."
      - alert: KontikiTierCopyLagging
        # Above 1 GiB and not falling. The ranges bridge the dip at a change of leader, and `for` outlasts them, so that
        # the first upload of a large topic does not fire.
        expr: >-
          avg_over_time(job:kontiki_tier_copy_lag_bytes:sum[10m]) > 2 ^ 30
          and max_over_time(job:kontiki_tier_copy_lag_bytes:sum[10m]) >= min_over_time(job:kontiki_tier_copy_lag_bytes:sum[10m] offset 15m)
          unless on (job) kontiki_tier_store_up == 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }} has {{ $value | humanize1024 }}B to upload, and is not catching up"
          description: Look for open transactions, and check remote.log.manager.copy.max.bytes.per.second and the network.
      - alert: KontikiTierBackupOverdue
        # Only the broker that takes the scheduled backups has these gauges.
        expr: kontiki_tier_backup_age_seconds > 2 * kontiki_tier_backup_interval_seconds + 600
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }} has had no scheduled backup for {{ $value | humanizeDuration }}"
          description: A restore from the bucket would lack all that was written since. `kontiki tier describe` gives the error.

  # docs/links.md#problems has the causes and remedies.
  - name: kontiki-links
    rules:
      # These remove `instance`, so that the series survive a change of leader.
      - record: job_link_state:kontiki_link_partitions:sum
        expr: sum by (job, link, state) (kontiki_link_partitions)
      - record: job_link:kontiki_link_source_up:max
        expr: max by (job, link) (kontiki_link_source_up)
      - record: job_link:kontiki_link_skipped_offsets:sum
        expr: sum by (job, link) (kontiki_link_skipped_offsets)
      - alert: KontikiLinkMirrorFailed
        expr: job_link_state:kontiki_link_partitions:sum{state="FAILED"} > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Link {{ $labels.link }} has {{ $value }} failed mirror partitions"
          description: They are no longer copied. `kontiki link describe` gives the cause and the remedy.
      - alert: KontikiLinkSourceDown
        # After the cut-over, the source may be gone.
        expr: job_link:kontiki_link_source_up:max == 0 and on (job, link) job_link_state:kontiki_link_partitions:sum{state="ACTIVE"} > 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "Link {{ $labels.link }} cannot read its source"
          description: "`kontiki link describe` gives the error. If the source is lost, run `kontiki link failover`."
      - alert: KontikiLinkStalled
        expr: sum by (job, link) (kontiki_link_stalled_partitions) > 0 unless job_link:kontiki_link_source_up:max == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Link {{ $labels.link }} cannot copy {{ $value }} partitions"
          description: It keeps retrying. `kontiki link describe` gives the error.
      - alert: KontikiLinkLagging
        expr: max by (job, link) (kontiki_link_lag_seconds) > 300 unless job_link:kontiki_link_source_up:max == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Link {{ $labels.link }} has been behind for {{ $value | humanizeDuration }}"
          description: This is normal during the first copy. Otherwise check its throttle, the network and the source's quotas.
      - alert: KontikiLinkPaused
        # Paused mirrors report no lag.
        expr: job_link_state:kontiki_link_partitions:sum{state="PAUSED"} > 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "Link {{ $labels.link }} has {{ $value }} paused mirror partitions"
          description: Run `kontiki link resume` before the source's retention passes them.
      - alert: KontikiLinkSkippedOffsets
        # Fires for an hour after each increase. The gauge dips while a leader changes, so `increase` would count it again.
        expr: >-
          job_link:kontiki_link_skipped_offsets:sum
          > (max_over_time(job_link:kontiki_link_skipped_offsets:sum[1d] offset 1h) or job_link:kontiki_link_skipped_offsets:sum * 0)
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The source of link {{ $labels.link }} deleted records before they were copied"
          description: "`kontiki link describe` names the partitions. Raise the source's retention, or the link's throttle."
      - alert: KontikiLinkSyncProblems
        expr: max by (job, link) (kontiki_link_sync_problems) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Link {{ $labels.link }} cannot copy {{ $value }} topics, groups or ACLs"
          description: They would be missing after a failover. `kontiki link describe` names them.
      - alert: KontikiLinkGroupOffsetsStale
        expr: max by (job, link) (kontiki_link_group_offsets_age_seconds) > 300 unless job_link:kontiki_link_source_up:max == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The group offsets of link {{ $labels.link }} are {{ $value | humanizeDuration }} old"
          description: After a failover, groups would repeat that much work. `kontiki link describe` names what they wait for.
      - alert: KontikiLinkSourceWritten
        expr: max by (job, link) (kontiki_link_unmirrored_offsets) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The source of link {{ $labels.link }} has {{ $value }} offsets beyond the cut-over"
          description: They are not copied. Move the producers, and see `kontiki link describe --partitions`.
