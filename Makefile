# What a person would guess. Cargo's target directory lies outside the clone, and RocksDB is built once.
SHELL := /bin/bash
.DEFAULT_GOAL := help

CACHE ?= $(HOME)/.cache/keelstone
export CARGO_TARGET_DIR ?= $(CACHE)/target
DIR ?= run
PORT ?= 6443
RUNTIME ?= auto
SEEDS ?= 1..60
SEEDS_SHORT ?= 1..60
SEED ?= 1
HOURS ?= 1
BEDS ?= 1
CHAOS ?= run/chaos
BIN := $(CARGO_TARGET_DIR)/debug
SCRIPTS := sim-tests/xtask/scripts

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
programs = $(if $(BUILT),true,$(ROCKS) && cargo build --workspace $(addprefix --bin ,$(1)))
release-programs = $(ROCKS_RELEASE) && cargo build --release --workspace $(addprefix --bin ,$(1))

# Makes the targets $1, then counts and names what they skipped, also after a failure.
with-summary = export KEELSTONE_SKIPS=$(abspath $(CARGO_TARGET_DIR))/skips.txt && : >"$$KEELSTONE_SKIPS" && $(SUBMAKE) $(1); \
	status=$$?; echo; $(BIN)/keelstone-skip summary && [ $$status = 0 ] && echo "all that ran has passed" || \
	{ echo 'FAILED: the cause stands above, before the first line with "***"'; false; }

# No target is a file.
.PHONY: $(shell sed -nE 's/^([a-z][a-z0-9-]*):.*/\1/p' $(MAKEFILE_LIST))

##@ Daily

up: $(DEPS_UP) ## starts three masters and three workers on this machine
	@[ -e $(BIN)/keelstone ] || printf '%s\n' \
		"The first build compiles RocksDB (C++), then about 400 Rust crates, into $(CACHE)." \
		"It took 24 minutes on a fresh machine with two busy cores. Later builds compile only what has changed."
	@echo "This build is not optimised. For real work and for measurements, \`make release\` builds the one that is."
	@$(call programs,keelstone)
	@$(BIN)/keelstone up --dir $(DIR) --port $(PORT) --runtime $(RUNTIME)

demo: build-chaos ## loses a master, a quorum and workers of that cluster, and shows what happens and how long it takes
	@$(BIN)/keelstone-chaos demo --dir $(DIR) --keelstone $(BIN)/keelstone

down: ## stops that cluster; the data stays
	@$(BIN)/keelstone down --dir $(DIR)

# The docs are built at a low priority, in the time that the tests leave while they wait.
test: deps build lint-code build-tests ## all that CI runs; ends with what was skipped (COMPLETE=1: nothing may be)
	@$(call with-summary,--jobs=2 BUILT=1 doc suites lint-python lint-web)

where: ## where a behaviour is decided, what you can set, and how to try it: WORD='some words of it'
	@$(SCRIPTS)/where "$$WORD"

##@ Build and install

release: deps-build ## builds the optimised program for machines of your own, and prints its path
	@$(ROCKS_RELEASE) && cargo build --release -p keelstone && echo $(CARGO_TARGET_DIR)/release/keelstone

# The program that is packed; by default the optimised one, which is built first.
PROGRAM ?=
PACKED = $(or $(PROGRAM),$(CARGO_TARGET_DIR)/release/keelstone)

package: $(if $(PROGRAM),,release) ## packs it as a Debian package and a .tar.gz, and prints their paths (PROGRAM=path: another build)
	@$(SCRIPTS)/deps package
	@$(SCRIPTS)/package $(PACKED) $(CARGO_TARGET_DIR)/package

build: deps-build ## builds everything, tests too
	@$(ROCKS) && cargo build --workspace --all-targets

build-sim: deps-build
	@$(call programs,keelstone-sim)

build-chaos: $(DEPS_UP)
	@$(call programs,keelstone keelstone-chaos keelstone-skip)

deps: ## installs the missing Debian packages that `make test` needs; starts no service
	@$(SCRIPTS)/deps

deps-build: ## only those for building
	@$(SCRIPTS)/deps build

deps-run: ## only those for running containers
	@$(SCRIPTS)/deps run

deps-test: ## only those for the tests
	@$(SCRIPTS)/deps test python

# The old name.
install: deps

app-images: deps-run ## makes the images of docs/application.yaml; the next `make up` imports them
	@$(SCRIPTS)/app-images $(DIR)

csi-images: deps-build deps-run ## makes the image of docs/storage.yaml; the next `make up` imports it
	@$(call programs,keelstone-csi-driver)
	@$(SCRIPTS)/csi-images $(DIR) $(BIN)/keelstone-csi-driver

help: ## lists the targets
	@awk -F ':.*## ' '/^##@ / { printf "%s%s\n", (groups++ ? "\n" : ""), substr($$0, 5) } \
		/^[a-z0-9-]+:.*## / { printf "  %-18s %s\n", $$1, $$2 }' $(MAKEFILE_LIST)

##@ Quick checks

fmt: ## formats the code
	cargo fmt --all

lint: lint-code lint-python lint-web doc ## formatting, clippy with the determinism bans, `deny`, `doc`, and the types and linters of Python and JavaScript

# Debian's programs, so that all get the same verdict.
lint-python:
	@$(SCRIPTS)/deps python
	/usr/bin/mypy --strict --cache-dir $(CARGO_TARGET_DIR)/mypy chaos/e2e/{bed,etcd,guide,monitoring}
	/usr/bin/flake8 --max-line-length 120 chaos/e2e/{bed,clients,etcd,guide,monitoring}

WEB := controlplane/dashboard

$(WEB)/node_modules/.package-lock.json: $(WEB)/package-lock.json
	@$(SCRIPTS)/deps web
	cd $(WEB) && npm ci --ignore-scripts --no-audit --no-fund

lint-web: $(WEB)/node_modules/.package-lock.json
	cd $(WEB) && npm run --silent lint && node --test --test-reporter dot tests/changes.test.js

lint-code: deps-build deny
	cargo fmt --all --check
	@$(ROCKS) && $(if $(CLIPPY_ARGS),cargo build,cargo clippy) --workspace --all-targets $(if $(CLIPPY_ARGS),,-- -D warnings)

deny: ## checks the licences, bans and sources of all dependencies against deny.toml
	@deny="$$($(SCRIPTS)/program cargo-deny)" && "$$deny" --locked check licenses bans sources

# Without clippy, which has seen the code, and without make's job server, which cargo cannot reach from here.
doc: deps-build ## builds the crates' documentation; a warning is an error
	@$(ROCKS) && nice env -u RUSTC_WORKSPACE_WRAPPER -u MAKEFLAGS -u MFLAGS cargo doc --workspace --no-deps --keep-going $(if $(BUILT),--quiet)
	@echo "the documentation is in $(CARGO_TARGET_DIR)/doc"

# What cargo says of the test programs that it built.
TESTS := $(CARGO_TARGET_DIR)/tests.json

build-tests: deps-build
	@$(call programs,keelstone-xtask) $(if $(BUILT),,&& cargo test --workspace --no-run --message-format=json-render-diagnostics >$(TESTS))

unit: deps build-tests ## unit, golden, property, conformance and differential tests, and the tutorial
	@ETCD_FOLDER="$$($(SCRIPTS)/etcd)" && ETCD="$${ETCD:-$$($(SCRIPTS)/program etcd)}" && export ETCD_FOLDER ETCD && \
		$(BIN)/keelstone-xtask unit $(TESTS)

# Simulations only compute, and real processes under faults mostly wait: they run at the same time.
suites:
	@$(SUBMAKE) unit
	@$(SUBMAKE) --jobs=2 --output-sync=recurse sim-short real-short commands-short

real-short: build-chaos
	@$(if $(IS_ROOT),$(SUBMAKE) e2e-short chaos-short,$(BIN)/keelstone-skip check "e2e-short and chaos-short" "not root")

##@ Longer checks

nightly: build-chaos ## what takes longer than make test
	@$(call with-summary,sim madsim differential bugs chaos e2e e2e-long)

containerd-2: deps ## the agent's tests with a newer containerd than Debian's, which is built first (root, Go)
	@$(ROCKS) && programs="$$($(SCRIPTS)/containerd)" && PATH="$$programs:$$PATH" cargo test -p keelstone-agent --test cri

differential: deps-build ## 10,000 random programs of requests against a real etcd and this store
	@$(WITH_ETCD) && export ETCD_FOLDER && DIFFERENTIAL_PROGRAMS=$${DIFFERENTIAL_PROGRAMS:-10000} \
		cargo test -p keelstone-store-server --test it -- differential::random_programs_are --nocapture

# Not `SECONDS`, which is a variable of the shell.
FUZZ_S ?= 600

fuzz: deps-build ## libFuzzer on our parsers, FUZZ_S=600 seconds each: TARGET="write cel" for some; INPUT=file replays a finding
	@export RUSTC_WORKSPACE_WRAPPER=$(CURDIR)/$(SCRIPTS)/fuzz-rustc && $(call programs,keelstone-fuzz) --features keelstone-fuzz/libfuzzer
	@nice $(SCRIPTS)/fuzz $(BIN)/keelstone-fuzz $(DIR)/fuzz $(FUZZ_S) $(TARGET)

##@ Simulation

SIM := nice $(BIN)/keelstone-sim

sim: build-sim ## the CI set of simulations: 60 mixed seeds, 10 twice with equal hashes; every fault point, sight and kind of fault occurs
	$(SIM) --seeds $(SEEDS) --twice-first 10 --jobs 2 --demand-all

sim-short: build-sim ## four minutes of simulations, as `make test` runs them
	$(SIM) --scenario lifecycle --seeds 1..3 --twice-first 1 --jobs 2
	$(SIM) --seeds $(SEEDS_SHORT) --twice-first 3 --jobs 2 --seconds-max 200

# What runs long has a build of its own, optimised like a release but for our assertions and fault points.
FUZZ := nice $(CARGO_TARGET_DIR)/fuzz/keelstone-sim
SEEDS_LONG ?= 61..1000000

build-fuzz: deps-build
	@cargo build --profile fuzz -p keelstone-sim

sim-long: build-fuzz ## simulations until it is stopped; it goes on where it was (the seeds done are in sim.done)
	$(FUZZ) --seeds $(SEEDS_LONG) --jobs 2 --twice-every 50 --done sim.done

SEEDS_LIFECYCLE ?= 1..500

sim-lifecycle: build-fuzz ## 500 seeds of a cluster's life cycle, 10 of them twice, and a cluster that lives for three years
	$(FUZZ) --scenario lifecycle --seeds $(SEEDS_LIFECYCLE) --jobs 2 --twice-every 50
	$(FUZZ) --scenario years --seed 1

sim-speed: build-fuzz ## prints how long 3 masters and 6 nodes take to simulate, idle and loaded
	@for load in idle loaded; do echo "$$load:"; time $(FUZZ) --case sim-tests/scenarios/speed/$$load.txt; done

bugs: build-fuzz ## puts known bugs and other defects in, one at a time, and counts the seeds that find them (BUG=name: this one)
	$(FUZZ) --bugs --jobs 2 $(if $(BUG),--only $(BUG))

bugs-lifecycle: build-fuzz ## the same for the defects of the life cycle, with one search for each
	$(FUZZ) --bugs --scenario lifecycle --samples 1 --shrink-trials 0 --jobs 2 $(if $(BUG),--only $(BUG))

# Another cfg is another build, so it has a target directory of its own; RocksDB is not in it.
MADSIM ?= --seeds 1..300 --twice-first 30 --jobs 2

madsim: deps-build ## the store's core on madsim, which shuffles the order of tasks (MADSIM="--seed 7": one seed), and its tests
	@export RUSTFLAGS="--cfg madsim --cfg tokio_unstable" CARGO_TARGET_DIR=$(CARGO_TARGET_DIR)/madsim && \
		cargo run -q -p keelstone-interleavings -- $(MADSIM) && cargo test -q -p keelstone-interleavings

##@ Real clusters: kubectl and faults

# Runs the subcommand $1 of keelstone-chaos, or skips it where there is no kubectl.
with-kubectl = @if [ -n "$$KUBECTL" ] || command -v kubectl >/dev/null; then set -x; $(BIN)/keelstone-chaos $(1) --keelstone $(BIN)/keelstone; \
	else $(BIN)/keelstone-skip check "keelstone-chaos $(1)" "there is no kubectl on PATH (KUBECTL=/path/to/kubectl names one)"; fi

e2e: deps build-chaos ## every kubectl that is found against a real cluster, with pods as processes and as containers (root)
	$(call with-kubectl,kubectl-e2e)
	$(call with-kubectl,kubectl-e2e --runtime cri)

e2e-short: deps build-chaos ## the oldest and the newest of them, with pods as processes, as in `make test`
	$(call with-kubectl,kubectl-e2e --oldest-and-newest)

TABLES ?= kinds workloads dual-stack faults helm database

e2e-long: deps build-chaos ## kubectl and Helm on real containers: TABLES="kinds workloads dual-stack faults helm database" (root, Go)
	@set -e; $(if $(filter helm,$(TABLES)),HELM="$$($(SCRIPTS)/go-program helm)";) $(if $(filter database,$(TABLES)),$(SCRIPTS)/app-images $(CACHE);) \
		for table in $(TABLES); do echo "$$table:"; HELM="$$HELM" IMAGES=$(CACHE)/images/application.tar $(BIN)/keelstone-chaos kubectl-e2e \
		--keelstone $(BIN)/keelstone --runtime cri --dual-stack --table chaos/e2e/kubectl/$$table.txt; done

DRIVERS ?= cgroupfs systemd

e2e-machines: deps-build $(if $(PROGRAM),,release) ## the package on a virtual Debian machine: DRIVERS="cgroupfs systemd" KEEP=1 ONLY='part of a title' PROGRAM=path (root)
	@$(SCRIPTS)/deps package machines
	@$(call programs,keelstone-chaos)
	@chaos/e2e/machines/run $(PACKED) $(BIN)/keelstone-chaos $(DIR)/machines $(DRIVERS)

e2e-machines-down: ## ends the machines that KEEP=1 has left running
	@chaos/e2e/machines/run --down $(DIR)/machines

e2e-guide: deps-run $(if $(PROGRAM),,release) ## follows docs/guides/cluster.md on machines made of namespaces: PROGRAM=path OLD=path KEEP=1 (root, micromamba)
	@$(SCRIPTS)/deps package python
	@chaos/e2e/guide/run guide $(PACKED) $(DIR)/guide

e2e-recovery: deps build-chaos ## restores, key rotations and changed addresses end well on real processes: CASES="a b" PROGRAM=path (root, micromamba)
	@chaos/e2e/guide/run recovery $(or $(PROGRAM),$(BIN)/keelstone) $(DIR)/recovery $(CASES)

e2e-import: deps ## a cluster that kubeadm has made moves in, and all its objects are compared (root, Go, micromamba)
	@$(ROCKS) && etcd="$$($(SCRIPTS)/etcd etcd etcdctl)" && kubeadm="$$($(SCRIPTS)/program kubeadm)" && \
		PATH="$$(dirname "$$kubeadm"):$$etcd:$$PATH" cargo test --workspace --test machines -- --ignored --nocapture kubeadm

# Runs the ignored tests of `members` that $1 names, with SeaweedFS, in a network without a way out.
with-s3 = $(ROCKS) && weed="$$($(SCRIPTS)/program weed)" && PATH="$$(dirname "$$weed"):$$PATH" \
	cargo test --workspace --test members --config "target.'cfg(unix)'.runner='$(abspath $(SCRIPTS))/offline'" -- --ignored $1

e2e-s3: deps ## backups in a real S3 server: outages, kills, damage, trial restores, a restore to a moment (root, micromamba)
	@$(call with-s3,s3:: --skip s3::measure)

e2e-cloud: deps build-chaos ## three zones under Kubernetes' own cloud controllers, with a fake cloud; one zone is lost (root, Go)
	@cd chaos/e2e/cloud/controller && CGO_ENABLED=0 go build -trimpath -ldflags '-s -w' -o $(abspath $(BIN))/cloud-controller .
	@CLOUD_CONTROLLER=$(abspath $(BIN))/cloud-controller chaos/e2e/on-bed chaos/e2e/cloud/cases.txt $(BIN)/keelstone-chaos $(DIR)/cloud $(BIN)/keelstone

e2e-multicluster: deps build-chaos ## Open Cluster Management places a Deployment on two of three clusters; one is lost (root, Go)
	@chaos/e2e/multicluster/ocm $(DIR)/ocm
	@helm="$$($(SCRIPTS)/program helm)" && HELM="$$helm" OCM=$(abspath $(DIR))/ocm \
		chaos/e2e/on-bed chaos/e2e/multicluster/cases.txt $(BIN)/keelstone-chaos $(DIR)/multicluster $(BIN)/keelstone

OPERATORS ?= flannel cert-manager cloudnative-pg flux syslog-ng

e2e-operators: deps build-chaos ## other projects' operators work while the leader loses its power: OPERATORS="flux flannel" KEEP=1 (root, Go)
	@chaos/e2e/operators/run $(BIN)/keelstone $(BIN)/keelstone-chaos $(DIR)/operators $(OPERATORS)

e2e-kubeadm: deps build-chaos ## Kubernetes' own kubeadm and kubelet join a cluster; the kubelet beside our agent (root, micromamba)
	@kubeadm="$$($(SCRIPTS)/program kubeadm)" && KUBEADM="$$kubeadm" \
		chaos/e2e/on-bed chaos/e2e/kubeadm/cases.txt $(BIN)/keelstone-chaos $(DIR)/kubeadm $(BIN)/keelstone

e2e-clients: deps build-chaos ## the clients for Python, Java (fabric8) and JavaScript watch, exec, forward and apply (root, micromamba)
	@$(SCRIPTS)/deps clients
	@clients="$$(chaos/e2e/clients/fetch)" && CLIENTS="$$clients" \
		chaos/e2e/on-bed chaos/e2e/clients/cases.txt $(BIN)/keelstone-chaos $(DIR)/clients $(BIN)/keelstone

e2e-dashboard: deps $(WEB)/node_modules/.package-lock.json ## the dashboard in Chromium, through a fail-over and with 10,000 pods; screenshots in run/dashboard (root)
	@$(call programs,keelstone)
	@$(WEB)/tests/run $(BIN)/keelstone $(DIR)/dashboard

e2e-monitoring: deps build-chaos ## follows docs/guides/monitoring.md: Prometheus runs the mixins' queries, and each alert fires (root, Go, micromamba; KUBE_PROMETHEUS=a clone of it)
	@$(SCRIPTS)/deps monitoring
	@prometheus="$$($(SCRIPTS)/program prometheus)" && etcd="$$($(SCRIPTS)/go-build --source go.etcd.io/etcd/v3@v3.7.3)" && \
		PROMETHEUS="$$prometheus" ETCD_MIXIN="$$etcd/contrib/mixin" KUBE_PROMETHEUS=$(abspath $(KUBE_PROMETHEUS)) \
		chaos/e2e/on-bed chaos/e2e/monitoring/cases.txt $(BIN)/keelstone-chaos $(DIR)/monitoring $(BIN)/keelstone

e2e-envtest: deps-build ## the test suites of controller-runtime and of JobSet, unchanged, on `keelstone envtest` (Go)
	@$(call programs,keelstone)
	@chaos/e2e/envtest/run test $(BIN)/keelstone $(DIR)/envtest

e2e-operator-test: deps-build ## `keelstone test` on an operator with planted bugs, without them, and on three public ones (Go; PARTS="guide bugs correct public")
	@$(call programs,keelstone)
	@chaos/e2e/operator-test/run $(BIN)/keelstone $(DIR)/operator-test $(PARTS)

e2e-consistency: deps build-chaos ## Porcupine judges our histories, and each anomaly of docs/guides/consistency.md is shown (root, Go)
	@$(call programs,keelstone-sim)
	@chaos/e2e/consistency/run $(BIN) $(DIR)/consistency

e2e-upgrade: deps build-chaos ## a cluster of an older release (OLD=its program, else it is built) is upgraded under traffic (root)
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

chaos: deps build-chaos ## real processes under faults that overlap: SEED=n; report in CHAOS=folder (root)
	$(call with-kubectl,story)
	$(call chaos-runs,180,--overlap,200)
	$(BIN)/keelstone-chaos store --slow-links --faulty-disks --seed $(SEED) --seconds 100 --overlap --folder $(CHAOS)-slow \
		--nemeses slow-sync,delay,rate,kill,pause
	@# Without --faulty-disks, whose filesystem has no birth times.
	$(BIN)/keelstone-chaos store --own-disks --seed $(SEED) --seconds 100 --folder $(CHAOS)-operator \
		--nemeses empty-folder,old-folder,foreign-folder,start-twice,recover,restore

chaos-short: deps build-chaos ## the same with a minute of faults, as in `make test`
	$(call with-kubectl,story)
	$(call chaos-runs,40,--nemeses partition-halves$(,)power-loss$(,)empty-folder,35,--nemeses kill$(,)kill-all$(,)agent-kill)

commands-short: ## each of init, join, rotate, remove, reset and restore once, as in `make test` (root)
	@$(call programs,keelstone keelstone-skip)
	@$(if $(IS_ROOT),chaos/e2e/guide/run nemesis $(BIN)/keelstone $(CHAOS)-commands short,$(BIN)/keelstone-skip check commands-short "not root")

chaos-operator: deps-run $(if $(PROGRAM),,release) ## init, join, remove, rotate, restore and reset at wrong moments: SEED=n ACTS="a b" PROGRAM=path (root)
	@$(SCRIPTS)/deps python
	@chaos/e2e/guide/run nemesis $(PACKED) $(CHAOS)-nemesis $(SEED) $(ACTS)

# In the build for long runs, and with copies of the programs, so that what is built meanwhile changes nothing.
chaos-long: deps ## seed after seed, unattended: HOURS=n in all, on BEDS=n side by side; the result is in run/chaos-long/result.txt (root)
	@$(ROCKS_RELEASE) && cargo build --profile fuzz --workspace --bin keelstone --bin keelstone-chaos
	@mkdir -p $(CHAOS)-long/programs && cp $(CARGO_TARGET_DIR)/fuzz/{keelstone,keelstone-chaos} $(CHAOS)-long/programs
	nice $(CHAOS)-long/programs/keelstone-chaos long --hours $(HOURS) --beds $(BEDS) --seed $(SEED) --folder $(CHAOS)-long \
		--revision $(REVISION) --program $(CHAOS)-long/programs/keelstone $(if $(FLAGS),-- $(FLAGS))

COMPARE ?= conditions schedule

chaos-compare: deps build-chaos ## this store and etcd on slow disks and bad links, then under one schedule of faults: COMPARE="conditions schedule" FLAGS='--rows fsync' (root)
ifneq ($(filter conditions,$(COMPARE)),)
	@$(WITH_ETCD) && $(BIN)/keelstone-chaos conditions --etcd $$ETCD_FOLDER/etcd --revision $(REVISION) --folder $(CHAOS)-conditions $(FLAGS)
endif
ifneq ($(filter schedule,$(COMPARE)),)
	@$(WITH_ETCD) && $(BIN)/keelstone-chaos compare --etcd $$ETCD_FOLDER/etcd --seed $(SEED) --folder $(CHAOS)-compare
endif
	@$(if $(filter-out conditions schedule,$(COMPARE)),echo 'COMPARE takes "conditions" and "schedule"' >&2; exit 2,true)

# The last release; for `mixed-masters`, the last one whose leaders are not fenced.
OLD_COMMIT := 270713b7
mixed-masters: OLD_COMMIT := e72fb531

mixed-masters: deps build-chaos ## masters of an older release (OLD=its program, else it is built) and Kubernetes' leaders beside ours, under faults (root, Go)
	@old="$${OLD:-$$($(SCRIPTS)/old-keelstone $(OLD_COMMIT))}" && programs="$$($(SCRIPTS)/conformance kube-scheduler kube-controller-manager)" && \
		$(BIN)/keelstone-chaos mixed --keelstone $(BIN)/keelstone --old "$$old" --kubernetes "$$programs" --folder $(DIR)/mixed

##@ Comparisons with Kubernetes

PROCS ?= 4
# What is judged: the commit, and whether the product was changed since.
REVISION = $(shell git rev-parse --short HEAD)$(shell git diff --quiet HEAD -- store apiserver node controlplane || echo +changes)

CONFORMANCE_FLAGS = --revision $(REVISION) --procs $(PROCS) $(if $(GATE),--gate $(GATE)) $(if $(FOCUS),--focus "$$FOCUS") \
	$(if $(PASSED),--passed) $(if $(MISSED),--missed) $(if $(ALL),--all) $(if $(ACCEPT),--accept)

conformance: deps ## Kubernetes' own conformance tests, or more of its tests with SUITE=wider: GATE=a,b FOCUS='part of a name' PASSED=1 PROCS=4 (root, Go)
	@$(if $(filter-out wider,$(SUITE)),$(error SUITE=$(SUITE): it is wider, or empty for the conformance tests))
	@$(call programs,keelstone keelstone-conformance)
ifeq ($(SUITE),wider)
	@chaos/e2e/conformance/wider $(BIN)/keelstone $(BIN)/keelstone-conformance $(DIR)/wider $(CONFORMANCE_FLAGS)
else
	@programs="$$($(SCRIPTS)/conformance)" && images="$$($(SCRIPTS)/conformance-images "$$programs")" && \
		$(BIN)/keelstone-conformance --keelstone $(BIN)/keelstone --programs "$$programs" --images "$$images" $(CONFORMANCE_FLAGS)
endif

conformance-store: deps ## Kubernetes' own API server on our store, while its members are killed: PROCS=4 (root, Go)
	@$(call programs,keelstone keelstone-conformance)
	@programs="$$($(SCRIPTS)/conformance ginkgo e2e.test kubectl kube-apiserver kube-controller-manager)" && \
		$(BIN)/keelstone-conformance --on-store --keelstone $(BIN)/keelstone --programs "$$programs" --gate a --procs $(PROCS)

conformance-etcd: deps ## our API server and controllers on etcd: PROCS=4 (root, Go)
	@$(call programs,keelstone keelstone-conformance)
	@$(WITH_ETCD) && programs="$$($(SCRIPTS)/conformance ginkgo e2e.test kubectl)" && $(BIN)/keelstone-conformance --on-etcd $$ETCD_FOLDER/etcd \
		--keelstone $(BIN)/keelstone --programs "$$programs" --gate a --procs $(PROCS)

etcd-tests: deps ## etcd's own test suites on the store: FOCUS='part of a name' PROCS=4 ACCEPT=1 (root, Go)
	@$(call programs,keelstone)
	@chaos/e2e/etcd/run $(BIN)/keelstone $(DIR)/etcd-tests --procs $(PROCS) $(if $(FOCUS),--focus "$$FOCUS") $(if $(ACCEPT),--accept)

upstream: ## asks Kubernetes' own code for the answers that our API is held against, and lists its refusals that no case reaches (Go)
	@$(SCRIPTS)/upstream

record: deps ## records a kube-apiserver's answers to apiserver/server/tests/recorded (Go; RECORDED=part of a file's name)
	@$(ROCKS) && cargo test -p keelstone-apiserver --test api --no-run && \
		$(SCRIPTS)/with-kube-apiserver cargo test --offline -p keelstone-apiserver --test api -- --ignored recorded::record

##@ Benchmarks

bench: deps ## compares the store with etcd in one run (QUICK=1: a few minutes); prints figures, asserts none
	@$(call release-programs,keelstone keelstone-store-bench)
	@$(WITH_ETCD) && $(WITH_GO_CLIENTS) && $(CARGO_TARGET_DIR)/release/keelstone-store-bench --store $(CARGO_TARGET_DIR)/release/keelstone \
		--go-clients "$$GO_CLIENTS" --etcd $$ETCD_FOLDER/etcd $(if $(QUICK),--quick,--write docs/performance.md)

bench-api: deps ## compares a master with kube-apiserver and etcd (QUICK=1: two minutes); prints figures, asserts none (Go)
	@$(call release-programs,keelstone keelstone-api-bench)
	@$(WITH_ETCD) && $(WITH_GO_CLIENTS) && programs="$$($(SCRIPTS)/conformance kube-apiserver)" && $(CARGO_TARGET_DIR)/release/keelstone-api-bench \
		--keelstone $(CARGO_TARGET_DIR)/release/keelstone --kube-apiserver "$$programs/kube-apiserver" \
		--go-clients "$$GO_CLIENTS" $(FLAGS) --etcd $$ETCD_FOLDER/etcd $(if $(QUICK),--quick,--write docs/performance.md)

bench-custom: ## the same for custom resources with CEL rules, and for 500 CRDs (QUICK=1: a fifth); prints figures, asserts none (Go)
	@$(SUBMAKE) bench-api FLAGS=--custom

bench-envtest: deps-build ## envtest's start and memory beside kube-apiserver and etcd (MEASURED=PROGRAM names a program); prints figures, asserts none (Go)
	@$(if $(MEASURED),true,$(call release-programs,keelstone))
	@chaos/e2e/envtest/run bench $(or $(MEASURED),$(CARGO_TARGET_DIR)/release/keelstone) $(DIR)/envtest

bench-controllers: deps ## compares the controllers with kube-controller-manager (QUICK=1: a fifth); prints figures, asserts none (Go)
	@$(call release-programs,keelstone keelstone-api-bench)
	@$(WITH_ETCD) && programs="$$($(SCRIPTS)/conformance kube-apiserver kube-controller-manager)" && $(CARGO_TARGET_DIR)/release/keelstone-api-bench \
		--keelstone $(CARGO_TARGET_DIR)/release/keelstone --kube-apiserver "$$programs/kube-apiserver" \
		--kube-controller-manager "$$programs/kube-controller-manager" --etcd $$ETCD_FOLDER/etcd $(if $(QUICK),--quick,--write docs/performance.md)

bench-scheduler: deps ## compares three masters with kube-scheduler from end to end (QUICK=1: a fifth); prints figures, asserts none (Go)
	@$(call release-programs,keelstone keelstone-api-bench)
	@$(WITH_ETCD) && programs="$$($(SCRIPTS)/conformance kube-apiserver kube-scheduler)" && $(CARGO_TARGET_DIR)/release/keelstone-api-bench \
		--keelstone $(CARGO_TARGET_DIR)/release/keelstone --kube-apiserver "$$programs/kube-apiserver" \
		--kube-scheduler "$$programs/kube-scheduler" --etcd $$ETCD_FOLDER/etcd $(if $(QUICK),--quick,--write docs/performance.md)

bench-backup: deps ## writes beside a full backup of 1 GiB (MIB=N), its upload and a trial restore (MEASURED=PROGRAM names a program); prints figures, asserts none (root, micromamba)
	@$(if $(MEASURED),true,$(call release-programs,keelstone))
	@export MEASURED=$(abspath $(or $(MEASURED),$(CARGO_TARGET_DIR)/release/keelstone)); $(call with-s3,s3::measure --nocapture)

bench-node: deps ## compares a node's parts with kube-proxy, CoreDNS and the kubelet (QUICK=1: a minute); prints figures, asserts none (root, Go)
	@$(call release-programs,keelstone keelstone-api-bench)
	@programs="$$($(SCRIPTS)/conformance kube-proxy kubelet)" && coredns="$$($(SCRIPTS)/go-program coredns)" && \
		$(CARGO_TARGET_DIR)/release/keelstone-api-bench \
		--keelstone $(CARGO_TARGET_DIR)/release/keelstone --kube-proxy "$$programs/kube-proxy" \
		--kubelet "$$programs/kubelet" --coredns "$$coredns" $(if $(QUICK),--quick,--write docs/performance.md)

bench-failover: deps ## fail-over beside three masters of Kubernetes (QUICK=1: two rounds, small sizes; FLAGS=more flags); prints figures, asserts none (root, Go)
	@$(call release-programs,keelstone keelstone-chaos)
	@$(WITH_ETCD) && programs="$$($(SCRIPTS)/conformance kube-apiserver kube-scheduler kube-controller-manager)" && \
		$(CARGO_TARGET_DIR)/release/keelstone-chaos bench failover-table --kubernetes "$$programs" --etcd $$ETCD_FOLDER/etcd \
		--revision $(REVISION) --folder $(DIR)/failover \
		$(if $(QUICK),--rounds 2 --kubernetes-rounds 1 --pods 3000 --nodes 500 --overload-s 20,$(if $(FLAGS),,--write docs/performance.md)) $(FLAGS)

# Runs the benchmark $1 of keelstone-chaos beside Kubernetes.
beside-kubernetes = $(WITH_ETCD) && programs="$$($(SCRIPTS)/conformance kube-apiserver kube-scheduler kube-controller-manager)" && \
	$(BIN)/keelstone-chaos bench $(1) --keelstone $(PACKED) --kubernetes "$$programs" --etcd $$ETCD_FOLDER/etcd --folder $(DIR)/$(1) $(FLAGS)

bench-partitions: deps build-chaos $(if $(PROGRAM),,release) ## availability and staleness under partitions beside Kubernetes; charts and CSV in run/partitions (root, Go)
	@$(call beside-kubernetes,partitions)

bench-scale: deps build-chaos $(if $(PROGRAM),,release) ## pods a second, memory and rest beside Kubernetes: FLAGS='--masters 3 --nodes 40 --pods 3000 --baseline PROGRAM' (root, Go)
	@$(call beside-kubernetes,scale)

bench-idle: deps build-chaos $(if $(PROGRAM),,release) ## CPU, disk wear and memory of an idle cluster: FLAGS='--minutes 15 --baseline PROGRAM' (root)
	@$(BIN)/keelstone-chaos bench idle --keelstone $(PACKED) $(FLAGS)

bench-proxy: deps-build deps-run ## how long the proxy takes to write the rules of 10,000 Services; prints figures (root)
	@$(ROCKS) && cargo test --workspace --test kernel -- --ignored --nocapture

perf-check: build-chaos ## etcdctl's own checks of performance, on one member: LOADS="s m"
	@programs="$$($(SCRIPTS)/etcd etcdctl)" && $(SCRIPTS)/perf-check $(BIN)/keelstone "$$programs" $(LOADS)

failover: ## how long writes stop when the leader is killed, 20 times; prints figures
	@nice cargo run -p keelstone-store-server --example failover

figures: deps build-chaos ## the other figures, on a cluster of its own (root)
	@$(BIN)/keelstone-chaos bench --keelstone $(BIN)/keelstone
