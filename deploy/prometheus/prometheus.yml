# A minimal Prometheus configuration. The targets are the admin listeners of all nodes, dedicated controllers included.
global:
  scrape_interval: 15s
  evaluation_interval: 15s
rule_files: [alerts.yml]
scrape_configs:
  - job_name: kontiki
    static_configs:
      - targets: ["node1:9292", "node2:9292", "node3:9292"]
