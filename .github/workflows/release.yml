# For a tag such as v0.4.0: builds and tests the packages and images, and attaches them to a draft release.
name: release

on:
  push:
    tags: ["v[0-9]*"]
  # A trial, which makes no release.
  workflow_dispatch:

permissions:
  contents: read

defaults:
  run:
    shell: bash

jobs:
  build:
    strategy:
      fail-fast: false
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm, macos-15, macos-15-intel]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 180
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false

      - name: Install Rust
        run: |
          rust=$(sed -n 's/^rust-version = "\(.*\)"/\1/p' Cargo.toml)
          rustup toolchain install "$rust" --profile minimal --component llvm-tools
          rustup default "$rust"

      - name: Compare the tag with the version
        if: github.ref_type == 'tag'
        run: |
          id=$(cargo pkgid kontiki)
          if [ "$GITHUB_REF_NAME" != "v${id##*[#@]}" ]; then
            echo "::error::The tag is $GITHUB_REF_NAME, but Cargo.toml has version ${id##*[#@]}"
            exit 1
          fi

      - uses: mamba-org/setup-micromamba@v2
        if: runner.os == 'Linux'

      - name: Install GNU tools
        if: runner.os == 'macOS'
        run: |
          brew install bash coreutils gnu-tar
          for package in coreutils gnu-tar; do
            echo "$(brew --prefix "$package")/libexec/gnubin" >>"$GITHUB_PATH"
          done

      - run: make dist

      - name: Install each package and replicate a record
        env:
          METHODS: ${{ runner.os == 'Linux' && 'tarball deb wheel glibc' || 'tarball wheel' }}
        run: make install-test DIST=target/dist

      - name: Build the image from the tarball's binary
        if: runner.os == 'Linux'
        run: |
          files=$RUNNER_TEMP/files
          mkdir "$files"
          tar -C "$files" --strip-components=1 -xf target/dist/*-linux-gnu.tar.gz
          mv "$files"/bin/kontiki "$files"/share/doc/kontiki/{LICENSE,THIRD-PARTY-NOTICES} "$files"
          version=$("$files/kontiki" --version | cut -d' ' -f2)
          docker build --file deploy/Containerfile --build-context "files=$files" \
            --label "org.opencontainers.image.version=$version" --tag "kontiki:$version" .
          docker run --rm "kontiki:$version" --version
          docker save "kontiki:$version" | gzip >"target/dist/kontiki-$version-$(uname -m).image.tar.gz"

      - name: Keep one source archive
        if: matrix.runner != 'ubuntu-24.04'
        run: rm target/dist/*-source.tar.gz

      - uses: actions/upload-artifact@v6
        with:
          name: ${{ matrix.runner }}
          path: target/dist/kontiki*
          if-no-files-found: error

  draft:
    if: github.event_name == 'push'
    needs: build
    runs-on: ubuntu-24.04
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v7
        with:
          merge-multiple: true

      - name: Create the draft release
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
        run: |
          sha256sum kontiki* >SHA256SUMS
          gh release create "$GITHUB_REF_NAME" --draft --verify-tag --generate-notes kontiki* SHA256SUMS
