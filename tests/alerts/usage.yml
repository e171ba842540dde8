# Runs the alerts of lost records and filling disks on made-up series, one sample a minute, with `promtool test rules`.
rule_files: [../../deploy/prometheus/alerts.yml]
tests:
  - name: a group with time to spare and a burst of writes are silent
    interval: 1m
    input_series:
      - {series: 'kontiki_group_lag_seconds{job="k",instance="1",group="g",topic="t"}', values: 790x20}
      - {series: 'kontiki_group_loss_in_seconds{job="k",instance="1",group="g",topic="t"}', values: 210x20}
      - {series: 'kontiki_disk_free_bytes{job="k",instance="1",path="/a"}', values: 50x20}
      - {series: 'kontiki_disk_size_bytes{job="k",instance="1",path="/a"}', values: 100x20}
      - {series: 'kontiki_disk_full_in_seconds{job="k",instance="1",path="/a"}', values: 40000x10 stale}
    promql_expr_test:
      - {expr: &fired 'count by (alertname) (count_over_time(ALERTS{alertstate="firing"}[20m]))', eval_time: 20m, exp_samples: []}

  - name: each cause fires one alert, also if the coordinator moves
    interval: 1m
    input_series:
      - {series: 'kontiki_group_lag_seconds{job="k",instance="1",group="slow",topic="t"}', values: 810x10 stale}
      - {series: 'kontiki_group_loss_in_seconds{job="k",instance="1",group="slow",topic="t"}', values: 190x10 stale}
      - {series: 'kontiki_group_lag_seconds{job="k",instance="2",group="slow",topic="t"}', values: _x10 810x10}
      - {series: 'kontiki_group_loss_in_seconds{job="k",instance="2",group="slow",topic="t"}', values: _x10 190x10}
      - {series: 'kontiki_conditions{job="k",instance="2",code="group-near-loss",severity="warning"}', values: 1x20}
      - {series: 'kontiki_group_lag_seconds{job="k",instance="1",group="late",topic="t"}', values: 1000x20}
      - {series: 'kontiki_group_loss_in_seconds{job="k",instance="1",group="late",topic="t"}', values: 0x20}
      - {series: 'kontiki_group_lost_records{job="k",instance="1",group="late",topic="t"}', values: 1000x20}
      - {series: 'kontiki_conditions{job="k",instance="1",code="group-lost-records",severity="warning"}', values: 1x20}
      - {series: 'kontiki_disk_free_bytes{job="k",instance="1",path="/a"}', values: 90x20}
      - {series: 'kontiki_disk_size_bytes{job="k",instance="1",path="/a"}', values: 100x20}
      - {series: 'kontiki_disk_full_in_seconds{job="k",instance="1",path="/a"}', values: 40000x20}
      - {series: 'kontiki_disk_free_bytes{job="k",instance="1",path="/level"}', values: 50x20}
      - {series: 'kontiki_disk_size_bytes{job="k",instance="1",path="/level"}', values: 100x20}
      - {series: 'kontiki_conditions{job="k",instance="1",code="disk-filling",severity="warning",nodes="1"}', values: 1x20}
    promql_expr_test:
      - expr: *fired
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="KontikiGroupNearLoss"}', value: 1}
          - {labels: '{alertname="KontikiGroupLostRecords"}', value: 1}
          - {labels: '{alertname="KontikiDiskFilling"}', value: 1}

  - name: the condition still fires if the group has no series
    interval: 1m
    input_series:
      - {series: 'kontiki_conditions{job="k",instance="1",code="group-near-loss",severity="warning"}', values: 1x20}
    promql_expr_test:
      - {expr: *fired, eval_time: 20m, exp_samples: [{labels: '{alertname="KontikiCondition"}', value: 1}]}
