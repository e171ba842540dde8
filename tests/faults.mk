# Fault tests: the simulator, disks, kills and damaged files.

.PHONY: sim drill test-disk test-namespaces power-loss quiet-run kill-rounds damage crash share-drill kafka-power-loss memory-test

# Without --package, the test hooks of all members would be in the binary.
RELEASE_TEST = cargo test --release --locked --package kontiki

# Whole clusters in one thread, in virtual time: N seeds from SEED on; SEED alone runs one and tells what happened.
# WORKLOAD=mixed runs whole brokers against the reference model.
SIM = nice cargo test --locked --profile simulation --package kontiki-sim --features simulation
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

# Disks that fail under three real processes: power loss, errors, full, read-only, hanging. Needs root, loop devices,
# e2fsprogs and xfsprogs; fails where this machine cannot do that.
test-disk:
	cargo test --locked --test disk -- --test-threads 2 $(ARGS)

# Three controllers and three brokers, with inside and outside clients in separate network namespaces. Needs root and iproute2.
test-namespaces:
	$(WITH_BIN) cargo test --locked --test namespaces -- --nocapture $(ARGS)

# Power loss of all three nodes at once, under load, ROUNDS times, on the release build.
ROUNDS ?= 50
power-loss:
	KONTIKI_POWER_ROUNDS=$(ROUNDS) $(RELEASE_TEST) --test disk power_loss -- --nocapture $(ARGS)

# Nothing may happen for MINUTES with every core busy and disks that stall for a second: no election, fencing, demotion or ISR change.
MINUTES ?= 30
quiet-run:
	KONTIKI_QUIET_MINUTES=$(MINUTES) $(RELEASE_TEST) --features long-tests --test disk quiet -- --nocapture $(ARGS)

# kill -9 of one node or all of them, under a load that changes, ROUNDS times, on the release build.
kill-rounds:
	KONTIKI_KILL_ROUNDS=$(ROUNDS) $(RELEASE_TEST) --test cluster kill_9 -- --nocapture $(ARGS)

# Damages one file or directory of one node and checks every replica: N seeds from SEED on; SEED alone runs one.
damage:
	KONTIKI_DAMAGE_SEED=$(SEED) KONTIKI_DAMAGE_SEEDS=$(or $(N),$(if $(SEED),1,200)) cargo test --locked --test cluster one_bad_file:: -- --nocapture $(ARGS)

# Crashes at the boundaries between operations on a disk that a tape recorded, and around compaction: CASES random histories.
# POINTS=all crashes a log after every operation instead of after 12 drawn ones.
CASES ?= 200
crash:
	CRASH_CASES=$(CASES) CRASH_POINTS=$(POINTS) cargo test --locked --lib $(ARGS) -- storage::tests::crash_test compaction_model_test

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

# Apache Kafka under the same checker: all brokers lose power at once. With its defaults it ends with what was lost; with
# ARGS=log.flush.interval.messages=1 nothing may be. Needs root, Java, Maven and Python.
kafka-power-loss:
	cargo build --release --locked
	tests/compat/power-loss/run target/release/kontiki $(ARGS)

# A node with 512 MiB under each form of overload. ARGS=fetches runs one. Needs Python and prlimit. BIN skips the build.
memory-test:
	$(if $(BIN),,cargo build --release --locked)
	BIN='$(abspath $(or $(BIN),$(or $(CARGO_TARGET_DIR),target)/release/kontiki))' PYTHONPATH=tests/support/launcher python3 -uB tests/memory/scenario.py $(ARGS)
