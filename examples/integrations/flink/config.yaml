parallelism.default: 2

# Each checkpoint commits the sink's transactions.
execution.checkpointing.interval: 2s
execution.checkpointing.dir: file://@WORK@/checkpoints
execution.checkpointing.externalized-checkpoint-retention: RETAIN_ON_CANCELLATION
restart-strategy.type: exponential-delay

# The local cluster of this example.
jobmanager.bind-host: 127.0.0.1
taskmanager.bind-host: 127.0.0.1
rest.bind-address: 127.0.0.1
rest.address: 127.0.0.1
rest.port: @PORT_A@
