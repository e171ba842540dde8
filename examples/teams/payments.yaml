topics:
  - name: payments.in
    partitions: 6
  - name: payments.out
    partitions: 3
    configs:
      retention.ms: 14d
