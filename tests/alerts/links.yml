# Runs the link alerts on made-up series, one sample a minute, with `promtool test rules`.
rule_files: [../../deploy/prometheus/alerts.yml]
tests:
  - name: a healthy link is silent, and so is one whose source was removed after the cut-over
    interval: 1m
    input_series:
      - {series: 'kontiki_link_partitions{job="k",link="well",state="ACTIVE"}', values: 3x90}
      - {series: 'kontiki_link_partitions{job="k",link="well",state="FAILED"}', values: 0x90}
      - {series: 'kontiki_link_source_up{job="k",link="well"}', values: 1x90}
      - {series: 'kontiki_link_lag_seconds{job="k",link="well"}', values: 2x90}
      - {series: 'kontiki_link_skipped_offsets{job="k",link="well"}', values: 0x90}
      - {series: 'kontiki_link_group_offsets_age_seconds{job="k",link="well"}', values: 1x90}
      - {series: 'kontiki_link_partitions{job="k",link="done",state="ACTIVE"}', values: 0x90}
      - {series: 'kontiki_link_partitions{job="k",link="done",state="STOPPED"}', values: 3x90}
      - {series: 'kontiki_link_source_up{job="k",link="done"}', values: 0x90}
    promql_expr_test:
      - {expr: "count_over_time(ALERTS[90m])", eval_time: 90m, exp_samples: []}

  - name: a source that is down gives one alert
    interval: 1m
    input_series:
      - {series: 'kontiki_link_partitions{job="k",link="a",state="ACTIVE"}', values: 3x30}
      - {series: 'kontiki_link_source_up{job="k",link="a"}', values: 0x30}
      - {series: 'kontiki_link_stalled_partitions{job="k",link="a"}', values: 3x30}
      - {series: 'kontiki_link_lag_seconds{job="k",link="a"}', values: 0+60x30}
      - {series: 'kontiki_link_group_offsets_age_seconds{job="k",link="a"}', values: 0+60x30}
    promql_expr_test:
      - expr: &firing count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples: [{labels: '{alertname="KontikiLinkSourceDown"}', value: 1}]

  - name: each other problem fires once for its link
    interval: 1m
    input_series:
      - {series: 'kontiki_link_source_up{job="k",link="a",instance="1"}', values: 1x70}
      - {series: 'kontiki_link_partitions{job="k",link="a",instance="1",state="FAILED"}', values: 1x70}
      - {series: 'kontiki_link_partitions{job="k",link="a",instance="2",state="FAILED"}', values: 1x70}
      - {series: 'kontiki_link_partitions{job="k",link="a",instance="2",state="PAUSED"}', values: 1x70}
      - {series: 'kontiki_link_stalled_partitions{job="k",link="a",instance="2"}', values: 1x70}
      - {series: 'kontiki_link_lag_seconds{job="k",link="a",instance="2"}', values: 0+60x70}
      - {series: 'kontiki_link_sync_problems{job="k",link="a",instance="1"}', values: 1x70}
      - {series: 'kontiki_link_group_offsets_age_seconds{job="k",link="a",instance="1"}', values: 0+60x70}
      - {series: 'kontiki_link_unmirrored_offsets{job="k",link="a",instance="1"}', values: 5x70}
    promql_expr_test:
      - expr: *firing
        eval_time: 70m
        exp_samples:
          - {labels: '{alertname="KontikiLinkMirrorFailed"}', value: 1}
          - {labels: '{alertname="KontikiLinkPaused"}', value: 1}
          - {labels: '{alertname="KontikiLinkStalled"}', value: 1}
          - {labels: '{alertname="KontikiLinkLagging"}', value: 1}
          - {labels: '{alertname="KontikiLinkSyncProblems"}', value: 1}
          - {labels: '{alertname="KontikiLinkGroupOffsetsStale"}', value: 1}
          - {labels: '{alertname="KontikiLinkSourceWritten"}', value: 1}

  - name: skipped offsets fire for an hour, and again only for new ones
    interval: 1m
    input_series:
      # The partition has no leader from minute 100 to 110. The new leader skips more at minute 191.
      - {series: 'kontiki_link_skipped_offsets{job="k",link="a",instance="1"}', values: 50x99 0x100}
      - {series: 'kontiki_link_skipped_offsets{job="k",link="a",instance="2"}', values: 0x109 50x80 60x9}
    promql_expr_test:
      - {expr: *firing, eval_time: 5m, exp_samples: &skipped [{labels: '{alertname="KontikiLinkSkippedOffsets"}', value: 1}]}
      - {expr: "count_over_time(ALERTS[2h])", eval_time: 185m, exp_samples: []}
      - {expr: *firing, eval_time: 195m, exp_samples: *skipped}
