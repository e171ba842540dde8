# Needs Rust (see rust-version in Cargo.toml) and a C compiler, nothing else. ARGS goes to the command that a target runs.

.PHONY: run toolchain help test test-all test-features test-slow unit portable-test lint check fix raft-test cluster chaos docs doc clean

# The memory of this machine, or the limit of its container. `make run MEMORY_MB=4096` uses less.
MEMORY_MB ?= $(shell { cat /sys/fs/cgroup/memory.max /sys/fs/cgroup/memory/memory.limit_in_bytes; sysctl -n hw.memsize; \
  awk '/^MemTotal/ { printf "%.0f\n", $$2 * 1024 }' /proc/meminfo; } 2>/dev/null | \
  awk '/^[0-9]+$$/ && (!least || $$1 < least) { least = $$1 } END { printf "%d", least ? least / 1048576 : 8192 }')
CORES ?= $(shell nproc 2>/dev/null || getconf _NPROCESSORS_ONLN 2>/dev/null || echo 2)
# $(call jobs,WANTED,MB,BASE_MB): how many of the wanted jobs fit, if each takes MB on top of BASE_MB.
jobs = $(shell fit=$$((($(MEMORY_MB) - $(3)) / $(2))); echo $$((fit < 1 ? 1 : fit < $(1) ? fit : $(1))))
# The binary's crates form a chain, so further jobs are mostly threads of one compiler. Test programs compile side by side.
BINARY_JOBS := $(or $(CARGO_BUILD_JOBS),$(call jobs,$(CORES),512,3072))
export CARGO_BUILD_JOBS := $(or $(CARGO_BUILD_JOBS),$(call jobs,$(CORES),2048,1024))
run chaos: CARGO_BUILD_JOBS := $(BINARY_JOBS)
# Many tests wait for a disk or a time-out, so two more run at a time than there are cores.
export RUST_TEST_THREADS := $(or $(RUST_TEST_THREADS),$(call jobs,$(CORES) + 2,768,1024))

# Three nodes on localhost, in the foreground. Ctrl-C stops them. `make run ARGS="--ephemeral"`.
run: toolchain
	@[ -x '$(or $(CARGO_TARGET_DIR),target)/release/kontiki' ] || \
	echo 'The first build takes about 15 minutes on two fast cores, and up to 4 GB of memory. Later starts take a second.' >&2
	cargo run --release --locked -- dev $(ARGS)

# Lists the targets.
help:
	@awk 'FNR == 1 { print (NR == 1 ? "Everyday targets." : "\n" substr($$0, 3)) } /^$$/ { text = "" } \
	  /^# / { text = text substr($$0, 3) " " } /^[a-z-]+:/ && text { sub(/\. .*/, "", text); sub(/:.*/, ""); \
	  printf "  %-20s %s\n", $$0, text; text = "" }' $(MAKEFILE_LIST)

# Stops with one sentence if Rust is missing or too old, or the C compiler is missing.
RUST_MIN = $(shell sed -n 's/^rust-version = "\(.*\)"/\1/p' Cargo.toml)
RUST_FOUND = $(shell cargo --version >/dev/null 2>&1 && rustc --version 2>/dev/null | cut -d' ' -f2)
RUST_OLDER = $(shell printf '%s\n' $(RUST_MIN) $(RUST_FOUND) | sort -s -t. -k1,1n -k2,2n | head -n 1)
toolchain:
	$(if $(RUST_FOUND),,$(error Kontiki needs Rust $(RUST_MIN) or later: install it from https://rustup.rs))
	$(if $(filter $(RUST_MIN),$(RUST_OLDER)),,$(error Kontiki needs Rust $(RUST_MIN) or later and found $(RUST_FOUND): run 'rustup update stable'))
	$(if $(shell $(CC) --version 2>/dev/null),,$(error Kontiki needs a C compiler and '$(CC)' does not run: install build-essential or Xcode's command line tools))

# The tests to run after a change: unit, property, Raft, protocol and format tests, and a real cluster for each feature.
# With ARGS, it runs `cargo test ARGS`, which selects from all scenarios.
test: toolchain
	$(if $(ARGS),cargo test --locked --no-fail-fast $(ARGS),tests/run quick)

# `make test`, and then `make test-slow`.
test-all: test
	$(MAKE) test-slow

FEATURE_SCENARIOS = readme:: roles::manual:: chaos_mixed:: chaos::the_command_breaks chaos_partial::writes_go_on safe_to_stop:: users:: \
  dev_secure::the_printed_commands lost_files::a_replica_that_lost_files tools::a_directory_of_kafka
# The part of `make test-slow` that CI runs. It has the README's commands, examples, doc tests, the model test on a real
# cluster, and one scenario for each feature that is too slow for `make test`. Needs curl.
test-features: toolchain
	tests/run only $(FEATURE_SCENARIOS)
	cargo test --locked --examples
	cargo test --locked --doc

# The other cluster scenarios, the README's commands, examples, doc tests, and some seeds of the simulator. Needs curl.
test-slow: toolchain
	tests/run slow
	cargo test --locked --examples
	cargo test --locked --doc
	cargo test --locked --workspace --features simulation --test sim

# Only unit tests. `make unit CRATE=storage ARGS=journal` builds none of the crates above that one.
unit:
	cargo test --locked --lib $(if $(CRATE),--package kontiki-$(CRATE),--bins) $(ARGS)

# The unit tests, with the code for systems other than Linux.
portable-test:
	cargo test --locked --lib --bins --no-fail-fast --features portable -- $(ARGS)

# rustfmt and clippy on the files added since 57761fd, tests included. Any warning fails.
lint:
	.ci/lint

# The Rust harness starts this binary instead of the debug build, if BIN names one.
WITH_BIN = $(if $(BIN),KONTIKI_NEW_BIN='$(abspath $(BIN))')

# All that must hold before a change lands. Writes nothing but the build.
check: lint
	RUSTDOCFLAGS="-D warnings" cargo doc --locked --no-deps --package kontiki --package kontiki-client
	$(MAKE) test-all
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

# Random faults under load for DURATION, on the release build, and the verdict of the checker. SEED draws them again.
# LINK=1 runs the mixed workload with a second cluster that mirrors the first.
DURATION ?= 5m
chaos:
	cargo run --release --locked -- chaos --duration $(DURATION) $(if $(LINK),--workload mixed --link) $(if $(SEED),--seed $(SEED)) $(ARGS)

# Rewrites the generated pages in docs/.
docs:
	KONTIKI_DOCS=write cargo test --locked --lib --bins generated_docs_

# The reference of the Rust API, in target/doc.
doc:
	cargo doc --locked --no-deps --package kontiki --package kontiki-client

# Removes all builds.
clean:
	cargo clean

include tests/faults.mk tests/compatibility.mk benches/benches.mk deploy/deploy.mk fuzz/fuzz.mk
