# Runs the alerts of tiered storage on made-up series, one sample a minute, with `promtool test rules`.
rule_files: [../../deploy/prometheus/alerts.yml]
tests:
  - name: a healthy cluster is silent, also with one failed request and a lag that comes and goes
    interval: 1m
    input_series:
      - {series: 'kontiki_tier_store_up{job="k",instance="1"}', values: 1x20 0 1x70}
      - {series: 'kontiki_tier_stalled_partitions{job="k",instance="1"}', values: 0x40 1 0x50}
      - {series: 'kontiki_tier_read_errors_total{job="k",instance="1"}', values: 0x40 1x50}
      - {series: 'kontiki_tier_copy_lag_bytes{job="k",instance="1"}', values: 2e8x20 2e9 0x8 2e9 0x8 2e9 0x8 2e9 0x8 2e9 2e8x30}
    promql_expr_test:
      - {expr: &fired 'count by (alertname) (count_over_time(ALERTS{alertstate="firing"}[90m]))', eval_time: 90m, exp_samples: []}

  - name: an outage of the bucket gives one alert, and its end no other
    interval: 1m
    input_series:
      - {series: 'kontiki_tier_store_up{job="k",instance="1"}', values: 0x60 1x30}
      - {series: 'kontiki_tier_stalled_partitions{job="k",instance="1"}', values: 3x61 0x29}
      - {series: 'kontiki_tier_read_errors_total{job="k",instance="1"}', values: 0+60x60 3600x30}
      - {series: 'kontiki_tier_copy_lag_bytes{job="k",instance="1"}', values: 0+1e9x60 6e10-2e9x30}
    promql_expr_test:
      - {expr: *fired, eval_time: 90m, exp_samples: [{labels: '{alertname="KontikiTierBucketUnusable"}', value: 1}]}
      - {expr: &firing 'count by (alertname, severity) (ALERTS{alertstate="firing"})', eval_time: 62m, exp_samples: []}

  - name: a damaged object is critical, also while another broker cannot use the bucket
    interval: 1m
    input_series:
      - {series: 'kontiki_tier_store_up{job="k",instance="1"}', values: 1x30}
      - {series: 'kontiki_tier_store_up{job="k",instance="2"}', values: 0x30}
      - {series: 'kontiki_tier_stalled_partitions{job="k",instance="1"}', values: 1x15 0x15}
      - {series: 'kontiki_tier_read_errors_total{job="k",instance="1"}', values: 0+60x15 900x15}
    promql_expr_test:
      - expr: *firing
        eval_time: 15m
        exp_samples:
          - &unusable {labels: '{alertname="KontikiTierBucketUnusable",severity="critical"}', value: 1}
          - {labels: '{alertname="KontikiTierReadsFailing",severity="critical"}', value: 1}
          - &stalled {labels: '{alertname="KontikiTierStalled",severity="warning"}', value: 1}
      - {expr: *firing, eval_time: 20m, exp_samples: [*unusable]}

  - name: a stalled partition fires across a change of leader, also on a broker that has no bucket
    interval: 1m
    input_series:
      - {series: 'kontiki_tier_store_up{job="k",instance="1"}', values: 1x12}
      - {series: 'kontiki_tier_stalled_partitions{job="k",instance="1"}', values: 1x5 0x6}
      - {series: 'kontiki_tier_stalled_partitions{job="k",instance="2"}', values: 0x5 1x6}
    promql_expr_test:
      - {expr: *firing, eval_time: 12m, exp_samples: [*stalled]}

  - name: the first upload of a large topic is silent, however slow
    interval: 1m
    input_series:
      - {series: 'kontiki_tier_copy_lag_bytes{job="k",instance="1"}', values: 0x29 1e12-1e8x60}
    promql_expr_test:
      - {expr: *fired, eval_time: 90m, exp_samples: []}

  - name: a lag that stays or grows fires, across a change of leader and until it falls
    interval: 1m
    input_series:
      # The partition has no leader in minute 30.
      - {series: 'kontiki_tier_copy_lag_bytes{job="stays",instance="1"}', values: 2147483648x29 0x60}
      - {series: 'kontiki_tier_copy_lag_bytes{job="stays",instance="2"}', values: 0x30 2147483648x29 0x30}
      - {series: 'kontiki_tier_copy_lag_bytes{job="grows",instance="3"}', values: 2e9+1e8x60 8e9-1e8x30}
    promql_expr_test:
      - {expr: *firing, eval_time: 50m, exp_samples: [{labels: '{alertname="KontikiTierCopyLagging",severity="warning"}', value: 2}]}
      - {expr: *firing, eval_time: 85m, exp_samples: []}

  - name: backups are silent on time, after one that failed, and when another broker takes over
    interval: 1m
    input_series:
      - {series: 'kontiki_tier_backup_age_seconds{job="k",instance="1"}', values: 0+60x14 0+60x34 stale}
      - {series: 'kontiki_tier_backup_interval_seconds{job="k",instance="1"}', values: 900x49 stale}
      - {series: 'kontiki_tier_backup_age_seconds{job="k",instance="2"}', values: _x50 0+60x14 0+60x14 0+60x14}
      - {series: 'kontiki_tier_backup_interval_seconds{job="k",instance="2"}', values: _x50 900x44}
    promql_expr_test:
      - {expr: *fired, eval_time: 90m, exp_samples: []}

  - name: a backup is overdue after twice its cluster's interval and ten minutes, until the next one
    interval: 1m
    input_series:
      - {series: 'kontiki_tier_backup_age_seconds{job="often",instance="1"}', values: 0+60x50 0+60x10}
      - {series: 'kontiki_tier_backup_interval_seconds{job="often",instance="1"}', values: 900x61}
      - {series: 'kontiki_tier_backup_age_seconds{job="daily",instance="2"}', values: 80000+60x61}
      - {series: 'kontiki_tier_backup_interval_seconds{job="daily",instance="2"}', values: 86400x61}
    promql_expr_test:
      - {expr: *firing, eval_time: 40m, exp_samples: []}
      - {expr: *firing, eval_time: 41m, exp_samples: [{labels: '{alertname="KontikiTierBackupOverdue",severity="warning"}', value: 1}]}
      - {expr: *firing, eval_time: 51m, exp_samples: []}
