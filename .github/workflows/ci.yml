name: CI

on:
  push:
    branches: [main]
  pull_request:
  schedule:
    - cron: "17 2 * * *"

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.event_name }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  ci:
    runs-on: ubuntu-24.04
    timeout-minutes: 150
    strategy:
      fail-fast: false
      matrix:
        # Each night, fresh seeds and the longer suites.
        command: >-
          ${{ fromJSON(github.event_name == 'schedule'
          && '["make simulate", "make test-long", "make conformance", "make compare", "make tools queues", "make console-test",
          "make arm", "make package ARCH=aarch64 && make arm BINARY=target/aarch64-unknown-linux-musl/packages/quorate"]'
          || '[".ci/run", "make test-rest"]') }}
    container:
      # Debian, because tests/install.sh installs its packages. Its GCC knows C23, and Rust is the `rust-version` of Cargo.toml.
      image: rust:1.100-trixie
      # Tests mount small file systems, create network namespaces and attach strace. The init process reaps killed nodes.
      options: --privileged --init
    steps:
      - uses: actions/checkout@08c6903cd8c0fde910a37f88322edcfb5dd907a8 # v5.0.0
        with:
          persist-credentials: false
      - name: Prepare the container
        # The checkout belongs to the runner's user, and the tests run git in it as root.
        run: |
          git config --global --add safe.directory "$GITHUB_WORKSPACE"
          rustup component add clippy rustfmt
      - uses: actions/setup-go@d8cbb8045d7f43706b9177cceb36c1f91a6644d5 # v7.1.0
        with:
          go-version: "1.27"
          cache: false
      - uses: mamba-org/setup-micromamba@f457c30a868e4760d3a6fcea5f25dc655b8edf39 # v3.2.1
        with:
          micromamba-root-path: /opt/micromamba
          environment-name: languages
          create-args: python=3.14 nodejs=26 openjdk=25 maven
          init-shell: none
      - name: Put the languages in PATH, and update Maven
        working-directory: /opt
        run: |
          languages=/opt/micromamba/envs/languages/bin
          PATH="$languages:$PATH" mvn -q -B org.apache.maven.plugins:maven-dependency-plugin:3.11.0:unpack \
            -Dartifact=org.apache.maven:apache-maven:3.10.3:tar.gz:bin -DoutputDirectory=/opt -DmarkersDirectory=/opt
          printf '%s\n' "$languages" /opt/apache-maven-3.10.3/bin >>"$GITHUB_PATH"
      - name: Add the toolchain for Arm
        if: contains(matrix.command, 'make arm')
        run: |
          tests/install.sh arm
          apt-get install -y jq
          rustup target add aarch64-unknown-linux-gnu aarch64-unknown-linux-musl
      - run: ${{ matrix.command }}
