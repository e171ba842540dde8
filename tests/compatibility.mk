# Tests with earlier releases, other clients and other systems.

.PHONY: registry-test usage-test undelete-test application-test release-check upgrade-test compat security-test snippets-test ecosystem link-test differential-test bucket-test tier-test alerts-test api-test console-test sso-test exactly-once

# Every suite that CI leaves out, against one release binary or BIN. SUITES selects some; ARGS=--install only installs.
release-check:
	tests/release/run $(ARGS)

# Upgrades under load from each release, or only from the commit FROM, to BIN or a debug build.
upgrade-test:
	$(WITH_BIN) FROM='$(FROM)' tests/upgrade/run $(ARGS)

# Clients of other people against the release build, and the programs in SWEEP (see the script). Needs Python, Java and Maven.
compat:
	$(if $(BIN),,cargo build --release --locked)
	tests/compat/run $(or $(BIN),target/release/kontiki)

# Java, librdkafka and franz-go with every kind of login; Kerberos and OAuth. Names the tools it lacks. BIN skips the build.
security-test:
	tests/security/run $(ARGS)

# The tutorial, the everyday tasks and the client programs, taken from the manual. Names the tools it lacks. BIN skips the build.
snippets-test:
	tests/snippets/run $(ARGS)

# Connect, MirrorMaker, Flink, Spark and others while nodes are killed. ARGS=flink runs one. Needs Java and Maven. BIN skips the build.
ecosystem:
	examples/integrations/run $(ARGS)

# Cluster links from Apache Kafka 4.4, 3.9 and 2.8. ARGS=4.4 runs one case. Needs Python, Java and Maven. BIN skips the build.
link-test:
	tests/link/run $(ARGS)

# The same generated requests to Kontiki and Apache Kafka 4.4: N sequences from SEED. ARGS=topics runs one subject. Needs Python,
# Java and Maven. BIN skips the build.
differential-test:
	tests/differential/run $(ARGS)

# Backups into SeaweedFS and Azurite. Needs Python, openssl, npm and micromamba. BIN skips the build.
bucket-test:
	tests/bucket/run

# Tiered storage in SeaweedFS, Azurite and a directory, and beside Apache Kafka. ARGS=azurite runs one case. Needs the tools of
# bucket-test and link-test. BIN skips the build.
tier-test:
	tests/tier/run $(ARGS)

# Prometheus scrapes a real cluster, and the shipped alerts must fire. Needs root and prometheus. BIN skips the build.
alerts-test:
	tests/alerts/run

# A generated Python client scales a cluster under load, and schemathesis checks the API. Needs Python. BIN skips the build.
api-test:
	tests/api/run $(ARGS)

# Every page of the web console in Chromium, against real clusters. Needs Node.js, chromium and nginx. BIN skips the build.
console-test:
	tests/console/run $(ARGS)

# Console logins through Keycloak and oidc-provider, behind nginx. ARGS=keycloak runs one. Needs Java, Maven and the tools of
# console-test. BIN skips the build.
sso-test:
	tests/sso/run $(ARGS)

# Exactly once, while a node is killed every EVERY seconds: kafka-clients copy RECORDS, Kafka Streams counts words. Needs Java
# and Maven.
exactly-once:
	$(if $(BIN),,cargo build --release --locked)
	tests/compat/exactly-once/run $(or $(BIN),target/release/kontiki)

# The examples of docs/testing-applications.md, with faults and chaos. Needs Python, Go, Java and Maven. BIN skips the build.
application-test:
	tests/applications/run $(ARGS)

# The schema registry with three clients, a killed leader, Java's Avro and protoc. ARGS=franz runs one part. Needs Python, Go,
# Node.js, Java and Maven. BIN skips the build.
registry-test:
	tests/registry/run $(ARGS)

# The ranking and the bytes of `kontiki client list` with three clients, and a killed broker. ARGS=franz runs one client. Needs Python,
# Go, Java and Maven. BIN skips the build.
usage-test:
	tests/usage/run $(ARGS)

# Producers and groups of three clients while their topic is undeleted, created again and replaced. ARGS=franz runs one client. Needs
# Python, Go, Java and Maven. BIN skips the build.
undelete-test:
	tests/undelete/run $(ARGS)
