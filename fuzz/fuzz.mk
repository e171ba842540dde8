# Fuzzing.

.PHONY: fuzz fuzz-target fuzz-security fuzz-schemas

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
fuzz-security:
	set -e; for name in $(or $(PARSER),$(filter-out schema-%,$(notdir $(wildcard fuzz/seeds/*)))); do mkdir -p fuzz/corpus/$$name; \
	PARSER=$$name $(MAKE) fuzz-target TARGET=security_parser ARGS="-max_len=4096 $(ARGS) fuzz/corpus/$$name fuzz/seeds/$$name"; done

# The same for each decoder of records, with its schema, and for each parser of the schema registry.
fuzz-schemas:
	$(MAKE) fuzz-security PARSER="$(notdir $(wildcard fuzz/seeds/schema-*))"
