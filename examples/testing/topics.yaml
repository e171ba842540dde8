topics:
  - name: orders
    partitions: 2
    configs:
      retention.ms: 3d
