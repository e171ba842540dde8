roles:
  - name: payments
    template: owner
    prefix: payments.
    members: [User:payments-ci]
limits:
  - prefix: payments.
    max_partitions: 200
    min_replication_factor: 3
    max_retention: 30d
