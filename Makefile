# Run `make help`. Cargo's target directory is outside the clone, and RocksDB is built only once.
# The `##` lines above a rule are its help text: a summary, then details. Each must fit in 78 columns.
SHELL := /bin/bash
.DEFAULT_GOAL := help

CACHE ?= $(HOME)/.cache/keelstone
export CARGO_TARGET_DIR ?= $(CACHE)/target
DIR ?= run
RUNTIME ?= auto
SEEDS ?= 1..60
SEEDS_SHORT ?= 1..60
SEED ?= 1
HOURS ?= 1
BEDS ?= 1
CHAOS ?= run/chaos
BIN := $(CARGO_TARGET_DIR)/debug
SCRIPTS := sim-tests/xtask/scripts
# For chaos/e2e/tool.
export KEELSTONE_E2E = $(abspath $(BIN))/keelstone-e2e
HELP := $(SCRIPTS)/help $(firstword $(MAKEFILE_LIST))

# COMPLETE=1 fails where a check cannot run on this machine; without it, the check is skipped and named (sim-tests/skip).
export COMPLETE ?=
# `make test` sets it once all is built: from then on only the docs take cargo's lock.
BUILT :=

# Builds RocksDB's library if it is not there, and tells cargo where it is. What a script prints is always assigned to a
# variable first: as an argument, of `export` too, the script's failure would be lost.
ROCKS := ROCKSDB_LIB_DIR="$$($(SCRIPTS)/rocksdb dev)" && export ROCKSDB_LIB_DIR ROCKSDB_STATIC=1
ROCKS_RELEASE := ROCKSDB_LIB_DIR="$$($(SCRIPTS)/rocksdb)" && export ROCKSDB_LIB_DIR ROCKSDB_STATIC=1
# The same for the etcd that the store is compared with.
WITH_ETCD := ETCD_FOLDER="$$($(SCRIPTS)/etcd etcd)"
WITH_GO_CLIENTS := GO_CLIENTS="$$($(SCRIPTS)/go-clients)"
IS_ROOT := $(filter 0,$(shell id -u))
# Only root can use what containers need.
DEPS_UP := deps-build $(if $(IS_ROOT),deps-run)
# Each chooses its own number of jobs, so it does not join its parent's job server. Variables reach it by the environment.
SUBMAKE := MAKEFLAGS= $(MAKE) --no-print-directory BUILT=$(BUILT)

# A target builds the programs that it runs and no more; `--workspace` keeps the features, so that nothing is built twice.
programs-without-rocksdb = $(if $(BUILT),true,cargo build --workspace $(addprefix --bin ,$(1)))
programs = $(if $(BUILT),true,$(ROCKS) && $(programs-without-rocksdb))
release-programs = $(ROCKS_RELEASE) && cargo build --release --workspace $(addprefix --bin ,$(1))

# `up` and `demo` use the profile that compiles fastest, and link its programs into $(BIN), where scripts expect them.
# A dev build replaces the links, and is used from then on (docs/decisions/0007-build-profiles.md).
HAS_DEV_BUILD = $(shell [ -f $(BIN)/keelstone ] && [ ! -L $(BIN)/keelstone ] && echo yes)
local-programs = $(if $(HAS_DEV_BUILD),$(programs),$(quick-programs))
# CFLAGS: lz4 asks for full optimization in every profile, and zstd for inlining.
quick-programs = ROCKSDB_LIB_DIR="$$($(SCRIPTS)/rocksdb quick)" && export ROCKSDB_LIB_DIR ROCKSDB_STATIC=1 && \
	CFLAGS="-O0 -g0 -Dalways_inline= $$CFLAGS" cargo build --profile quick --no-default-features \
		-p keelstone -p keelstone-chaos $(addprefix --bin ,$(1)) && \
	mkdir -p $(BIN) && ln -sf $(addprefix ../quick/,$(1)) $(BIN)

# Makes the targets $1, then counts and names what they skipped, also after a failure.
with-summary = export KEELSTONE_SKIPS=$(abspath $(CARGO_TARGET_DIR))/skips.txt && : >"$$KEELSTONE_SKIPS" && $(SUBMAKE) $(1); \
	status=$$?; echo; $(BIN)/keelstone-skip summary && [ $$status = 0 ] && echo "All checks that ran have passed." || \
	{ echo 'FAILED: see the output above the first line that contains "***"'; false; }

# No target is a file.
TARGET_NAMES := $(shell sed -nE 's/^([a-z][a-z0-9-]*):.*/\1/p' $(MAKEFILE_LIST))
.PHONY: $(TARGET_NAMES)

# `make e2e SUITE=x` runs the target e2e-x, and `make bench SUITE=x` runs bench-x. Sub-makes do not inherit the choice.
unexport SUITE
# The targets that SUITE selects from the group $1, whose default suite is $2. Empty if one of them does not exist.
suite-names = $(addprefix $(1)-,$(or $(SUITE),$(2)))
suite-targets = $(if $(filter-out $(TARGET_NAMES),$(suite-names)),,$(suite-names))
# A recipe that lists the suites of the group $1 if SUITE selects none. It fails unless SUITE is `list`.
list-suites = $(if $(suite-targets),:,$(HELP) suites $(1) '$(subst ',,$(SUITE))')

##@ Daily

## Start three masters and three workers on this machine
## Downloads kubectl if there is none on PATH.
## Options: DIR=run PORT=6443 RUNTIME=auto KUBECTL_MIRROR=url
up: $(DEPS_UP)
	@[ -e $(BIN)/keelstone ] || printf '%s\n' \
		"The first build compiles RocksDB (C++), then about 400 Rust crates, into $(CACHE)." \
		"It takes about 10 minutes on two idle cores. Later builds compile only what has changed."
	@echo "This build is not optimized. For production use and benchmarks, run \`make release\`."
	@$(call local-programs,keelstone)
	@$(SCRIPTS)/kubectl $(DIR)/bin
	@$(BIN)/keelstone up --dir $(DIR) $(if $(PORT),--port $(PORT)) --runtime $(RUNTIME)

## Fail a master, the quorum and workers of that cluster, and time the recovery
demo: build-local
	@PATH="$$PATH:$(abspath $(DIR))/bin" $(BIN)/keelstone-chaos demo --dir $(DIR) --keelstone $(BIN)/keelstone

## Stop that cluster and keep its data
down:
	@$(BIN)/keelstone down --dir $(DIR)

# The docs are built at a low priority, in the time that the tests leave while they wait.
## Run all checks that CI runs, and list the skipped ones
## Options: COMPLETE=1 (fail instead of skipping)
test: deps build lint-code build-tests
	@$(call with-summary,--jobs=2 BUILT=1 doc suites lint-python lint-shell lint-web site)

## Find the code, settings and tests of a behavior: WORD='some words'
where:
	@$(SCRIPTS)/where "$$WORD"

##@ Build and install

## Build the optimized program and print its path
release: deps-build
	@$(call release-programs,keelstone) && echo $(CARGO_TARGET_DIR)/release/keelstone

# The program that is packed; by default the optimised one, which is built first.
PROGRAM ?=
PACKED = $(or $(PROGRAM),$(CARGO_TARGET_DIR)/release/keelstone)

## Build a Debian package and a .tar.gz archive and print their paths
## Options: PROGRAM=path (package this build)
package: $(if $(PROGRAM),,release)
	@$(SCRIPTS)/deps package
	@$(SCRIPTS)/package $(PACKED) $(CARGO_TARGET_DIR)/package

ARCHITECTURES ?= amd64 arm64
DIST ?= $(CARGO_TARGET_DIR)/downloads

## Build the downloads: archives, packages and images (Go, micromamba)
## Options: ARCHITECTURES="amd64 arm64" DIST=directory
dist: deps-build
	@$(SCRIPTS)/deps dist
	@set -e; for architecture in $(ARCHITECTURES); do sim-tests/xtask/dist/build $$architecture $(DIST); done

## Build everything, including the tests
build: deps-build
	@$(ROCKS) && cargo build --workspace --all-targets

## Build keelstone and keelstone-chaos for the tutorial, as `make up` does
build-local: $(DEPS_UP)
	@$(call local-programs,keelstone keelstone-chaos)

build-sim: deps-build
	@$(call programs,keelstone-sim)

build-chaos: $(DEPS_UP)
	@$(call programs,keelstone keelstone-chaos keelstone-e2e keelstone-skip)

build-e2e: deps-build
	@$(call programs-without-rocksdb,keelstone-e2e)

## Install the missing Debian packages for `make test` (starts no service)
deps:
	@$(SCRIPTS)/deps

## Install only the packages for building
deps-build:
	@$(SCRIPTS)/deps build

## Install only the packages for running containers
deps-run:
	@$(SCRIPTS)/deps run

## Install only the packages for the tests
deps-test:
	@$(SCRIPTS)/deps test python

# The old name.
install: deps

## Build the documentation as a website (mdBook) and print its path
site:
	@mdbook="$$($(SCRIPTS)/program mdbook)" && MDBOOK_LOG=warn "$$mdbook" build docs --dest-dir $(abspath $(CARGO_TARGET_DIR))/book
	@echo "the website is in $(CARGO_TARGET_DIR)/book; open index.html"

## Build the images for docs/application.yaml; the next `make up` imports them
app-images: deps-run
	@$(SCRIPTS)/app-images $(DIR)

## Build the image for docs/storage.yaml; the next `make up` imports it
csi-images: deps-build deps-run
	@$(call programs,keelstone-csi-driver)
	@$(SCRIPTS)/csi-images $(DIR) $(BIN)/keelstone-csi-driver

## List the most common targets
help:
	@$(HELP) short 'Local cluster: up demo down' 'Build: build release package dist deps site' \
		'Develop: test unit lint fmt where audit' 'Longer checks: nightly sim model chaos conformance e2e bench'

## List all targets with their options
help-all:
	@$(HELP) all

##@ Quick checks

## Format the code
fmt:
	cargo fmt --all

## Run rustfmt, clippy, `deny`, `doc`, and the linters of the other languages
lint: lint-code lint-python lint-shell lint-web doc

# Debian's programs, so that all get the same verdict.
lint-python:
	@$(SCRIPTS)/deps python
	mypy="$$($(SCRIPTS)/program mypy)" && "$$mypy" --strict --cache-dir $(CARGO_TARGET_DIR)/mypy chaos/e2e/{bed,etcd,guide,monitoring} sim-tests/xtask/dist
	flake8="$$($(SCRIPTS)/program flake8)" && "$$flake8" --max-line-length 120 chaos/e2e/{bed,clients,etcd,guide,monitoring} sim-tests/xtask/dist

lint-shell: deps-test
	shellcheck --external-sources $(SCRIPTS)/{lint-go,package} $$(grep -rlE '^#(!.*sh$$| shellcheck shell)' sim-tests/xtask/dist chaos/e2e/dist)

## Run gofmt and go vet on the tests' own Go programs (Go)
## It compiles the Kubernetes packages that they use, so `make lint` omits it.
lint-go:
	@$(SCRIPTS)/lint-go

WEB := controlplane/dashboard

$(WEB)/node_modules/.package-lock.json: $(WEB)/package-lock.json
	@$(SCRIPTS)/deps web
	cd $(WEB) && npm ci --ignore-scripts --no-audit --no-fund

lint-web: $(WEB)/node_modules/.package-lock.json
	cd $(WEB) && npm run --silent lint && node --test --test-reporter dot tests/units.test.js

lint-code: deps-build deny
	cargo fmt --all --check
	@$(ROCKS) && $(if $(CLIPPY_ARGS),cargo build,cargo clippy) --workspace --all-targets $(if $(CLIPPY_ARGS),,-- -D warnings)

## Check the licenses, bans and sources of all dependencies against deny.toml
deny:
	@deny="$$($(SCRIPTS)/program cargo-deny)" && "$$deny" --locked check licenses bans sources

## Check the dependencies for security advisories (needs internet access)
audit:
	@$(SCRIPTS)/audit

# Without clippy, which has seen the code, and without make's job server, which cargo cannot reach from here.
## Build the API documentation of the crates; warnings are errors
doc: deps-build
	@$(ROCKS) && nice env -u RUSTC_WORKSPACE_WRAPPER -u MAKEFLAGS -u MFLAGS cargo doc --workspace --no-deps --keep-going $(if $(BUILT),--quiet)
	@echo "the documentation is in $(CARGO_TARGET_DIR)/doc"

# Cargo's list of the test programs that it built.
TESTS := $(CARGO_TARGET_DIR)/tests.json

build-tests: deps-build
	@$(call programs,keelstone-xtask) $(if $(BUILT),,&& cargo test --workspace --no-run --message-format=json-render-diagnostics >$(TESTS))

## Run the unit, property, conformance and differential tests, and the tutorial
unit: deps build-tests
	@ETCD_FOLDER="$$($(SCRIPTS)/etcd)" && ETCD="$${ETCD:-$$($(SCRIPTS)/program etcd)}" && export ETCD_FOLDER ETCD && \
		$(BIN)/keelstone-xtask unit $(TESTS)

# Simulations only compute, and real processes under faults mostly wait: they run at the same time.
suites:
	@$(SUBMAKE) unit
	@$(SUBMAKE) --jobs=2 --output-sync=recurse sim-short real-short commands-short

real-short: build-chaos
	@$(if $(IS_ROOT),$(SUBMAKE) e2e-short chaos-short,$(BIN)/keelstone-skip check "e2e-short and chaos-short" "not root")

##@ Longer checks

## Run the checks that take too long for `make test`
nightly: build-chaos
	@$(call with-summary,sim model madsim differential wakeups bugs chaos e2e e2e-long)

## Run the release's checklist in parts that can be resumed, and write one table
## Options: PARTS="a b" (run these again) SKIP='reason' (for PARTS)
## MINUTES=n (start no part after that time)
release-check: deps-build
	@$(call programs-without-rocksdb,keelstone-xtask) && $(BIN)/keelstone-xtask release-check $(DIR)/release-check

## Build a newer containerd than Debian's and test the agent with it (root, Go)
containerd-2: deps
	@$(ROCKS) && programs="$$($(SCRIPTS)/containerd)" && PATH="$$programs:$$PATH" cargo test --workspace --test cri

## Compare the store with etcd on 10,000 random request sequences
## Options: DIFFERENTIAL_PROGRAMS=n
differential: deps-build
	@$(ROCKS) && $(WITH_ETCD) && export ETCD_FOLDER && DIFFERENTIAL_PROGRAMS=$${DIFFERENTIAL_PROGRAMS:-10000} \
		cargo test --workspace --test it -- differential::random_programs_are --nocapture

CLUSTERS ?= 1..3

## Check that controllers notice every change, with random programs
## Options: CLUSTERS=1..3 (each has 140 programs)
wakeups: deps-build
	@$(ROCKS) && CLUSTERS=$(CLUSTERS) cargo test --workspace --test world -- --ignored wakeups:: --nocapture

# Not `SECONDS`, which is a variable of the shell.
FUZZ_S ?= 600

## Fuzz the parsers with libFuzzer
## Options: FUZZ_S=600 (seconds per parser) TARGET="write cel"
## INPUT=file (replay a finding)
fuzz: deps-build
	@export RUSTC_WORKSPACE_WRAPPER=$(CURDIR)/$(SCRIPTS)/fuzz-rustc && $(call programs,keelstone-fuzz) --features keelstone-fuzz/libfuzzer
	@nice $(SCRIPTS)/fuzz $(BIN)/keelstone-fuzz $(DIR)/fuzz $(FUZZ_S) $(TARGET)

##@ Simulation

SIM := nice $(BIN)/keelstone-sim

## Simulate a cluster under faults with 60 seeds
## Runs 10 seeds twice to check determinism. Every fault point, rare event and
## kind of fault must occur. Options: SEEDS=1..60
sim: build-sim
	$(SIM) --seeds $(SEEDS) --twice-first 10 --jobs 2 --demand-all

## Run the four minutes of simulations that `make test` includes
sim-short: build-sim
	$(SIM) --scenario lifecycle --seeds 1..3 --twice-first 1 --jobs 2
	$(SIM) --seeds $(SEEDS_SHORT) --twice-first 3 --jobs 2 --seconds-max 200

SEEDS_MODEL ?= 1..6

## Check the model exhaustively, and validate simulated runs against it
## Options: SEEDS_MODEL=1..6
model: build-sim
	@$(ROCKS) && cargo test --workspace --test exhaustive -- --include-ignored --nocapture --test-threads 1
	@$(ROCKS) && cargo test --workspace --test seeds the_model_refuses
	$(SIM) --seeds $(SEEDS_MODEL) --jobs 2
	$(SIM) --scenario lifecycle --seed 1

# Long runs use a separate build, which is optimized like a release but keeps the assertions and fault points.
FUZZ := nice $(CARGO_TARGET_DIR)/fuzz/keelstone-sim
SEEDS_LONG ?= 61..1000000

build-fuzz: deps-build
	@cargo build --profile fuzz -p keelstone-sim

## Simulate until interrupted; resumes from the seeds recorded in sim.done
sim-long: build-fuzz
	$(FUZZ) --seeds $(SEEDS_LONG) --jobs 2 --twice-every 50 --done sim.done

SEEDS_LIFECYCLE ?= 1..500

## Simulate 500 cluster life cycles (10 twice) and one three-year cluster
sim-lifecycle: build-fuzz
	$(FUZZ) --scenario lifecycle --seeds $(SEEDS_LIFECYCLE) --jobs 2 --twice-every 50
	$(FUZZ) --scenario years --seed 1

## Measure how long it takes to simulate 3 masters and 6 nodes, idle and loaded
sim-speed: build-fuzz
	@for load in idle loaded; do echo "$$load:"; time $(FUZZ) --case sim-tests/scenarios/speed/$$load.txt; done

## Inject known bugs one at a time and count the seeds that detect each
## Options: BUG=name (only this bug) FLAGS='--samples 1 --shrink-trials 0'
bugs: build-fuzz
	$(FUZZ) --bugs --jobs 2 $(if $(BUG),--only $(BUG)) $(FLAGS)

## Inject the life cycle bugs, with one search for each
## Options: BUG=name
bugs-lifecycle: build-fuzz
	$(FUZZ) --bugs --scenario lifecycle --samples 1 --shrink-trials 0 --jobs 2 $(if $(BUG),--only $(BUG))

# Another cfg is another build, so it has a target directory of its own; RocksDB is not in it. `make lint` does not see it.
MADSIM ?= --seeds 1..300 --twice-first 30 --jobs 2

## Simulate and test the store's core on madsim, which randomizes task order
## Options: MADSIM="--seed 7"
madsim: deps-build
	@export RUSTFLAGS="--cfg madsim --cfg tokio_unstable" CARGO_TARGET_DIR=$(CARGO_TARGET_DIR)/madsim && \
		cargo clippy -q -p keelstone-interleavings --all-targets -- -D warnings && \
		cargo test -q -p keelstone-interleavings && cargo run -q -p keelstone-interleavings -- $(MADSIM)

##@ Real clusters: kubectl and faults

# Runs the subcommand $1 of keelstone-chaos, or skips it where there is no kubectl.
with-kubectl = @if [ -n "$$KUBECTL" ] || command -v kubectl >/dev/null; then set -x; $(BIN)/keelstone-chaos $(1) --keelstone $(BIN)/keelstone; \
	else $(BIN)/keelstone-skip check "keelstone-chaos $(1)" "kubectl is not on PATH (or set KUBECTL=/path/to/kubectl)"; fi

## Run an end-to-end suite: SUITE=name, or SUITE=list to list them (root)
e2e: $(call suite-targets,e2e,kubectl)
	@$(call list-suites,e2e,kubectl)

## Test each installed kubectl, with pods as processes and as containers (root)
## This is the default suite of `make e2e`.
e2e-kubectl: deps build-chaos
	$(call with-kubectl,kubectl-e2e)
	$(call with-kubectl,kubectl-e2e --runtime cri)

## Test the oldest and newest kubectl, with pods as processes, as in `make test`
e2e-short: deps build-chaos
	$(call with-kubectl,kubectl-e2e --oldest-and-newest)

TABLES ?= kinds workloads dual-stack faults helm database

## Test kubectl and Helm with real containers (root, Go)
## Options: TABLES="kinds workloads dual-stack faults helm database"
e2e-long: deps build-chaos
	@set -e; $(if $(filter helm,$(TABLES)),HELM="$$($(SCRIPTS)/program helm)";) $(if $(filter database,$(TABLES)),$(SCRIPTS)/app-images $(CACHE);) \
		for table in $(TABLES); do echo "$$table:"; HELM="$$HELM" IMAGES=$(CACHE)/images/application.tar $(BIN)/keelstone-chaos kubectl-e2e \
		--keelstone $(BIN)/keelstone --runtime cri --dual-stack --table chaos/e2e/kubectl/$$table.txt; done

DRIVERS ?= cgroupfs systemd

## Test the package on Debian virtual machines (root)
## Options: DRIVERS="cgroupfs systemd" KEEP=1 ONLY='part of a title' PROGRAM=path
e2e-machines: build-e2e deps-run $(if $(PROGRAM),,release)
	@$(SCRIPTS)/deps package machines
	@$(call programs,keelstone-chaos)
	@chaos/e2e/machines/run $(PACKED) $(BIN)/keelstone-chaos $(DIR)/machines $(DRIVERS)

## Test the downloads on a VM, an old glibc and emulated arm64 (root, Go)
## Options: PARTS="files arm64 image rootless machine"
e2e-dist: deps dist build-e2e
	@$(SCRIPTS)/deps machines rootless
	@chaos/e2e/dist/run $(DIST) $(DIR)/dist $(PARTS)

## Stop the virtual machines that KEEP=1 left running
e2e-machines-down:
	@chaos/e2e/machines/run --down $(DIR)/machines

## Run docs/guides/cluster.md on machines made of namespaces (root, micromamba)
## Options: PROGRAM=path OLD=path KEEP=1
e2e-guide: build-e2e deps-run $(if $(PROGRAM),,release)
	@$(SCRIPTS)/deps package python
	@chaos/e2e/guide/run guide $(PACKED) $(DIR)/guide

## Test restores, key rotations and address changes (root, micromamba)
## Options: CASES="a b" PROGRAM=path
e2e-recovery: deps build-chaos
	@chaos/e2e/guide/run recovery $(or $(PROGRAM),$(BIN)/keelstone) $(DIR)/recovery $(CASES)

## Test routed subnets, NAT, cluster settings and a rollback (root, micromamba)
## Options: CASES="a b" PROGRAM=path OLD=path
e2e-networks: deps build-chaos
	@old="$${OLD:-$$($(SCRIPTS)/old-keelstone $(OLD_COMMIT))}" && OLD="$$(realpath "$$old")" \
		chaos/e2e/guide/run networks $(or $(PROGRAM),$(BIN)/keelstone) $(DIR)/networks $(CASES)

## Import a kubeadm cluster and compare all its objects (root, Go, micromamba)
e2e-import: deps
	@$(ROCKS) && etcd="$$($(SCRIPTS)/etcd etcd etcdctl)" && kubeadm="$$($(SCRIPTS)/program kubeadm)" && \
		PATH="$$(dirname "$$kubeadm"):$$etcd:$$PATH" cargo test --workspace --test machines -- --ignored --nocapture kubeadm

# Runs the ignored tests of the proxy's `kernel` that $2 names, by the script $1.
on-kernel = cargo test --workspace --test kernel --config "target.'cfg(unix)'.runner='$(abspath $(SCRIPTS))/$1'" -- \
	--ignored --nocapture $2

## Test the encrypted pod network, in QEMU if the kernel has no WireGuard (root)
e2e-wireguard: deps
	@$(ROCKS) && $(call on-kernel,with-wireguard,encrypted::)

## Check the answers to the CIS benchmark, and KMS encryption beside kube-apiserver (root, Go)
e2e-hardening: deps
	@$(ROCKS) && plugin="$$($(SCRIPTS)/go-build kms-plugin chaos/e2e/conformance/kubernetes ./kms-plugin)" && \
		programs="$$($(SCRIPTS)/conformance kube-apiserver)" && \
		KMS_PLUGIN="$$plugin" KUBE_APISERVER_PROGRAM="$$programs/kube-apiserver" cargo test --workspace --test members \
		--config "target.'cfg(unix)'.runner='$(abspath $(SCRIPTS))/offline'" -- --ignored hardening:: kms::

# Runs the ignored tests of `members` that $1 names, with SeaweedFS, in a network without a way out.
with-s3 = $(ROCKS) && weed="$$($(SCRIPTS)/program weed)" && PATH="$$(dirname "$$weed"):$$PATH" \
	cargo test --workspace --test members --config "target.'cfg(unix)'.runner='$(abspath $(SCRIPTS))/offline'" -- --ignored $1

## Test backups on a real S3 server (root, micromamba)
## Covers outages, kills, corruption, trial restores and point-in-time restore.
e2e-s3: deps
	@$(call with-s3,s3:: --skip s3::measure)

## Run Kubernetes' cloud controllers on a fake cloud and fail a zone (root, Go)
e2e-cloud: deps build-chaos
	@cd chaos/e2e/cloud/controller && CGO_ENABLED=0 go build -trimpath -ldflags '-s -w' -o $(abspath $(BIN))/cloud-controller .
	@CLOUD_CONTROLLER=$(abspath $(BIN))/cloud-controller chaos/e2e/on-bed chaos/e2e/cloud/cases.txt $(BIN)/keelstone-chaos $(DIR)/cloud $(BIN)/keelstone

## Run Open Cluster Management on three clusters and fail one (root, Go)
e2e-multicluster: deps build-chaos
	@chaos/e2e/multicluster/ocm $(DIR)/ocm
	@helm="$$($(SCRIPTS)/program helm)" && HELM="$$helm" OCM=$(abspath $(DIR))/ocm \
		chaos/e2e/on-bed chaos/e2e/multicluster/cases.txt $(BIN)/keelstone-chaos $(DIR)/multicluster $(BIN)/keelstone

OPERATORS ?= flannel cert-manager cloudnative-pg flux syslog-ng tekton velero prometheus

## Run third-party operators while the leader loses power (root, Go)
## Options: OPERATORS="flux flannel" KEEP=1
e2e-operators: deps build-chaos
	@chaos/e2e/operators/run $(BIN)/keelstone $(BIN)/keelstone-chaos $(DIR)/operators $(OPERATORS)

## Test the Gateway API with Traefik (root, Go, micromamba)
e2e-gateway: deps build-chaos
	@chaos/e2e/gateway/prepare $(DIR)/traefik
	@PREPARED=$(abspath $(DIR))/traefik \
		chaos/e2e/on-bed chaos/e2e/gateway/cases.txt $(BIN)/keelstone-chaos $(DIR)/gateway $(BIN)/keelstone

## Join nodes with kubeadm and the kubelet (root, micromamba)
e2e-kubeadm: deps build-chaos
	@kubeadm="$$($(SCRIPTS)/program kubeadm)" && KUBEADM="$$kubeadm" \
		chaos/e2e/on-bed chaos/e2e/kubeadm/cases.txt $(BIN)/keelstone-chaos $(DIR)/kubeadm $(BIN)/keelstone

## Test the Python, Java (fabric8) and JavaScript clients (root, Java, Maven)
e2e-clients: deps build-chaos
	@$(SCRIPTS)/deps clients
	@clients="$$(chaos/e2e/clients/fetch)" && CLIENTS="$$clients" \
		chaos/e2e/on-bed chaos/e2e/clients/cases.txt $(BIN)/keelstone-chaos $(DIR)/clients $(BIN)/keelstone

## Test the dashboard in Chromium, with a failover and 10,000 pods (root)
## Writes screenshots to run/dashboard.
e2e-dashboard: deps $(WEB)/node_modules/.package-lock.json
	@$(call programs,keelstone)
	@$(WEB)/tests/run $(BIN)/keelstone $(DIR)/dashboard

## Run docs/guides/undo.md, Helm, k9s and 100 random undos (root, Go, micromamba)
e2e-undo: deps build-chaos
	@chaos/e2e/undo/run $(BIN)/keelstone $(DIR)/undo
	@$(ROCKS) && PROPTEST_CASES=100 cargo test --workspace --test undo generated

## Run docs/guides/monitoring.md and trigger each alert (root, Go, micromamba)
## Options: KUBE_PROMETHEUS=path (a clone of kube-prometheus)
e2e-monitoring: deps build-chaos
	@$(SCRIPTS)/deps monitoring
	@prometheus="$$($(SCRIPTS)/program prometheus)" && etcd="$$($(SCRIPTS)/go-build --source go.etcd.io/etcd/v3@v3.7.3)" && \
		PROMETHEUS="$$prometheus" ETCD_MIXIN="$$etcd/contrib/mixin" KUBE_PROMETHEUS=$(abspath $(KUBE_PROMETHEUS)) \
		chaos/e2e/on-bed chaos/e2e/monitoring/cases.txt $(BIN)/keelstone-chaos $(DIR)/monitoring $(BIN)/keelstone

## Run the suites of controller-runtime and JobSet on `keelstone envtest` (Go)
e2e-envtest: deps-build
	@$(call programs,keelstone)
	@chaos/e2e/envtest/run test $(BIN)/keelstone $(DIR)/envtest

## Run `keelstone test` on an example operator and three public ones (Go)
## Options: PARTS="guide bugs correct public"; PARTS=overload runs 500 plans
e2e-operator-test: build-e2e
	@$(call programs,keelstone)
	@chaos/e2e/operator-test/run $(BIN)/keelstone $(DIR)/operator-test $(PARTS)

## Run `keelstone test` on a kubebuilder project, kopf and an image (root, Go)
## Options: PARTS="kubebuilder kopf image" BUDGET=3m (for each search)
e2e-operator-shipped: deps
	@$(call programs,keelstone)
	@chaos/e2e/operator-test/shipped $(BIN)/keelstone $(DIR)/operator-shipped $(PARTS)

## Check histories with Porcupine and run docs/guides/consistency.md (root, Go)
e2e-consistency: deps build-chaos
	@$(call programs,keelstone-sim)
	@chaos/e2e/consistency/run $(BIN) $(DIR)/consistency

## Run containers as an ordinary user: the tutorial, faults and cleanup (root)
e2e-rootless: deps build-chaos
	@$(SCRIPTS)/deps rootless
	@chaos/e2e/rootless/run $(BIN)/keelstone

## Upgrade a cluster from an older release under load (root)
## Options: OLD=path (the older program; built if not set)
e2e-upgrade: deps build-chaos
	@old="$${OLD:-$$($(SCRIPTS)/old-keelstone $(OLD_COMMIT))}" && OLD="$$(realpath "$$old")" NEW=$(abspath $(BIN))/keelstone \
		chaos/e2e/on-bed chaos/e2e/upgrade/cases.txt $(BIN)/keelstone-chaos $(DIR)/upgrade

# A comma within an argument of a call.
, := ,

# One seed, faults of members of the store ($1 seconds, more flags in $2) and of whole clusters ($3, $4), then every
# planted defect must be found in their histories.
define chaos-runs
	$(BIN)/keelstone-chaos store --own-disks --slow-links --faulty-disks --seed $(SEED) --seconds $(1) $(2) --folder $(CHAOS)
	$(BIN)/keelstone-chaos planted $(CHAOS)
	$(BIN)/keelstone-chaos cluster --own-disks --slow-links --faulty-disks --seed $(SEED) --seconds $(3) $(4) --folder $(CHAOS)-cluster
	$(BIN)/keelstone-chaos planted $(CHAOS)-cluster
	$(BIN)/keelstone-chaos divergence
endef

## Test real processes under overlapping faults (root)
## Options: SEED=n CHAOS=directory (for the report)
chaos: deps build-chaos
	$(call with-kubectl,story)
	$(call chaos-runs,180,--overlap,200)
	$(BIN)/keelstone-chaos store --slow-links --faulty-disks --seed $(SEED) --seconds 100 --overlap --folder $(CHAOS)-slow \
		--nemeses slow-sync,delay,rate,kill,pause
	@# Without --faulty-disks, whose filesystem has no birth times.
	$(BIN)/keelstone-chaos store --own-disks --seed $(SEED) --seconds 100 --folder $(CHAOS)-operator \
		--nemeses empty-folder,old-folder,foreign-folder,start-twice,recover,restore

## Run the one minute of faults that `make test` includes (root)
chaos-short: deps build-chaos
	$(call with-kubectl,story)
	$(call chaos-runs,40,--nemeses partition-halves$(,)power-loss$(,)empty-folder,35,--nemeses kill$(,)kill-all$(,)agent-kill)

## Run init, join, rotate, remove, reset and restore, as in `make test` (root)
commands-short:
	@$(call programs,keelstone keelstone-e2e keelstone-skip)
	@$(if $(IS_ROOT),chaos/e2e/guide/run nemesis $(BIN)/keelstone $(CHAOS)-commands short,$(BIN)/keelstone-skip check commands-short "not root")

## Run init, join, remove, rotate, restore and reset at bad moments (root)
## Options: SEED=n ACTS="a b" PROGRAM=path
chaos-operator: build-e2e deps-run $(if $(PROGRAM),,release)
	@$(SCRIPTS)/deps python
	@chaos/e2e/guide/run nemesis $(PACKED) $(CHAOS)-nemesis $(SEED) $(ACTS)

# In the build for long runs, and with copies of the programs, so that what is built meanwhile changes nothing.
## Run chaos tests unattended and write run/chaos-long/result.txt (root)
## Options: HOURS=n (total) BEDS=n (concurrent test beds)
chaos-long: deps
	@$(ROCKS_RELEASE) && cargo build --profile fuzz --workspace --bin keelstone --bin keelstone-chaos
	@mkdir -p $(CHAOS)-long/programs && cp $(CARGO_TARGET_DIR)/fuzz/{keelstone,keelstone-chaos} $(CHAOS)-long/programs
	nice $(CHAOS)-long/programs/keelstone-chaos long --hours $(HOURS) --beds $(BEDS) --seed $(SEED) --folder $(CHAOS)-long \
		--revision $(REVISION) --program $(CHAOS)-long/programs/keelstone $(if $(FLAGS),-- $(FLAGS))

COMPARE ?= conditions schedule

## Compare the store with etcd on slow disks, bad links and under faults (root)
## Options: COMPARE="conditions schedule" FLAGS='--rows fsync'
chaos-compare: deps build-chaos
ifneq ($(filter conditions,$(COMPARE)),)
	@$(WITH_ETCD) && $(BIN)/keelstone-chaos conditions --etcd $$ETCD_FOLDER/etcd --revision $(REVISION) --folder $(CHAOS)-conditions $(FLAGS)
endif
ifneq ($(filter schedule,$(COMPARE)),)
	@$(WITH_ETCD) && $(BIN)/keelstone-chaos compare --etcd $$ETCD_FOLDER/etcd --seed $(SEED) --folder $(CHAOS)-compare
endif
	@$(if $(filter-out conditions schedule,$(COMPARE)),echo 'COMPARE accepts only "conditions" and "schedule"' >&2; exit 2,true)

# The last release; for `mixed-masters`, the last one whose leaders are not fenced.
OLD_COMMIT := 270713b7
mixed-masters: OLD_COMMIT := e72fb531

## Mix in older masters and Kubernetes' own leaders under faults (root, Go)
## Options: OLD=path (the older program; built if not set)
mixed-masters: deps build-chaos
	@old="$${OLD:-$$($(SCRIPTS)/old-keelstone $(OLD_COMMIT))}" && programs="$$($(SCRIPTS)/conformance kube-scheduler kube-controller-manager)" && \
		$(BIN)/keelstone-chaos mixed --keelstone $(BIN)/keelstone --old "$$old" --kubernetes "$$programs" --folder $(DIR)/mixed

##@ Comparisons with Kubernetes

PROCS ?= 4
# The revision under test: the last commit of code, as in the release table, and whether the product has uncommitted changes.
CODE_COMMIT = $(shell git rev-list --max-count=1 --abbrev-commit --abbrev=8 HEAD -- . ':!docs' ':!README.md' ':!chaos/e2e/*.tsv')
REVISION = $(CODE_COMMIT)$(shell git diff --quiet HEAD -- store apiserver node controlplane || echo +changes)

CONFORMANCE_FLAGS = --revision $(REVISION) --procs $(PROCS) $(if $(GATE),--gate $(GATE)) $(if $(FOCUS),--focus "$$FOCUS") \
	$(if $(PASSED),--passed) $(if $(MISSED),--missed) $(if $(ALL),--all) $(if $(ACCEPT),--accept)

## Run the Kubernetes conformance tests; SUITE=wider runs more tests (root, Go)
## Options: GATE=a,b FOCUS='part of a name' PASSED=1 PROCS=4
conformance: deps
	@$(if $(filter-out wider,$(SUITE)),$(error unknown suite "$(SUITE)": use SUITE=wider or leave SUITE unset))
	@$(call programs,keelstone keelstone-conformance keelstone-e2e)
ifeq ($(SUITE),wider)
	@chaos/e2e/conformance/wider $(BIN)/keelstone $(BIN)/keelstone-conformance $(DIR)/wider $(CONFORMANCE_FLAGS)
else
	@programs="$$($(SCRIPTS)/conformance)" && images="$$($(SCRIPTS)/conformance-images "$$programs")" && \
		$(if $(GATE)$(FOCUS),,runtime="$$($(SCRIPTS)/containerd)" && PATH="$$runtime:$$PATH") \
		$(BIN)/keelstone-conformance --keelstone $(BIN)/keelstone --programs "$$programs" --images "$$images" $(CONFORMANCE_FLAGS)
endif

## Run kube-apiserver on the store while its members are killed (root, Go)
## Options: PROCS=4
conformance-store: deps
	@$(call programs,keelstone keelstone-conformance)
	@programs="$$($(SCRIPTS)/conformance ginkgo e2e.test kubectl kube-apiserver kube-controller-manager)" && \
		$(BIN)/keelstone-conformance --on-store --keelstone $(BIN)/keelstone --programs "$$programs" --gate a --procs $(PROCS)

## Run Keelstone's API server and controllers on etcd (root, Go)
## Options: PROCS=4
conformance-etcd: deps
	@$(call programs,keelstone keelstone-conformance)
	@$(WITH_ETCD) && programs="$$($(SCRIPTS)/conformance ginkgo e2e.test kubectl)" && $(BIN)/keelstone-conformance --on-etcd $$ETCD_FOLDER/etcd \
		--keelstone $(BIN)/keelstone --programs "$$programs" --gate a --procs $(PROCS)

## Run etcd's test suites on the store (root, Go)
## Options: FOCUS='part of a name' PROCS=4 ACCEPT=1
etcd-tests: deps
	@$(call programs,keelstone)
	@chaos/e2e/etcd/run $(BIN)/keelstone $(DIR)/etcd-tests --procs $(PROCS) $(if $(FOCUS),--focus "$$FOCUS") $(if $(ACCEPT),--accept)

## Generate the API tests' expected results from Kubernetes' code (Go)
## Also lists the validation errors that no test case reaches.
upstream:
	@$(SCRIPTS)/upstream

## Record kube-apiserver's responses in apiserver/server/tests/recorded (Go)
## Options: RECORDED='part of a file name'
record: deps build-e2e
	@$(ROCKS) && cargo test --workspace --test api --no-run && \
		$(SCRIPTS)/with-kube-apiserver cargo test --offline --workspace --test api -- --ignored recorded::record

SEEDS_PARITY ?= 1..500
LEVEL ?= api

## Compare Keelstone with Kubernetes on generated programs (root, Go)
## Options: LEVEL=api (or admission, requests, controllers, node) SEEDS_PARITY=1..500
## PROGRAM=path FLAGS='--shrink 10' COVER=1
parity: deps
	@$(call programs,keelstone keelstone-parity)
	@$(WITH_ETCD) && COVER=$(COVER) $(SCRIPTS)/parity $(BIN)/keelstone-parity $(LEVEL) $(DIR)/parity \
		--keelstone $(or $(PROGRAM),$(BIN)/keelstone) --etcd $$ETCD_FOLDER/etcd --seeds $(SEEDS_PARITY) $(FLAGS)

##@ Benchmarks

## Run a benchmark: SUITE=name, or SUITE=list to list them
## Benchmarks print their results and do not check them against limits.
bench: $(call suite-targets,bench,store)
	@$(call list-suites,bench,store)

## Compare the store with etcd
## This is the default suite of `make bench`. Options: QUICK=1 (a few minutes)
bench-store: deps
	@$(call release-programs,keelstone keelstone-store-bench)
	@$(WITH_ETCD) && $(WITH_GO_CLIENTS) && $(CARGO_TARGET_DIR)/release/keelstone-store-bench --store $(CARGO_TARGET_DIR)/release/keelstone \
		--go-clients "$$GO_CLIENTS" --etcd $$ETCD_FOLDER/etcd $(if $(QUICK),--quick,--write docs/reference/benchmarks.md)

## Compare a master with kube-apiserver and etcd (Go)
## Options: QUICK=1 (two minutes)
bench-api: deps
	@$(call release-programs,keelstone keelstone-api-bench)
	@$(WITH_ETCD) && $(WITH_GO_CLIENTS) && programs="$$($(SCRIPTS)/conformance kube-apiserver)" && $(CARGO_TARGET_DIR)/release/keelstone-api-bench \
		--keelstone $(CARGO_TARGET_DIR)/release/keelstone --kube-apiserver "$$programs/kube-apiserver" \
		--go-clients "$$GO_CLIENTS" $(FLAGS) --etcd $$ETCD_FOLDER/etcd $(if $(QUICK),--quick,--write docs/reference/benchmarks.md)

## Compare with kube-apiserver on custom resources with CEL and on 500 CRDs (Go)
## Options: QUICK=1 (a fifth of the load)
bench-custom:
	@$(SUBMAKE) bench-api FLAGS=--custom

## Compare envtest's startup time and memory with kube-apiserver and etcd (Go)
## Options: MEASURED=path (measure this program)
bench-envtest: deps-build
	@$(if $(MEASURED),true,$(call release-programs,keelstone))
	@chaos/e2e/envtest/run bench $(or $(MEASURED),$(CARGO_TARGET_DIR)/release/keelstone) $(DIR)/envtest

## Compare the controllers with kube-controller-manager (Go)
## Options: QUICK=1 (a fifth of the load)
bench-controllers: deps
	@$(call release-programs,keelstone keelstone-api-bench)
	@$(WITH_ETCD) && programs="$$($(SCRIPTS)/conformance kube-apiserver kube-controller-manager)" && $(CARGO_TARGET_DIR)/release/keelstone-api-bench \
		--keelstone $(CARGO_TARGET_DIR)/release/keelstone --kube-apiserver "$$programs/kube-apiserver" \
		--kube-controller-manager "$$programs/kube-controller-manager" --etcd $$ETCD_FOLDER/etcd $(if $(QUICK),--quick,--write docs/reference/benchmarks.md)

## Compare three masters with kube-scheduler, end to end (Go)
## Options: QUICK=1 (a fifth of the load)
bench-scheduler: deps
	@$(call release-programs,keelstone keelstone-api-bench)
	@$(WITH_ETCD) && programs="$$($(SCRIPTS)/conformance kube-apiserver kube-scheduler)" && $(CARGO_TARGET_DIR)/release/keelstone-api-bench \
		--keelstone $(CARGO_TARGET_DIR)/release/keelstone --kube-apiserver "$$programs/kube-apiserver" \
		--kube-scheduler "$$programs/kube-scheduler" --etcd $$ETCD_FOLDER/etcd $(if $(QUICK),--quick,--write docs/reference/benchmarks.md)

## Measure writes during a backup, upload and trial restore (root, micromamba)
## Options: MIB=n (data size; the default is 1 GiB) MEASURED=path
bench-backup: deps
	@$(if $(MEASURED),true,$(call release-programs,keelstone))
	@export MEASURED=$(abspath $(or $(MEASURED),$(CARGO_TARGET_DIR)/release/keelstone)); $(call with-s3,s3::measure --nocapture)

## Measure the history and an undo, and writes at the same time (root)
## Options: OBJECTS=100000 REVISIONS=1000000 MEASURED=path
bench-history: deps
	@$(if $(MEASURED),true,$(call release-programs,keelstone))
	@$(ROCKS) && kubectl="$$($(SCRIPTS)/program kubectl)" && PATH="$$(dirname "$$kubectl"):$$PATH" \
		MEASURED=$(abspath $(or $(MEASURED),$(CARGO_TARGET_DIR)/release/keelstone)) cargo test --workspace --test members \
		--config "target.'cfg(unix)'.runner='$(abspath $(SCRIPTS))/offline'" -- --ignored history:: --nocapture

## Compare the node components with kube-proxy, CoreDNS and kubelet (root, Go)
## Options: QUICK=1 (one minute)
bench-node: deps
	@$(call release-programs,keelstone keelstone-api-bench)
	@programs="$$($(SCRIPTS)/conformance kube-proxy kubelet)" && coredns="$$($(SCRIPTS)/go-program coredns)" && \
		$(CARGO_TARGET_DIR)/release/keelstone-api-bench \
		--keelstone $(CARGO_TARGET_DIR)/release/keelstone --kube-proxy "$$programs/kube-proxy" \
		--kubelet "$$programs/kubelet" --coredns "$$coredns" $(if $(QUICK),--quick,--write docs/reference/benchmarks.md)

## Compare pod-to-pod throughput over VXLAN with flannel's (root, Go)
bench-vxlan: deps
	@$(ROCKS) && $(WITH_ETCD) && flanneld="$$($(SCRIPTS)/flanneld)" && \
		ETCD=$$ETCD_FOLDER/etcd ETCDCTL=etcdctl FLANNELD="$$flanneld" $(call on-kernel,offline,throughput::)

## Compare failover times with Kubernetes, on three masters (root, Go)
## Options: QUICK=1 (two rounds, small sizes) FLAGS='more flags'
bench-failover: deps
	@$(call release-programs,keelstone keelstone-chaos)
	@$(WITH_ETCD) && programs="$$($(SCRIPTS)/conformance kube-apiserver kube-scheduler kube-controller-manager)" && \
		$(CARGO_TARGET_DIR)/release/keelstone-chaos bench failover-table --kubernetes "$$programs" --etcd $$ETCD_FOLDER/etcd \
		--revision $(REVISION) --folder $(DIR)/failover \
		$(if $(QUICK),--rounds 2 --kubernetes-rounds 1 --pods 3000 --nodes 500 --overload-s 20,$(if $(FLAGS),,--write docs/reference/benchmarks.md)) $(FLAGS)

# Runs the benchmark $1 of keelstone-chaos, which compares Keelstone with Kubernetes.
with-kubernetes = $(WITH_ETCD) && programs="$$($(SCRIPTS)/conformance kube-apiserver kube-scheduler kube-controller-manager)" && \
	$(BIN)/keelstone-chaos bench $(1) --keelstone $(PACKED) --kubernetes "$$programs" --etcd $$ETCD_FOLDER/etcd --folder $(DIR)/$(1) $(FLAGS)

## Compare availability and stale reads under partitions (root, Go)
## Writes charts and CSV files to run/partitions.
bench-partitions: deps build-chaos $(if $(PROGRAM),,release)
	@$(call with-kubernetes,partitions)

## Compare pods per second, memory and idle load with Kubernetes (root, Go)
## Options: FLAGS='--masters 3 --nodes 40 --pods 3000 --baseline PROGRAM'
bench-scale: deps build-chaos $(if $(PROGRAM),,release)
	@$(call with-kubernetes,scale)

## Measure the CPU time, disk writes and memory of an idle cluster (root)
## Options: FLAGS='--minutes 15 --baseline PROGRAM'
bench-idle: deps build-chaos $(if $(PROGRAM),,release)
	@$(BIN)/keelstone-chaos bench idle --keelstone $(PACKED) $(FLAGS)

## Measure how long the proxy takes to write rules for 10,000 Services (root)
bench-proxy: deps-build deps-run
	@$(ROCKS) && $(call on-kernel,offline,scale::)

## Run `etcdctl check perf` against one member
## Options: LOADS="s m"
perf-check: build-chaos
	@programs="$$($(SCRIPTS)/etcd etcdctl)" && $(SCRIPTS)/perf-check $(BIN)/keelstone "$$programs" $(LOADS)

## Kill the leader 20 times and measure how long writes stop
failover: deps-build
	@$(ROCKS) && cargo build --workspace --example failover && nice $(BIN)/examples/failover

## Measure the remaining figures on a temporary cluster (root)
figures: deps build-chaos
	@$(BIN)/keelstone-chaos bench --keelstone $(BIN)/keelstone
