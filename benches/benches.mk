# Benchmarks.

.PHONY: bench-counts bench-registry bench-dev bench-undelete bench-deleted bench-forward bench-usage start-time failover bench-storage bench-floor bench bench-groups bench-kafka bench-delay bench-streams bench-link bench-fail-back bench-tier bench-faults bench-kills bench-devices bench-restart churn bench-share-groups bench-security bench-neighbours bench-search bench-scale bench-compaction

# How long a log directory takes to open: 10,000 partitions, and 3 GiB in one.
start-time:
	cargo test --release --locked --package kontiki-storage --features long-tests --lib storage::tests::start_time -- --nocapture --test-threads 1

# How long writers wait when the leader is killed, frozen or cut off, when it was the active controller too, and while all
# nodes are restarted one after the other: N times each, on the release build. Last lines of each run: medians and maxima.
FAILOVER = target/release/kontiki chaos --times $(or $(N),30) --workload queue --partitions 1 --producers 1 --rate 500 $(ARGS)
failover:
	cargo build --release --locked
	$(FAILOVER) --target leader --faults kill,pause,cut,rolling-restart
	$(FAILOVER) --target controller --faults kill

# What storage costs beside the least that could do its work. `make bench-storage ARGS=append` runs one part.
bench-storage:
	cargo bench --locked --package kontiki --bench storage -- $(ARGS)

# A replicated log and durable appends, as bare programs on the disk of TMPDIR. ARGS="100 x" selects rows. Linux only.
bench-floor: BUILT = $(or $(CARGO_TARGET_DIR),target)
bench-floor:
	rustc --edition 2024 -O --out-dir '$(BUILT)' --crate-name floor benches/floor/main.rs
	ulimit -n 2048 && '$(BUILT)/floor' '$(ARGS)'

# Throughput and latency of a three-node cluster on this machine, by our own client.
bench:
	cargo bench --locked --package kontiki --bench cluster $(ARGS)

# 1,000 groups with 10,000 members: idle cost, and rebalances of one; and how fast a coordinator loads a million offsets,
# which `make bench-groups ARGS=load` measures alone.
bench-groups:
	cargo bench --locked --package kontiki --bench groups -- $(ARGS)

# The same workloads against Kontiki and Apache Kafka, on one node and three. Needs Python, Java and Maven. BIN skips the build.
COMPARISON = BIN='$(abspath $(or $(BIN),$(or $(CARGO_TARGET_DIR),target)/release/kontiki))' PYTHONPATH=tests/support/launcher python3 -uB
bench-kafka:
	$(if $(BIN),,cargo build --release --locked)
	$(COMPARISON) benches/comparison/versus_kafka.py $(ARGS)

# Throughput, latency, catch-up and a move with round trips of 0, 2 and 30 ms between the nodes. Needs Python. BIN skips the build.
bench-delay:
	$(if $(BIN),,cargo build --release --locked)
	$(COMPARISON) benches/comparison/delay.py $(ARGS)

# One replica stream and four, and writes beside a move, with 10 MB/s per connection. Needs Python. BIN skips the build.
bench-streams:
	$(if $(BIN),,cargo build --release --locked)
	$(COMPARISON) benches/comparison/streams.py $(ARGS)

# A cluster link beside MirrorMaker 2: rate per core, lag, cut-over and memory. Needs Python, Java and Maven. BIN skips the build.
bench-link:
	$(if $(BIN),,cargo build --release --locked)
	$(subst tests/support/launcher,tests/support/launcher:tests/link,$(COMPARISON)) benches/comparison/link.py $(ARGS)

# A fail-back by truncation, and a rollback and a promotion with a distant Kafka. Needs Python, Java and Maven. BIN skips the build.
bench-fail-back:
	$(if $(BIN),,cargo build --release --locked)
	$(subst tests/support/launcher,tests/support/launcher:tests/link,$(COMPARISON)) benches/comparison/fail_back.py $(ARGS)

# Tiered storage beside Apache Kafka: a new replica, produce latency, cold reads and memory. Needs Python, Java and Maven. BIN skips the build.
bench-tier:
	$(if $(BIN),,cargo build --release --locked)
	$(subst tests/support/launcher,tests/support/launcher:tests/link:.,$(COMPARISON)) benches/comparison/tier.py $(ARGS)

# Partial faults of hosts, as stock clients see them, beside Apache Kafka. Needs root, Python, Java, Maven and Go. BIN skips the build.
HOSTS = $(subst tests/support/launcher,tests/support/launcher:tests/link:tests/memory:benches/comparison,$(COMPARISON))
bench-faults:
	$(if $(BIN),,cargo build --release --locked)
	$(HOSTS) benches/hosts/faults.py $(ARGS)

# How long librdkafka and Java pause when a leader is killed. Needs Python, Java and Maven. BIN skips the build.
bench-kills:
	$(if $(BIN),,cargo build --release --locked)
	$(HOSTS) benches/hosts/kills.py $(ARGS)

# The cost of durability when each node has its own device with a fixed sync time. Needs root and Python. BIN skips the build.
bench-devices:
	$(if $(BIN),,cargo build --release --locked)
	$(COMPARISON) benches/comparison/devices.py $(ARGS)

# Instructions and system calls per produce, fetch and transaction. Needs Python and Valgrind. BIN skips the build.
bench-counts:
	$(if $(BIN),,cargo build --release --locked)
	$(COMPARISON) benches/comparison/counts.py $(ARGS)

# The restart of a node that is killed just after large writes. Needs Python. BIN skips the build.
bench-restart:
	$(if $(BIN),,cargo build --release --locked)
	$(COMPARISON) benches/comparison/restart.py $(ARGS)

# An hour of short-lived topics, groups, producers and connections. Fails unless memory and files level off. BIN skips the build.
churn:
	$(if $(BIN),,cargo build --release --locked)
	$(HOSTS) benches/hosts/churn.py $(ARGS)

# Kafka's share-consumer-perf against Kontiki and Apache Kafka. Needs Java and Maven. ARGS=kontiki runs one system.
bench-share-groups:
	cargo build --release --locked
	benches/share-groups target/release/kontiki $(ARGS)

# The cost of 10,000 ACLs, also with roles, and the accuracy of byte quotas. ARGS=acls, ARGS=roles or ARGS=quotas runs one part.
bench-security:
	cargo bench --locked --package kontiki --bench security -- $(ARGS)

# Produce latency beside a cold reader and beside 5,000 idle connections. ARGS=cold or ARGS=idle runs one part.
bench-neighbours:
	cargo bench --locked --package kontiki --bench neighbours -- $(ARGS)

# Searches through 1 GB against `kontiki consume`, and produce latency beside them. Fails above twice either. MB=N takes another size.
bench-search:
	cargo bench --locked --package kontiki --bench neighbours -- search $(ARGS)

# Failover, recovery and memory with 100,000 idle partitions. ARGS=N takes another number.
bench-scale:
	cargo bench --locked --package kontiki --bench scale -- $(ARGS)

# Compaction of 1 GB with ten million keys: rate beside a plain copy, and memory.
bench-compaction:
	cargo bench --locked --package kontiki --bench compaction

# From start to exit of `kontiki dev -- true`, and `kontiki apply` of a large file. Needs Python. BIN skips the build.
bench-dev:
	$(if $(BIN),,cargo build --release --locked)
	python3 benches/dev.py '$(abspath $(or $(BIN),$(or $(CARGO_TARGET_DIR),target)/release/kontiki))'

# The schema registry: load, latency, the cost of validation and a killed leader. ARGS=kills runs one part. Needs Python. BIN skips the build.
bench-registry:
	$(if $(BIN),,cargo build --release --locked)
	$(subst tests/support/launcher,tests/support/launcher:tests/registry,$(COMPARISON)) benches/comparison/registry.py $(ARGS)

# Deletes and undeletes a topic of 1,000 partitions, and one of 5 GB. Needs Python and 16 GB of disk. BIN skips the build.
# BASE names the binary of an earlier release, to compare the deletions.
bench-undelete:
	$(if $(BIN),,cargo build --release --locked)
	python3 benches/undelete.py '$(abspath $(or $(BIN),$(or $(CARGO_TARGET_DIR),target)/release/kontiki))' $(BASE)

# The time, CPU and memory that thousands of deleted topics cost a node. ARGS=memory runs one part. Needs Python. BIN skips the build.
bench-deleted:
	$(if $(BIN),,cargo build --release --locked)
	$(HOSTS) benches/hosts/deleted.py $(ARGS)

# An admin request that a broker forwards to the controller. Needs Python. BIN skips the build, and BASE names another binary.
bench-forward:
	$(if $(BIN),,cargo build --release --locked)
	python3 benches/forward.py '$(abspath $(or $(BIN),$(or $(CARGO_TARGET_DIR),target)/release/kontiki))' $(BASE)

# Memory under a million client ids, and the times of `client list` and `group list --lag`. ARGS='--scale 0.02' makes it smaller.
# Needs Python. BIN skips the build.
bench-usage:
	$(if $(BIN),,cargo build --release --locked)
	$(subst tests/support/launcher,tests/support/launcher:tests/memory:benches/hosts,$(COMPARISON)) benches/usage.py $(ARGS)
