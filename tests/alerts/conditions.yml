# Runs the alerts of conditions and security on made-up series, one sample a minute, with `promtool test rules`.
rule_files: [../../deploy/prometheus/alerts.yml]
tests:
  - name: a restart and sound security settings are silent
    interval: 1m
    input_series:
      - {series: 'kontiki_conditions{job="k",instance="1",code="broker-fenced",severity="error",nodes="3"}', values: 1x5 stale}
      - {series: 'kontiki_tls_certificate_expiry_timestamp_seconds{job="k"}', values: 9e6x20}
      - {series: 'kontiki_tls_reload_failing{job="k"}', values: 0x5 1 0x14}
      - {series: 'kontiki_oauth_jwks_keys{job="k"}', values: 0 2x19}
      - {series: 'kontiki_audit_dropped_events_total{job="k"}', values: 0x20}
    promql_expr_test:
      - {expr: &fired 'count by (alertname) (count_over_time(ALERTS{alertstate="firing"}[20m]))', eval_time: 20m, exp_samples: []}

  - name: each fault fires its alert, also if another node takes over its report
    interval: 1m
    input_series:
      - {series: 'kontiki_conditions{job="k",instance="1",code="disk-slow",severity="error",nodes="3"}', values: 1x5 stale}
      - {series: 'kontiki_conditions{job="k",instance="1",code="mirror-failed",severity="warning"}', values: 1x10 stale}
      - {series: 'kontiki_conditions{job="k",instance="2",code="mirror-failed",severity="warning"}', values: _x10 1x10}
      - {series: 'kontiki_tls_certificate_expiry_timestamp_seconds{job="k"}', values: 18000x20}
      - {series: 'kontiki_tls_reload_failing{job="k"}', values: 1x20}
      - {series: 'kontiki_oauth_jwks_keys{job="k"}', values: 0x20}
      - {series: 'kontiki_conditions{job="k",instance="1",code="data-lost",severity="warning"}', values: _x10 1x10}
      - {series: 'kontiki_audit_dropped_events_total{job="k"}', values: 0x10 3x10}
    promql_expr_test:
      - expr: *fired
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="KontikiCondition"}', value: 1}
          - {labels: '{alertname="KontikiConditionError"}', value: 1}
          - {labels: '{alertname="KontikiDataLost"}', value: 1}
          - {labels: '{alertname="KontikiCertificateExpiring"}', value: 1}
          - {labels: '{alertname="KontikiTlsReloadFailing"}', value: 1}
          - {labels: '{alertname="KontikiOAuthKeysMissing"}', value: 1}
          - {labels: '{alertname="KontikiAuditEventsDropped"}', value: 1}
