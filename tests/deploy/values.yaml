# Turns on the optional parts of the chart.
replicas: 4
config:
  log.retention.ms: 172800000
  num:
    partitions: 4
  log.cleanup.policy: [delete]
extraEnv:
  - { name: KONTIKI_LOG_SEGMENT_BYTES, value: "33554432" }
storage:
  className: fast
podAnnotations:
  prometheus.io/port: "9292"
external:
  enabled: true
  type: NodePort
  addresses: ["127.0.0.1:30090", "127.0.0.1:30091", "127.0.0.1:30092", "127.0.0.1:30093"]
