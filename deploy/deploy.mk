# Packages and images, and their tests.

.PHONY: dist install-test macos-check workflow-check deploy-test image image-test kubernetes-test kafka-examples-test arm-test

# A tarball, a .deb and a wheel for glibc 2.28, and the sources, in target/dist. Needs jq, Python, rustup and micromamba. BIN packs an existing binary.
dist:
	deploy/package/build

# Installs from git, the packaged crates, the tarball, the .deb and the wheel, and runs each. DIST or BIN saves the release build.
install-test:
	tests/install/run

# Type-checks the workspace and its tests for macOS. Needs jq and rustup.
macos-check:
	deploy/package/macos-check $(ARGS)

# Lints the release workflow. Needs actionlint and shellcheck, or micromamba.
workflow-check:
	deploy/package/workflow-check

# Lints deploy/ and starts nodes from its rendered settings. Needs root and the tools in docs/deployment.md.
deploy-test:
	tests/deploy/run $(ARGS)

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
kafka-examples-test:
	$(if $(BIN),,cargo build --release --locked)
	tests/deploy/kafka-examples $(or $(BIN),$(or $(CARGO_TARGET_DIR),target)/release/kontiki)

# Builds for aarch64, and runs three nodes under qemu-user through kills. BIN, for this machine, is the client and reads their files.
arm-test:
	tests/arm/run
