# CONTRIBUTING.md explains these targets. `make verify` writes only build output; `make fix` applies automatic fixes.
.DEFAULT_GOAL := help
.PHONY: help build deps verify check format lint docs tidy fix simulate conformance sanitize bench soak backends \
	compare corpus clients librdkafka tools

CARGO ?= cargo
# Always select the same packages, so that cargo resolves the same features for shared dependencies and builds each
# crate once.
TEST = $(CARGO) test --locked --workspace
# .config/nextest.toml has the tiers and the time limits.
NEXTEST = CARGO="$(shell command -v $(CARGO))" .deps/bin/cargo-nextest nextest run --locked --workspace
TARGET = $(or $(CARGO_TARGET_DIR),target)
SUDO = $(if $(filter 0,$(shell id -u)),,sudo)

help: ## this text
	@grep -E '^[a-z-]+:.*## ' $(MAKEFILE_LIST) | sed -E 's/:[^#]*## /\t/' | expand -t 15

build: ## the release binary
	$(CARGO) build --release --locked --bin quorate

.PHONY: package package-test book
package: ## stripped binary, Debian package, static tarball, container images, SBOMs and checksums in target/dist (ARCH=aarch64 cross-compiles)
	$(if $(ARCH),packaging/cross.sh $(ARCH)) packaging/build.sh

package-test: ## runs clusters from the packages and the images without changing this machine, and installs from git; uses sudo
	$(MAKE) -j1 --keep-going test-packages test-images test-definitions test-install

.PHONY: test-packages test-images test-definitions test-install
test-packages:
	$(SUDO) packaging/test.sh

test-images:
	tests/install.sh testcontainers
	$(SUDO) packaging/image/test.sh target/dist/*-linux.oci.tar target/dist/*-tools.oci.tar

test-definitions:
	tests/install.sh compose
	$(SUDO) .deps/python/bin/python -B packaging/image/definitions/test.py target/dist/*-tools.oci.tar

test-install:
	packaging/test-install.sh

book: ## renders docs/ to target/book
	tests/install.sh mdbook
	.deps/bin/mdbook build docs

deps: ## installs the test dependencies (clients, etcd, jars) into .deps
	tests/install.sh

# Cargo chooses its own number of jobs for the test programs.
.PHONY: test-programs
test-programs:
	MAKEFLAGS= MFLAGS= $(TEST) --no-run

.PHONY: quick one test test-rest test-all
quick: ## unit tests, scenarios, tidy and ten seeds of the simulator; needs only cargo
	tests/install.sh nextest
	SIMULATION_SEEDS=0+10 $(NEXTEST) --profile quick --lib --bins --test tidy --test simulation

one: deps ## the tests whose names contain NAME, with their output
	$(NEXTEST) --no-capture -- $(or $(NAME),$(error run 'make one NAME=part_of_a_name'))

# The test programs are compiled during the downloads.
test: ## also real clusters on every backend, conformance, real clients and the main browser flows
	$(MAKE) -j2 deps test-programs
	python3 -B tests/releases/check_test.py
	$(NEXTEST) --profile main

# These repeat a test of the other tiers with a further backend or further clients, or test the simulator itself.
LONG = binary(planted) \
	| test(/^(matrix::each_client|clients::clients_and_tools_work_on_etcd|group_histories::.*_on_etcd)/) \
	| test(/^histories::no_.*_on_(etcd|openraft|the_raftrs_plugin)/) \
	| test(/^copied_disks::.*_on_(openraft|the_raftrs_plugin)/) \
	| test(/^transactions::copy_job::.*_on_(a_plugin|etcd|openraft)/) \
	| test(/^outage::((etcd|library|openraft)::without_enough|etcd::etcd_may_fail|all_controllers_.*_on_openraft)/) \
	| test(=the_oldest_etcd_passes_the_conformance_suite)
TIERED = binary(clusters) & test(/^tiered::/)
HAS_S3 = $(or $(wildcard .deps/bin/weed),$(shell command -v micromamba))
TIERED_IN_REST = $(if $(HAS_S3),test(/^tiered::tour::a_cluster/),none())

test-rest: deps ## the slow tests that `make test` leaves out
	$(if $(HAS_S3),tests/install.sh seaweedfs,@echo "skipping the test against S3: its server needs micromamba" >&2)
	$(NEXTEST) --profile main --ignore-default-filter \
		--filterset 'not (default() | $(LONG) | $(TIERED) - $(TIERED_IN_REST))'
	$(TEST) --doc --exclude quorate-planted

test-all: test ## `make test` and `make test-rest`
	$(MAKE) test-rest

.PHONY: test-long tiered
test-long: deps ## repeats long tests on the further backends, runs every feature with every installed client, and finds the planted bugs
	$(NEXTEST) --filterset '$(LONG)'

tiered: test-programs ## tiered storage on an S3 server, and compared with Apache Kafka; needs micromamba
	tests/install.sh tiered
	$(NEXTEST) --filterset '$(TIERED)'
	$(TARGET)/debug/compare tiered

verify: test-all check ## the tests and the checks of CI

.PHONY: release-check
release-check: ## every suite that has not passed on this commit, and one table (SUITES="compare soak" selects some, SUITES=none only prints)
	@python3 -B tests/releases/check.py $(TARGET)/release-check $(SUITES)

check: ## formatting, lints, the chart, documentation, the public API, licences, tidiness
	$(MAKE) -j2 --output-sync=recurse check-rust check-others

.PHONY: check-rust check-others
check-rust:
	$(MAKE) -j1 format lint docs api tidy

check-others:
	$(MAKE) -j1 lint-others chart deny

format:
	$(CARGO) fmt --all --check
	rustfmt --check --edition 2024 consensus/protoc/*/lib.rs

lint:
	$(CARGO) clippy --locked --workspace --all-targets --test ecosystem --test rolling_upgrade -- -D warnings

.PHONY: lint-others
lint-others: ## lints Python, Go, shell and JavaScript
	tests/install.sh lint
	tests/lint/run.sh

.PHONY: chart
chart: ## lints the Helm chart, and checks what it renders and refuses
	tests/install.sh helm
	packaging/helm/test.sh

docs:
	RUSTDOCFLAGS="-D warnings -A rustdoc::private_intra_doc_links" $(CARGO) doc --locked --workspace --no-deps

.PHONY: api record-api deny
api: ## compares the public API of the library crates with the last release
	cd tests/releases/programs && sha256sum --check --quiet SHA256SUMS
	python3 -B tests/releases/api/compare_test.py
	python3 -B tests/releases/api/main.py check $(LAST_RELEASE)

record-api: ## records the public API of LAST_RELEASE, whose code must be checked out
	python3 -B tests/releases/api/main.py record $(LAST_RELEASE)

deny: ## checks the licences and the sources of the dependencies
	tests/install.sh lint
	.deps/bin/cargo-deny --locked --workspace check licenses sources

tidy:
	$(TEST) --test tidy

fix: ## formats, and applies clippy's suggestions
	$(CARGO) fmt --all
	$(CARGO) clippy --workspace --all-targets --fix --allow-dirty --allow-staged

simulate: ## 2,000 fresh seeds of the simulator (FIRST_SEED=N repeats a run)
	SIMULATION_SEEDS=$(or $(FIRST_SEED),$$(date +%s))+2000 $(TEST) --test simulation no_invariant -- --nocapture

conformance: deps ## the full list of the conformance suite on every backend
	$(TEST) --no-run
	$(TEST) --test conformance --test in_process --test raft
	CONFORMANCE=full $(TEST) --test processes -- --nocapture

# The sanitizer checks the C code, and the host's copies of borrowed C buffers, because both use the same heap.
# Leak detection is off: a host never unloads a library, and leaks a node whose entry point does not return.
CHECKED = env LD_PRELOAD=$(shell cc -print-file-name=libasan.so) ASAN_OPTIONS=detect_leaks=0
CHECK = $(CARGO) test --locked --config "target.'cfg(all())'.runner = '$(CHECKED)'"
# Rust code on both sides of the interface is checked by the runtime that the toolchain ships, which a stable compiler
# uses only on request. The program exports its functions, so that the libraries it loads share them.
SANITIZED = RUSTC_BOOTSTRAP=1 RUSTFLAGS="-Zsanitizer=address -Clink-arg=-Wl,--export-dynamic" \
	ASAN_OPTIONS=detect_leaks=0 CARGO_TARGET_DIR=target/sanitized $(CARGO)
OF_THE_PLUGIN = --locked --target $(shell rustc -vV | sed -n 's/^host: //p') -p quorate-consensus-plugin
sanitize: ## the plugin interface in Rust, and libraries in C, correct and hostile, under AddressSanitizer
	$(SANITIZED) build $(OF_THE_PLUGIN) --example panics
	$(SANITIZED) test $(OF_THE_PLUGIN) --lib --test blocked_entries --test hostile --test panics
	SANITIZE=address,undefined $(CHECK) -p quorate-consensus-plugin --test blocked_entries --test hostile
	SANITIZE=address,undefined $(CHECK) -p quorate-tests --test in_process shared_folder_in_c

clients: ## every feature with thirteen clients (CLIENTS="kcat sarama" selects some); writes docs/clients.md
	tests/install.sh clients
	CLIENTS="$(or $(CLIENTS),all)" UPDATE_DOCS=1 $(TEST) --test cli --test clusters matrix:: -- --nocapture

# `--test cli` builds the broker with the same features as `make test`.
ECOSYSTEM = $(TEST) --test cli --test ecosystem -- --nocapture --test-threads 1
librdkafka: ## librdkafka's test suite (CASES="0030 0081" selects cases, BROKER=kafka runs them on Apache Kafka)
	tests/install.sh librdkafka
	$(ECOSYSTEM) librdkafka

tools: deps ## Kafka's command line tools, `quorate tool` against them, and MirrorMaker 2 between Apache Kafka and Quorate
	$(ECOSYSTEM) follow_their_transcripts
	$(ECOSYSTEM) served_tools::
	$(ECOSYSTEM) exports_divide
	tests/install.sh mirror-maker
	$(ECOSYSTEM) mirror_maker

.PHONY: certificates
certificates: deps ## compares the verdicts on generated certificates with a broker and a client of Apache Kafka
	$(ECOSYSTEM) certificates::

.PHONY: kerberos
kerberos: deps ## checks that Apache Kafka gives the verdicts that the Kerberos tests expect
	$(ECOSYSTEM) kerberos::

.PHONY: console-test screenshots
CONSOLE = $(TEST) --test cli --test clusters console::the_flows -- --nocapture
console-test: deps ## every browser flow of the console, open and secured (FLOWS=topics.spec.js selects some)
	CONSOLE_FLOWS="$(or $(FLOWS),spec.js)" $(CONSOLE)

screenshots: ## every page of the console in target/screenshots; writes docs/console.png
	tests/install.sh screenshots
	CONSOLE_FLOWS=--project=screenshots $(CONSOLE)

.PHONY: applications
APPLICATIONS ?= streams connect flink spring quix
applications: ## exactly-once applications under kills (APPLICATIONS="streams flink" selects some, BROKER=kafka runs Apache Kafka)
	tests/install.sh applications $(APPLICATIONS)
	$(ECOSYSTEM) $(addprefix applications::,$(APPLICATIONS))

.PHONY: queues
queues: deps ## the share consumers of Java and franz-go under kills (BROKER=kafka runs Apache Kafka), and a poison record
	$(ECOSYSTEM) share_groups::

.PHONY: schemas
schemas: ## exchanges records with confluent-kafka's serializers through Apicurio Registry
	tests/install.sh apicurio
	SCHEMA_REGISTRY=apicurio $(TEST) --test cli --test clusters serializers::

.PHONY: migration
migration: ## mirrors from Kafka 2.8, 3.9, 4.4 and Quorate, and back (NAME=streams selects tests, CLIENTS=all adds clients)
	tests/install.sh migration
	tests/install.sh applications streams flink
	$(if $(CLIENTS),tests/install.sh clients)
	$(ECOSYSTEM) $(or $(NAME),migration::)

.PHONY: upgrade
LAST_RELEASE = 4e628c7e
# The last release with a lower metadata version than this code.
OLDER_RELEASE = ff88fa7
release_binary = $(or $(abspath $($(1)_BINARY)),$$(tests/releases/build.sh $($(1))))
RELEASES = last=$(call release_binary,LAST_RELEASE) && older=$(call release_binary,OLDER_RELEASE)
upgrade: deps ## rolling upgrades under load from two releases, built from git unless LAST_RELEASE_BINARY and OLDER_RELEASE_BINARY name them
	$(RELEASES) && LAST_RELEASE_BINARY=$$last OLDER_RELEASE_BINARY=$$older \
		$(TEST) --test cli --test rolling_upgrade -- rolling_upgrade --nocapture --test-threads 1

.PHONY: kubernetes
kubernetes: ## the Helm chart on the control plane of Kubernetes, under load (NAME=etcd selects scenarios); uses sudo
	tests/install.sh kubernetes
	$(if $(BINARY),,$(TEST) --test cli --no-run)
	$(RELEASES) && $(SUDO) .deps/python/bin/python -B tests/kubernetes/main.py \
		--binary $(or $(BINARY),$(TARGET)/debug/quorate) --last-release-binary $$last --older-release-binary $$older $(ARGS) $(NAME)

.PHONY: arm
ARM = aarch64-unknown-linux-gnu
arm: ## kills three aarch64 nodes in turn under qemu-user, with a checked load (BINARY=… skips the build); uses sudo
	tests/install.sh arm
	$(if $(BINARY),,packaging/cross.sh aarch64 $(CARGO) build --locked --bin quorate --target $(ARM))
	$(SUDO) env PYTHONPATH=tests/power_cuts .deps/python/bin/python -B tests/arm/main.py \
		$(or $(BINARY),$(TARGET)/$(ARM)/debug/quorate)

.PHONY: power-cuts
power-cuts: ## cuts the power of a cluster on ext4 and XFS, on loop devices (ARGS="--cuts 50 --seed 1"); uses sudo
	tests/install.sh power-cuts
	$(if $(BINARY),,$(TEST) --test cli --no-run)
	$(SUDO) .deps/python/bin/python -B tests/power_cuts/main.py \
		--binary $(or $(BINARY),$(TARGET)/debug/quorate) $(ARGS)

compare: deps test-programs ## compares every version of every API with Apache Kafka from its jars (APIS="Fetch" selects APIs)
	$(TARGET)/debug/compare $(APIS)

corpus: deps test-programs ## records the requests of real clients as seeds for the fuzz test
	$(TARGET)/debug/corpus

# Cargo builds the programs of `tests` with any of its tests. The broker is built apart: with --workspace it would get their features,
# such as the clock of tokio that can be paused.
.PHONY: measured-programs
measured-programs:
	$(TEST) --test tidy --no-run
	$(CARGO) build --release --locked -p quorate-load --bin quorate-load $(if $(QUORATE_BINARY),,-p quorate --bin quorate)

OPTIMIZED = QUORATE_BINARY="$(abspath $(or $(QUORATE_BINARY),$(TARGET)/release/quorate))" \
	QUORATE_LOAD_BINARY="$(abspath $(or $(QUORATE_LOAD_BINARY),$(TARGET)/release/quorate-load))"
MEASURE = $(OPTIMIZED) $(TARGET)/debug/measure

bench: measured-programs ## compares with Apache Kafka on an idle machine and writes docs/performance.md (STEPS=quick selects steps)
	tests/install.sh bench
	$(if $(filter tiered,$(STEPS)),tests/install.sh seaweedfs)
	$(MEASURE) $(STEPS)

soak: deps measured-programs ## checks that memory, descriptors and latency stay flat under load for an hour (ARGS=--minutes=120)
	$(if $(HAS_S3),tests/install.sh seaweedfs,@echo "the bucket is a directory: the S3 server needs micromamba" >&2)
	$(MEASURE) soak $(ARGS)

.PHONY: scale
scale: ## measures the controller's decisions and plans for 200 brokers and 500,000 partitions
	$(CARGO) run --release --locked -p quorate-controller --example scale

backends: measured-programs ## measures the consensus backends and writes docs/performance.md (ARGS=load selects a part); keep the machine otherwise idle
	tests/install.sh bench
	$(CARGO) build --release --locked --examples $(addprefix -p quorate-consensus-,etcd openraft raftrs)
	$(OPTIMIZED) QUORATE_LIBRARIES="$(abspath $(TARGET)/release)" $(TARGET)/debug/backends $(ARGS)
