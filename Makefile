# Needs Rust (see rust-version in Cargo.toml) and a C compiler, nothing else. ARGS goes to the command that a target runs.

.PHONY: run toolchain test unit-lower portable-test lint check fix raft-test cluster chaos docs doc clean

# Three nodes on localhost, in the foreground. Ctrl-C stops them. `make run ARGS="--ephemeral"`.
run: toolchain
	@[ -x '$(or $(CARGO_TARGET_DIR),target)/release/kontiki' ] || \
	echo 'The first build takes about 11 to 22 minutes on two cores, and 5 GB of memory. Later starts take a second.' >&2
	cargo run --release --locked -- dev $(ARGS)

# Stops with one sentence if Rust is missing or too old, or the C compiler is missing.
RUST_MIN = $(shell sed -n 's/^rust-version = "\(.*\)"/\1/p' Cargo.toml)
RUST_FOUND = $(shell cargo --version >/dev/null 2>&1 && rustc --version 2>/dev/null | cut -d' ' -f2)
RUST_OLDER = $(shell printf '%s\n' $(RUST_MIN) $(RUST_FOUND) | sort -s -t. -k1,1n -k2,2n | head -n 1)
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
unit-lower:
	cargo test --locked --lib --features lower-layers $(ARGS)

# The unit tests of the modules that have code for systems other than Linux, with that code.
portable-test:
	cargo test --locked --lib --features portable -- $(or $(ARGS),storage:: net:: server:: node:: broker::membership:: cli::doctor::)

# rustfmt and clippy on the files added since 57761fd, tests included. Any warning fails.
lint:
	.ci/lint

# The Rust harness starts this binary instead of the debug build, if BIN names one.
WITH_BIN = $(if $(BIN),KONTIKI_NEW_BIN='$(abspath $(BIN))')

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

# Random faults under load for DURATION, on the release build, and the verdict of the checker. SEED draws them again.
# LINK=1 runs the mixed workload with a second cluster that mirrors the first.
DURATION ?= 5m
chaos:
	cargo run --release --locked -- chaos --duration $(DURATION) $(if $(LINK),--workload mixed --link) $(if $(SEED),--seed $(SEED)) $(ARGS)

# Rewrites the generated pages in docs/.
docs:
	KONTIKI_DOCS=write cargo test --locked --lib generated_docs_

doc:
	cargo doc --locked --no-deps

clean:
	cargo clean

include tests/faults.mk tests/compatibility.mk benches/benches.mk deploy/deploy.mk fuzz/fuzz.mk
