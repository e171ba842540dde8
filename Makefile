# Needs Rust (see rust-version in Cargo.toml) and a C compiler, nothing else. ARGS goes to the command that a target runs.

.PHONY: run test lint upgrade-test test-disk test-namespaces power-loss kill-rounds damage quiet-run check fix raft-test cluster chaos failover kafka-power-loss bench bench-groups bench-storage bench-compaction fuzz fuzz-target doc clean crash start-time sim drill share-drill compat exactly-once

# Three nodes on localhost, in the foreground. Ctrl-C stops them. `make run ARGS="--ephemeral"`.
run: toolchain
	@[ -x '$(or $(CARGO_TARGET_DIR),target)/release/kontiki' ] || \
	echo 'The first build takes about 11 to 22 minutes on two cores, and 5 GB of memory. Later starts take a second.' >&2
	cargo run --release --locked -- dev $(ARGS)

# Stops with one sentence if Rust is missing or too old, or the C compiler is missing.
RUST_MIN = $(shell sed -n 's/^rust-version = "\(.*\)"/\1/p' Cargo.toml)
RUST_FOUND = $(shell cargo --version >/dev/null 2>&1 && rustc --version 2>/dev/null | cut -d' ' -f2)
RUST_OLDER = $(shell printf '%s\n' $(RUST_MIN) $(RUST_FOUND) | sort -s -t. -k1,1n -k2,2n | head -n 1)
.PHONY: toolchain
toolchain:
	$(if $(RUST_FOUND),,$(error Kontiki needs Rust $(RUST_MIN) or later: install it from https://rustup.rs))
	$(if $(filter $(RUST_MIN),$(RUST_OLDER)),,$(error Kontiki needs Rust $(RUST_MIN) or later and found $(RUST_FOUND): run 'rustup update stable'))
	$(if $(shell $(CC) --version 2>/dev/null),,$(error Kontiki needs a C compiler and '$(CC)' does not run: install build-essential or Xcode's command line tools))

# Many tests wait for a disk or a time-out, so two more run at a time than there are cores.
export RUST_TEST_THREADS ?= $(shell echo $$(($$(getconf _NPROCESSORS_ONLN 2>/dev/null || echo 2) + 2)))

# Every test: units, properties, tidy, raft-tests, the cluster of real processes, examples, doc tests, and some seeds.
test: toolchain
	cargo test --locked --no-fail-fast $(ARGS)
	cargo test --locked --features simulation --test sim

# The unit tests of `storage` and the layers below it, without compiling the rest. `make unit-lower ARGS=storage::journal`.
.PHONY: unit-lower
unit-lower:
	cargo test --locked --lib --features lower-layers $(ARGS)

# The unit tests of the modules that have code for systems other than Linux, with that code.
.PHONY: portable-test
portable-test:
	cargo test --locked --lib --features portable -- $(or $(ARGS),storage:: net:: server:: node:: broker::membership:: cli::doctor::)

# rustfmt and clippy on the files added since 57761fd, tests included. Any warning fails.
lint:
	.ci/lint

# Every suite that CI leaves out, against one release binary or BIN. SUITES selects some; ARGS=--install only installs.
.PHONY: release-check api-check
release-check:
	tests/release/run $(ARGS)

# cargo-semver-checks against e642f39: a breaking change to the Rust API fails, whatever the version number says.
api-check:
	tests/api-check/run

# The Rust harness starts this binary instead of the debug build, if BIN names one.
WITH_BIN = $(if $(BIN),KONTIKI_NEW_BIN='$(abspath $(BIN))')

# Rolling upgrades under load from 57761fd and from e642f39, to BIN or a debug build. See tests/upgrade/build-old.
upgrade-test:
	first=$$(tests/upgrade/build-old 57761fd) && second=$$(tests/upgrade/build-old e642f39) && \
	KONTIKI_OLD_BIN=$$first KONTIKI_LEVEL_5_BIN=$$second $(WITH_BIN) \
	cargo test --locked --test upgrade -- rolling:: --test-threads 1 --nocapture $(ARGS)

# Whole clusters in one thread, in virtual time: N seeds from SEED on; SEED alone runs one and tells what happened.
# WORKLOAD=mixed runs whole brokers against the reference model.
SIM = nice cargo test --locked --config profile.dev.package.kontiki.opt-level=2 --features simulation --test sim
sim:
	SEED=$(SEED) N=$(if $(SEED),$(N),$(or $(N),20000)) $(SIM)

# Known old bugs, put back one at a time: each must be found within N seeds. DRILL names one.
# The simulator has no backups, log directories or small disks, so `kontiki chaos` must find these three.
CHAOS_DRILLS = RestoreOverwritesDefaults LoseEmptyReplicas MoveIntoReservedSpace
drill: OF_CHAOS = $(if $(DRILL),$(filter $(DRILL),$(CHAOS_DRILLS)),$(CHAOS_DRILLS))
drill:
	$(if $(filter $(DRILL),$(CHAOS_DRILLS)),,DRILL=$(or $(DRILL),1) N=$(N) $(SIM))
	$(if $(OF_CHAOS),cargo build --locked --features mutants --bin kontiki)
	$(if $(OF_CHAOS),N=$(N) tests/drill/run '$(or $(CARGO_TARGET_DIR),target)' $(OF_CHAOS))

# Disks that fail under three real processes: power loss, errors, full, read-only, hanging. Needs root, loop devices and
# e2fsprogs; fails where this machine cannot do that.
test-disk:
	cargo test --locked --test disk -- --test-threads 2 $(ARGS)

# Three controllers and three brokers, with inside and outside clients in separate network namespaces. Needs root and iproute2.
test-namespaces:
	$(WITH_BIN) cargo test --locked --test namespaces -- --nocapture $(ARGS)

# Power loss of all three nodes at once, under load, ROUNDS times, on the release build.
ROUNDS ?= 50
power-loss:
	KONTIKI_POWER_ROUNDS=$(ROUNDS) cargo test --release --locked --test disk power_loss -- --nocapture $(ARGS)

# Nothing may happen for MINUTES with every core busy and disks that stall for a second: no election, fencing or ISR change.
MINUTES ?= 30
quiet-run:
	KONTIKI_QUIET_MINUTES=$(MINUTES) cargo test --release --locked --features long-tests --test disk quiet -- --nocapture $(ARGS)

# kill -9 of one node or all of them, under a load that changes, ROUNDS times, on the release build.
kill-rounds:
	KONTIKI_KILL_ROUNDS=$(ROUNDS) cargo test --release --locked --test cluster kill_9 -- --nocapture $(ARGS)

# Damages one file or directory of one node and checks every replica: N seeds from SEED on; SEED alone runs one.
damage:
	KONTIKI_DAMAGE_SEED=$(SEED) KONTIKI_DAMAGE_SEEDS=$(or $(N),$(if $(SEED),1,200)) cargo test --locked --test cluster one_bad_file:: -- --nocapture $(ARGS)

# All that must hold before a change lands. Writes nothing but the build.
check:
	cargo fmt --all --check
	cargo clippy --locked --all-targets -- -D warnings
	cargo clippy --locked --features long-tests --test disk -- -D warnings
	cargo clippy --locked --features simulation --lib --test sim -- -D warnings
	RUSTDOCFLAGS="-D warnings" cargo doc --locked --no-deps
	cargo test --locked --no-fail-fast
	cargo test --locked --features simulation --test sim
	@if cargo deny --version >/dev/null 2>&1; then cargo deny --locked check; \
	else echo "make check: cargo-deny is not installed, licences and advisories were NOT checked (cargo install cargo-deny)"; fi

# What a machine can mend by itself.
fix:
	cargo clippy --fix --allow-dirty --allow-staged --all-targets
	cargo fmt --all

# The metadata quorum: openraft's storage suite on our store, elections, membership, snapshots, restarts, invariants.
raft-test:
	cargo test --locked --test raft-tests $(ARGS)

# Three real processes, real sockets, real kills. `make cluster ARGS=rolling_restart` runs one scenario.
cluster:
	cargo test --locked --test cluster $(ARGS)

# Crashes at the boundaries between operations on a disk that a tape recorded, and around compaction: CASES random histories.
# POINTS=all crashes a log after every operation instead of after 12 drawn ones.
CASES ?= 200
crash:
	CRASH_CASES=$(CASES) CRASH_POINTS=$(POINTS) cargo test --locked --lib $(ARGS) -- storage::tests::crash_test compaction_model_test

# How long a log directory takes to open: 10,000 partitions, and 3 GiB in one.
start-time:
	cargo test --release --locked --features long-tests --lib storage::tests::start_time -- --nocapture --test-threads 1

# Random faults under load for DURATION, on the release build, and the verdict of the checker. SEED draws them again.
# LINK=1 runs the mixed workload with a second cluster that mirrors the first.
DURATION ?= 5m
chaos:
	cargo run --release --locked -- chaos --duration $(DURATION) $(if $(LINK),--workload mixed --link) $(if $(SEED),--seed $(SEED)) $(ARGS)

# The share workload against brokers with one known bug at a time. Fails unless the checker reports each bug's anomaly.
share-drill: BUILT = $(or $(CARGO_TARGET_DIR),target)
share-drill:
	cargo build --locked --features mutants --bin kontiki
	set -e; for pair in SkipShareStateWrite:resurrected SkipRecordsOnShareLoad:lost; do \
	  out=$(BUILT)/share-drill/$${pair%:*}; rm -rf $$out; mkdir -p $$out; \
	  KONTIKI_MUTANT=$${pair%:*} $(BUILT)/debug/kontiki chaos --workload share --faults kill --target leader --times 3 \
	    --rate 150 --out $$out $(ARGS) | tee $$out/verdict; \
	  grep -q VIOLATED $$out/verdict; grep -qw $${pair#*:} $$out/verdict; \
	done

# How long writers wait when the leader is killed, frozen or cut off, when it was the active controller too, and while all
# nodes are restarted one after the other: N times each, on the release build. Last lines of each run: medians and maxima.
FAILOVER = target/release/kontiki chaos --times $(or $(N),30) --workload queue --partitions 1 --producers 1 --rate 500 $(ARGS)
failover:
	cargo build --release --locked
	$(FAILOVER) --target leader --faults kill,pause,cut,rolling-restart
	$(FAILOVER) --target controller --faults kill

# Apache Kafka under the same checker: all brokers lose power at once. With its defaults it ends with what was lost; with
# ARGS=log.flush.interval.messages=1 nothing may be. Needs root, Java, Maven and Python.
kafka-power-loss:
	cargo build --release --locked
	tests/compat/power-loss/run target/release/kontiki $(ARGS)

# Clients of other people against the release build, and the programs in SWEEP (see the script). Needs Python, Java and Maven.
compat:
	$(if $(BIN),,cargo build --release --locked)
	tests/compat/run $(or $(BIN),target/release/kontiki)

# Java, librdkafka and franz-go with every kind of login; Kerberos and OAuth. Names the tools it lacks. BIN skips the build.
.PHONY: security-test
security-test:
	tests/security/run $(ARGS)

# The tutorial and the client programs, taken from the manual. Names the tools it lacks. BIN skips the build.
.PHONY: snippets-test
snippets-test:
	tests/snippets/run $(ARGS)

# Connect, MirrorMaker, Flink, Spark and others while nodes are killed. ARGS=flink runs one. Needs Java and Maven. BIN skips the build.
.PHONY: ecosystem
ecosystem:
	examples/integrations/run $(ARGS)

# Cluster links from Apache Kafka 4.4, 3.9 and 2.8. ARGS=4.4 runs one case. Needs Python, Java and Maven. BIN skips the build.
.PHONY: link-test
link-test:
	tests/link/run $(ARGS)

# Backups into SeaweedFS and Azurite. Needs Python, openssl, npm and micromamba. BIN skips the build.
.PHONY: bucket-test
bucket-test:
	tests/bucket/run

# Tiered storage in SeaweedFS, Azurite and a directory, and beside Apache Kafka. ARGS=azurite runs one case. Needs the tools of
# bucket-test and link-test. BIN skips the build.
.PHONY: tier-test
tier-test:
	tests/tier/run $(ARGS)

# Prometheus scrapes a real cluster, and the shipped alerts must fire. Needs root and prometheus. BIN skips the build.
.PHONY: alerts-test
alerts-test:
	tests/alerts/run

# A generated Python client scales a cluster under load, and schemathesis checks the API. Needs Python. BIN skips the build.
.PHONY: api-test
api-test:
	tests/api/run $(ARGS)

# A node with 512 MiB under each form of overload. ARGS=fetches runs one. Needs Python and prlimit. BIN skips the build.
.PHONY: memory-test
memory-test:
	$(if $(BIN),,cargo build --release --locked)
	BIN='$(abspath $(or $(BIN),$(or $(CARGO_TARGET_DIR),target)/release/kontiki))' PYTHONPATH=tests/support/launcher python3 -uB tests/memory/scenario.py $(ARGS)

# Every page of the web console in Chromium, against real clusters. Needs Node.js, chromium and nginx. BIN skips the build.
.PHONY: console-test
console-test:
	tests/console/run $(ARGS)

# Exactly once, while a node is killed every EVERY seconds: kafka-clients copy RECORDS, Kafka Streams counts words. Needs Java
# and Maven.
exactly-once:
	$(if $(BIN),,cargo build --release --locked)
	tests/compat/exactly-once/run $(or $(BIN),target/release/kontiki)

# Damaged batches, indexes, snapshots and segments, for SECONDS each. A failure prints its seed; SEED begins with it.
SECONDS ?= 60
fuzz:
	KONTIKI_FUZZ_SECONDS=$(SECONDS) KONTIKI_FUZZ_SEED=$(SEED) cargo test --release --locked --lib fuzz_ -- --nocapture $(ARGS)

# Coverage-guided fuzzing of one target of fuzz/ for SECONDS, with a limit on memory. Needs a C++ compiler.
TARGET ?= kafka_request
fuzz-target:
	command -v cargo-fuzz >/dev/null || cargo install --locked cargo-fuzz
	cargo fuzz run --sanitizer none $(TARGET) -- -max_total_time=$(SECONDS) -max_len=65536 $(ARGS)

# The same for each parser of security settings, files and login messages, or for those in PARSER. fuzz/seeds has their names.
.PHONY: fuzz-security
fuzz-security:
	set -e; for name in $(or $(PARSER),$(filter-out schema-%,$(notdir $(wildcard fuzz/seeds/*)))); do mkdir -p fuzz/corpus/$$name; \
	PARSER=$$name $(MAKE) fuzz-target TARGET=security_parser ARGS="-max_len=4096 $(ARGS) fuzz/corpus/$$name fuzz/seeds/$$name"; done

# The same for each decoder of records, with its schema.
.PHONY: fuzz-schemas
fuzz-schemas:
	$(MAKE) fuzz-security PARSER="$(notdir $(wildcard fuzz/seeds/schema-*))"

# What storage costs beside the least that could do its work. `make bench-storage ARGS=append` runs one part.
bench-storage:
	cargo bench --locked --bench storage -- $(ARGS)

# A replicated log and durable appends, as bare programs on the disk of TMPDIR. ARGS="100 x" selects rows. Linux only.
.PHONY: bench-floor
bench-floor: BUILT = $(or $(CARGO_TARGET_DIR),target)
bench-floor:
	rustc --edition 2024 -O --out-dir '$(BUILT)' --crate-name floor benches/floor/main.rs
	ulimit -n 2048 && '$(BUILT)/floor' '$(ARGS)'

# Throughput and latency of a three-node cluster on this machine, by our own client.
bench:
	cargo bench --locked --bench cluster $(ARGS)

# 1,000 groups with 10,000 members: idle cost, and rebalances of one; and how fast a coordinator loads a million offsets,
# which `make bench-groups ARGS=load` measures alone.
bench-groups:
	cargo bench --locked --bench groups -- $(ARGS)

# The same workloads against Kontiki and Apache Kafka, on one node and three. Needs Python, Java and Maven. BIN skips the build.
COMPARISON = BIN='$(abspath $(or $(BIN),$(or $(CARGO_TARGET_DIR),target)/release/kontiki))' PYTHONPATH=tests/support/launcher python3 -uB
.PHONY: bench-kafka bench-delay
bench-kafka:
	$(if $(BIN),,cargo build --release --locked)
	$(COMPARISON) benches/comparison/versus_kafka.py $(ARGS)

# Throughput, latency, catch-up and a move with round trips of 0, 2 and 30 ms between the nodes. Needs Python. BIN skips the build.
bench-delay:
	$(if $(BIN),,cargo build --release --locked)
	$(COMPARISON) benches/comparison/delay.py $(ARGS)

# A cluster link beside MirrorMaker 2: rate per core, lag, cut-over and memory. Needs Python, Java and Maven. BIN skips the build.
.PHONY: bench-link
bench-link:
	$(if $(BIN),,cargo build --release --locked)
	$(subst tests/support/launcher,tests/support/launcher:tests/link,$(COMPARISON)) benches/comparison/link.py $(ARGS)

# Tiered storage beside Apache Kafka: a new replica, produce latency, cold reads and memory. Needs Python, Java and Maven. BIN skips the build.
.PHONY: bench-tier
bench-tier:
	$(if $(BIN),,cargo build --release --locked)
	$(subst tests/support/launcher,tests/support/launcher:tests/link:.,$(COMPARISON)) benches/comparison/tier.py $(ARGS)

# Kafka's share-consumer-perf against Kontiki and Apache Kafka. Needs Java and Maven. ARGS=kontiki runs one system.
.PHONY: bench-share-groups
bench-share-groups:
	cargo build --release --locked
	benches/share-groups target/release/kontiki $(ARGS)

# The cost of 10,000 ACLs, and the accuracy of byte quotas. ARGS=acls or ARGS=quotas runs one part.
.PHONY: bench-security
bench-security:
	cargo bench --locked --bench security -- $(ARGS)

# Produce latency beside a cold reader and beside 5,000 idle connections. ARGS=cold or ARGS=idle runs one part.
.PHONY: bench-neighbours
bench-neighbours:
	cargo bench --locked --bench neighbours -- $(ARGS)

# Searches through 1 GB against `kontiki consume`, and produce latency beside them. Fails above twice either. MB=N takes another size.
.PHONY: bench-search
bench-search:
	cargo bench --locked --bench neighbours -- search $(ARGS)

# Failover, recovery and memory with 100,000 idle partitions. ARGS=N takes another number.
.PHONY: bench-scale
bench-scale:
	cargo bench --locked --bench scale -- $(ARGS)

# Compaction of 1 GB with ten million keys: rate beside a plain copy, and memory.
bench-compaction:
	cargo bench --locked --bench compaction

.PHONY: dist install-test deploy-test docs

# A tarball and a .deb in target/dist, built with LTO. Needs jq, and dpkg-dev for the .deb. BIN packs an existing binary.
dist:
	deploy/package/build

# Installs from git, the packaged crate, the tarball and the .deb, and runs each. `METHODS="tarball deb" BIN=...` compiles nothing.
install-test:
	tests/install/run

# Lints deploy/ and starts nodes from its rendered settings. Needs root and the tools in docs/deployment.md.
deploy-test:
	tests/deploy/run $(ARGS)

.PHONY: image image-test kubernetes-test

# An OCI archive in target/dist, without Docker or a registry. Needs root, buildah and mmdebstrap. BIN packs an existing binary.
image:
	deploy/image/build

# Three containers of that image replicate a record through a kill. Also needs runc and umoci. IMAGE tests an existing archive.
image-test:
	tests/image/run $(ARGS)

# Installs, upgrades and scales the chart on a real control plane. Needs root and the tools in docs/deployment.md.
kubernetes-test:
	tests/deploy/run-kubernetes $(ARGS)

# The secured examples of Kafka's image and of Bitnami's chart replicate a record. Needs openssl. BIN skips the build.
.PHONY: kafka-examples-test
kafka-examples-test:
	$(if $(BIN),,cargo build --release --locked)
	tests/deploy/kafka-examples $(or $(BIN),$(or $(CARGO_TARGET_DIR),target)/release/kontiki)

# Builds for aarch64, and runs three nodes under qemu-user through kills. BIN, for this machine, is the client and reads their files.
.PHONY: arm-test
arm-test:
	tests/arm/run

# Rewrites the generated pages in docs/.
docs:
	KONTIKI_DOCS=write cargo test --locked --lib generated_docs_

doc:
	cargo doc --locked --no-deps

clean:
	cargo clean
