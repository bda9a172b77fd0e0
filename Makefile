# All development commands. `make` lists the usual ones, and `make help-all` the rest too.
# They need cargo (rustup takes the toolchain of rust-toolchain.toml), a C compiler and coreutils;
# `make setup` installs the rest.
SHELL := bash
.DEFAULT_GOAL := help

# Nodes of `make demo` and `make test-cluster`.
N ?= 3
# Seeds of the simulator, and steps of each; or one seed, to be told step by step.
SEEDS ?= 1000
STEPS ?= 20000
SEED ?=
# Seeds of the simulated folder; or one of them, to be told step by step.
FOLDERS ?= 200
FOLDER ?=
# States that the model checker looks at in each of its worlds.
STATES ?= 5000000
# For each gate that takes bytes from outside.
FUZZ_SECONDS ?= 30
# Cluster tests that run at the same time; a filter for their names.
JOBS ?= 2
T ?=
# How long the writers of `make hammer` (5) and `make bank` (10) work.
MINUTES ?=
# Changes of `make test-nginx`.
CHANGES ?= 500
# Sequences of `make lone` (2000), or the cases of `make test-service-parts` (all).
CASES ?=
# 1: `make lone` kills daemons meanwhile.
KILLS ?= 0
# The released commit that `make test-upgrade` starts from, and how often it upgrades and goes back.
FROM ?= e22b72f
RUNS ?= 1
# 1: it also upgrades this version to one with a further level, which takes another build.
NEXT_LEVEL ?= 1
# 1: `make linearize`, `hammer`, `drill` and `test-wordpress` run on two servers and a witness.
WITNESS ?= 0
# Operations of `make linearize`.
OPS ?= 100000
# netns: those tests too whose nodes are on hosts of their own; root.
HOSTS ?=
# A directory with pickbox and pickboxd, and a Debian package, to test in place of a new build.
PROGRAMS ?=
PACKAGE ?=
# The same for `make test-applications` and `make bench-cuts`, which need only the program pickbox.
PICKBOX ?=
# More arguments for cargo in `make build`.
BUILD_FLAGS ?=

# Where `make install` puts things; DESTDIR before it all, for packages.
PREFIX ?= /usr/local
DESTDIR ?=

BIN = $(or $(CARGO_TARGET_DIR),target)/release
BUILT = $(if $(PROGRAMS),,build)
TESTED = PICKBOXD=$(abspath $(or $(PROGRAMS),$(BIN))/pickboxd) PICKBOX=$(abspath $(or $(PROGRAMS),$(BIN))/pickbox)
PROGRAM = $(or $(PICKBOX),$(or $(PROGRAMS),$(BIN))/pickbox)
DEB = $(or $(PACKAGE),$$(packaging/pack-deb $(or $(PROGRAMS),$(BIN)) $(dir $(BIN))dist))
# These end with a list of the skipped tests. After `su`, root's PATH lacks the directories of mkfs and nft.
LIST_SKIPS = TARGET=$@ scripts/list-skips
CLUSTER_TESTS = PATH="$$PATH:/usr/sbin:/sbin" $(LIST_SKIPS) cargo test -p pickbox-tests --test cluster -- --ignored
OPTIMISED = --config tests/optimised.toml
BENCH = $(if $(AGAINST),FORMER=$$(scripts/build-release $(AGAINST)) && export FORMER &&) \
  PICKBOXD=$(abspath $(BIN)/pickboxd) PICKBOX=$(abspath $(BIN)/pickbox) cargo run $(OPTIMISED) -p pickbox-tests --bin bench --

##@ Getting started
.PHONY: help help-all demo demo-programs stop build install setup clean

# `##@` begins a group, and `##` describes a target.
USUAL = help-all demo stop build install setup clean pre-commit ci release-check fmt test test-cluster bench deb

help: ## show the usual targets
	@awk -F ':.*## ' -v usual=' $(USUAL) ' '/^[a-z0-9-]+:.*## / && index(usual, " " $$1 " ") { printf "  %-15s %s\n", $$1, $$2 }' Makefile

help-all: ## show all targets: simulators, long runs, system tests, benchmarks and packages
	@awk -F ':.*## ' '/^##@ / { print gap substr($$0, 5); gap = "\n" } \
	  /^[a-z0-9-]+:.*## / { printf "  %-23s %s\n", $$1, $$2 }' Makefile

demo: demo-programs ## start three nodes in ./data and show files replicating between them
	$(BIN)/pickbox script demo-3-nodes -n $(N)

demo-programs: ## only build the programs of `make demo`, which is quicker than `make build`
	cargo build --release --config scripts/demo.toml -p pickbox-cli --bin pickbox
	ln -f $(BIN)/pickbox $(BIN)/pickboxd

stop: ## stop the nodes of `make demo`
	$(BIN)/pickbox cluster stop

# One program has both names, so it is linked once.
build: ## build bin/pickbox and bin/pickboxd, optimised
	cargo build --release $(BUILD_FLAGS) -p pickbox-cli --bin pickbox
	ln -f $(BIN)/pickbox $(BIN)/pickboxd
	install -C -D $(BIN)/pickbox bin/pickbox
	ln -f bin/pickbox bin/pickboxd

install: ## install the programs, manual pages and completions after `make build` (PREFIX=/usr/local DESTDIR=)
	scripts/install $(BIN) $(PREFIX)

setup: security-install ## install a git pre-commit hook and the development tools (Debian or Ubuntu; uses sudo)
	scripts/install-hook
	scripts/cargo-tool shear --version
	scripts/setup

clean: ## remove what was built; `pickbox cluster clean` removes the data of the demo
	cargo clean
	rm -f bin/pickbox bin/pickboxd

##@ Combined checks
.PHONY: pre-commit ci release-check check verify-all

pre-commit: ## check before a commit, as the git hook does: formatting, lints and the rules for the sources
	cargo fmt --all --check
	$(MAKE) lint
	cargo test -q -p pickbox-tests --test house

ci: ## check before a push: `pre-commit`, `test`, the demo and `test-cluster`; needs root, and about an hour
	.ci/run

release-check: ## check before a release: `ci` and every other test, resumably (SHORT=1 for four hours, T=STEP); needs root, and a day
	scripts/release-check $(if $(SHORT),--short) $(T)

check: lint doc test sim ## a check without root or daemons: formatting, `lint`, `doc`, `test`, `sim` and the Raft checklist
	cargo fmt --all --check
	scripts/checklist --check

verify-all: check check-unused security test-cluster ## `check`, plus `check-unused`, `security` and `test-cluster`; needs the network, but not root

##@ Formatting, lints and dependencies
.PHONY: fmt lint lint-fix deny check-unused security security-install

fmt: ## format all code
	cargo fmt --all

lint: ## run shellcheck, eslint, tsc, pyflakes, mypy and clippy; warnings are errors
	scripts/lint-shell
	scripts/lint-dashboard
	scripts/lint-python
	cargo clippy --workspace --all-targets -- -D warnings

lint-fix: ## apply the fixes of clippy and rustfmt
	cargo clippy --workspace --all-targets --fix --allow-dirty --allow-staged
	cargo fmt --all

deny: ## check the dependencies against deny.toml: bans, licences and sources
	scripts/cargo-tool deny --log-level error check bans licenses sources

check-unused: ## find dependencies that no source file uses
	scripts/cargo-tool shear

security: deny ## check the dependencies for known vulnerabilities, and run `make deny`; needs the network
	scripts/advisories

security-install: ## install cargo-deny, which `make security` uses, in target/tools
	scripts/cargo-tool deny --version

##@ Tests without daemons
.PHONY: test properties coverage sim sim-hour model fuzz crash planted

test: ## run the unit and property tests, and short runs of the simulators, the model checker and the fuzzers, always with the same seeds
	$(LIST_SKIPS) cargo test --workspace --

properties: ## run only the property tests, with new seeds (RUNS=1); SEED=1234 replays one
	scripts/properties $(or $(SEED),$$(date +%s)) $(RUNS)

coverage: ## run the tests of `make test` and report their coverage in target/llvm-cov/html
	scripts/coverage

sim: ## run both simulators for longer (SEEDS=1000 STEPS=20000); SEED=1234 or FOLDER=219 replays one seed
	$(if $(SEED),SIM_SEED=$(SEED)) SIM_SEEDS=$(SEEDS) SIM_STEPS=$(STEPS) \
	  cargo test $(OPTIMISED) -p pickbox-tests --test raft_sim -- --nocapture $(if $(SEED),no_seed)
	$(if $(SEED),true,$(if $(FOLDER),FOLDER_SEED=$(FOLDER)) FOLDER_SEEDS=$(FOLDERS) \
	  cargo test $(OPTIMISED) -p pickbox-tests --test folder_sim -- --nocapture)

sim-hour: ## run new seeds of the simulated folder, and count the requests and the reasons to wait (MINUTES=60 FIRST=SEED)
	FOLDER_MINUTES=$(or $(MINUTES),60) FOLDER_FIRST=$(or $(FIRST),$$(date +%s)) \
	  cargo test $(OPTIMISED) -p pickbox-tests --test folder_sim -- --nocapture no_seed

model: ## run the model checker on the Raft core (STATES=5000000 for each scenario)
	MODEL_STATES=$(STATES) \
	  cargo test $(OPTIMISED) -p pickbox-tests --test model -- --nocapture --test-threads=1

fuzz: ## fuzz every parser of outside input (FUZZ_SECONDS=30), with cargo-fuzz if it is installed
	tests/fuzz/run $(FUZZ_SECONDS)

# Another test's new mount namespace would keep a copy of its mount, and with it the file system that was cut off.
crash: ## test the write-ahead log under power cuts and kills (CUTS=30 FS="ext4 xfs"); needs root
	$(if $(filter 0,$(shell id -u)),unshare --mount) cargo test -p pickbox-tests --test powercut -- --ignored --nocapture --test-threads=1

planted: ## put known bugs into a copy, one at a time, and check that the tests find each (T="NAME...")
	tests/planted/run $(T)

##@ Tests with real daemons
.PHONY: test-cluster test-fsx test-mounts test-names test-snapshot test-nginx test-releases test-upgrade

test-cluster: $(BUILT) ## run the tests with real daemons (T=part-of-a-name HOSTS=netns); with N other than 3, one short test
	$(TESTED) NODES=$(N) HOSTS=$(HOSTS) \
	  $(CLUSTER_TESTS) --test-threads=$(JOBS) \
	  $(or $(T),$(if $(filter-out 3,$(N)),smoke))

test-fsx: $(BUILT) ## run fsx as a service, and compare its file on all hosts after each cut (CUTS=300); builds fsx
	cargo install --locked --quiet --root $(dir $(BIN))tools fsx@0.3.2
	printf 'flen = 8388608\n' >$(dir $(BIN))tools/fsx.toml
	$(TESTED) CUTS=$(or $(CUTS),300) EXERCISER='$(abspath $(dir $(BIN))tools)/bin/fsx -vv -S 1 -f $(abspath $(dir $(BIN))tools)/fsx.toml' \
	  $(CLUSTER_TESTS) an_exercised_file

test-mounts: $(BUILT) ## root: mount and unmount volumes, and save through mounted files, as a seed draws it (RUNS=10 STEPS=200 SEED=1)
	$(TESTED) RUNS=$(if $(filter file,$(origin RUNS)),10,$(RUNS)) STEPS=$(if $(filter file,$(origin STEPS)),200,$(STEPS)) SEED=$(or $(SEED),1) \
	  $(CLUSTER_TESTS) --nocapture mounts::drawn

test-names: $(BUILT) ## root: stop three hosts with names, permute their addresses and start them; prints the slowest commit (ROUNDS=20)
	$(TESTED) HOSTS=netns ROUNDS=$(or $(ROUNDS),20) \
	  $(CLUSTER_TESTS) --nocapture names::a_cluster_with_names

test-snapshot: ## root: a snapshot survives changes of ten times the size of a disk, and the loss of any node (DISKS=10)
	DISKS=$(or $(DISKS),10) $(MAKE) test-cluster T=a_snapshot_survives_whole_disks

test-nginx: $(BUILT) ## change the configuration of nginx on three hosts under requests, while runners and daemons are killed (CHANGES=500 SEED=1)
	$(TESTED) CHANGES=$(CHANGES) SEED=$(or $(SEED),1) \
	  $(CLUSTER_TESTS) --nocapture recipes::nginx_run

test-releases: $(BUILT) ## deploy releases to a mirror while nginx serves it (RELEASES=100)
	$(TESTED) RELEASES=$(or $(RELEASES),100) \
	  $(CLUSTER_TESTS) --test-threads=$(JOBS) no_request_fails

test-upgrade: $(BUILT) ## upgrade a cluster of the latest release node by node, and go back (FROM=COMMIT RUNS=1 SEED=1)
	set -e; FORMER=$$(scripts/build-release $(FROM)); \
	  NEXT=$(if $(filter 1,$(NEXT_LEVEL)),$$(scripts/build-next)); export FORMER NEXT; \
	  $(TESTED) RUNS=$(RUNS) SEED=$(or $(SEED),1) NODES=$(or $(NODES),$(N)) cargo run -q -p pickbox-tests --bin upgrade

##@ Long runs with real daemons
.PHONY: hammer lone recorder bank drill linearize year

hammer: $(BUILT) ## write on every node while daemons are killed (MINUTES=5 NODES=3 SEED=1 WITNESS=1); as root also network faults, and small disks with TIGHT=1
	TIGHT=$(or $(TIGHT),0) WITNESS=$(WITNESS) $(TESTED) MINUTES=$(or $(MINUTES),5) \
	  NODES=$(or $(NODES),$(N)) SEED=$(or $(SEED),1) \
	  HOSTS=$(or $(HOSTS),$(if $(filter 0,$(shell id -u)),netns)) \
	  cargo run -q -p pickbox-tests --bin no-lost-writes

lone: $(BUILT) ## compare one writer's changes with the same changes in a plain directory (CASES=2000 SEED=1 KILLS=1 NODES=3); as root also under partitions
	$(TESTED) CASES=$(or $(CASES),2000) KILLS=$(KILLS) \
	  HOSTS=$(or $(HOSTS),$(if $(filter 0,$(shell id -u)),netns)) \
	  NODES=$(or $(NODES),$(N)) SEED=$(or $(SEED),1) cargo run -q $(OPTIMISED) -p pickbox-tests --bin lone-writer

recorder: $(BUILT) ## compare exports of the past on four nodes with a plain directory (CALLS=10000 INDICES=1000 SEED=1)
	$(TESTED) SEED=$(or $(SEED),1) cargo run -q -p pickbox-tests --bin recorder

bank: $(BUILT) ## transfer money in SQLite databases, with readers, moves, restores and faults that a seed draws (MINUTES=30 SEED=1)
	$(TESTED) MINUTES=$(or $(MINUTES),30) SEED=$(or $(SEED),1) NODES=$(or $(NODES),$(N)) cargo run -q -p pickbox-tests --bin sqlite-transactions

drill: $(BUILT) ## root: crash, cut off and freeze the host of a service; check its data and time each takeover (ROUNDS=200 TTL=3 SEED=1 WITNESS=1)
	$(TESTED) WITNESS=$(WITNESS) ROUNDS=$(or $(ROUNDS),200) TTL=$(or $(TTL),3) SEED=$(or $(SEED),1) cargo run -q -p pickbox-tests --bin service-failover

linearize: $(BUILT) ## check that the file API is linearizable (OPS=100000 NODES=3 SEED=1 WITNESS=1); as root also under network faults
	$(TESTED) WITNESS=$(WITNESS) OPS=$(OPS) \
	  NODES=$(or $(NODES),$(N)) SEED=$(or $(SEED),1) \
	  HOSTS=$(or $(HOSTS),$(if $(filter 0,$(shell id -u)),netns)) \
	  cargo run -q $(OPTIMISED) -p pickbox-tests --bin linearize

year: $(BUILT) ## root: a compressed year of a small site, with a checked backup each night (DAYS=365)
	$(TESTED) DAYS=$(or $(DAYS),365) $(CLUSTER_TESTS) --nocapture year::

##@ System tests (tests/system)
.PHONY: test-hosts test-package test-rpm test-containers test-manual test-wordpress test-wordpress-balanced test-service test-gitea test-applications test-package-managers test-receiver-cuts test-arm64 test-kernel

test-hosts: $(if $(PACKAGE),,build) ## test upgrading from the latest release (or FROM=COMMIT) and `pickbox setup` on three Debian containers; needs root
	former=$$(scripts/build-release $(FROM)) && tests/system/hosts "$(DEB)" "$${former%/*}" $(dir $(BIN))package

test-package: test-hosts ## install, boot, upgrade, remove and purge the package in Debian containers; needs root
	tests/system/package "$(DEB)" $(dir $(BIN))package

test-rpm: $(BUILT) ## install, upgrade and remove the rpm in a Debian container while nodes run; needs root
	tests/system/rpm $(or $(PROGRAMS),$(BIN)) $(dir $(BIN))package

test-containers: $(BUILT) ## run the compose file and the Ansible role, and wipe their first node (T=compose or T=ansible); needs root
	PACKAGE=$(PACKAGE) tests/system/containers $(or $(PROGRAMS),$(BIN)) $(dir $(BIN))package $(T)

test-manual: $(if $(PACKAGE),,build) ## run the guide and the manual's other transcripts on Debian containers (T=guide; RECORD=1 writes their output into the pages); needs root
	RECORD=$(RECORD) tests/system/manual "$(DEB)" $(dir $(BIN))manual $(T)

test-wordpress: $(if $(PACKAGE)$(PROGRAMS),,build) ## follow examples/wordpress/README.md on three Debian containers, and live through a month of work and faults (SEED=1 DAYS=60 EVENTS=reboot WITNESS=1); needs root
	SEED=$(SEED) DAYS=$(DAYS) WITNESS=$(WITNESS) tests/system/wordpress "$(DEB)" $(dir $(BIN))wordpress$(if $(filter 1,$(WITNESS)),-witness) $(EVENTS)

test-wordpress-balanced: $(if $(PACKAGE),,build) ## follow examples/wordpress/balanced.md on four Debian containers under requests; needs root
	tests/system/wordpress-balanced "$(DEB)" $(dir $(BIN))wordpress-balanced

test-service: $(if $(PACKAGE),,build) ## follow docs/reference/failover.md with MediaWiki on Debian containers, as a unit and as a container; needs root
	tests/system/service "$(DEB)" $(dir $(BIN))service

.PHONY: test-leaving
test-leaving: $(if $(PACKAGE),,build) ## retire all hosts of a cluster on Debian containers, and remove the package; needs root
	tests/system/leaving "$(DEB)" $(dir $(BIN))leaving

.PHONY: test-witness
test-witness: $(if $(PACKAGE)$(PROGRAMS),,build) ## set up two servers and a witness on Debian containers, and reboot and replace each; needs root
	tests/system/witness "$(or $(PACKAGE),$$(packaging/pack-deb $(or $(PROGRAMS),$(BIN)) $(dir $(BIN))dist))" $(dir $(BIN))witness

.PHONY: test-going-back
test-going-back: $(if $(PACKAGE),,build) ## upgrade Debian containers with a service, a hook and a mirror from the latest release (or FROM=COMMIT), and go back; needs root
	former=$$(scripts/build-release $(FROM)) && tests/system/going-back "$(DEB)" "$${former%/*}" $(dir $(BIN))going-back

.PHONY: test-replace
test-replace: $(if $(PACKAGE),,build) ## add, replace and restore Debian containers with nginx, an alert and a service from a saved setup; needs root
	tests/system/replace "$(DEB)" $(dir $(BIN))replace

.PHONY: test-service-add
test-service-add: $(if $(PACKAGE),,build) ## add and remove services on Debian containers, with interruptions, and then remove the package; needs root
	tests/system/service-add "$(DEB)" $(dir $(BIN))service-add

.PHONY: test-service-parts test-service-restore
test-service-parts: $(if $(PACKAGE),,build) ## add, kill, move, cut off, reinstall and remove Debian's own servers and a Compose project on containers (CASES=postgresql); needs root
	tests/system/service-parts "$(DEB)" $(dir $(BIN))service-parts $(CASES)
test-service-restore: $(if $(PACKAGE),,build) ## restore Debian's MariaDB by each of its names, in each layout of a service; needs root
	tests/system/service-parts "$(DEB)" $(dir $(BIN))service-parts restores

test-gitea: $(if $(PACKAGE),,build) ## give Gitea standbys on Debian containers, then reboot, upgrade and disconnect them (ROUNDS=10); needs root, and micromamba or GITEA=PROGRAM
	ROUNDS=$(ROUNDS) GITEA=$(GITEA) tests/system/gitea "$(DEB)" $(dir $(BIN))gitea

test-applications: $(if $(PICKBOX),,$(BUILT)) ## fail the host of Gitea, PostgreSQL, Redis, Prometheus and MariaDB under writes (APPS=redis FAULTS=25 ONLY=move FS="ext4 xfs" SEED=1 JOBS=2); needs root, and micromamba or GITEA=PROGRAM
	PICKBOX=$(PROGRAM) tests/system/applications $(dir $(BIN))applications

test-package-managers: $(BUILT) ## upgrade packages with pip, npm and Composer in a replicated folder, and undo each upgrade
	tests/system/package-managers $(or $(PROGRAMS),$(BIN))

test-receiver-cuts: $(BUILT) ## cut the power of a host that only receives; no name may appear or change (CUTS=25 FS="ext4 xfs" SEED=1); needs root
	$(TESTED) CUTS=$(CUTS) FS="$(FS)" SEED=$(SEED) tests/system/receiver-cuts

test-arm64: ## cross-compile the last commit for arm64 and run the demo under qemu-user; needs Debian and Linux 6.7
	programs=$$(tests/system/support/build-arm64 $(dir $(BIN))arm64) && tests/system/arm64 "$$programs" $(dir $(BIN))arm64

test-kernel: $(BUILT) ## run the short cluster test on Debian's kernel (6.1 on Debian 12) under qemu-system
	tests/system/kernel $(or $(PROGRAMS),$(BIN)) $(dir $(BIN))kernel $(T)

##@ Benchmarks
.PHONY: bench bench-ageing bench-bursts bench-busy bench-catch-up bench-copies bench-costly bench-cuts bench-growth bench-holds bench-hooks bench-links bench-mirrors bench-nodes bench-past bench-scan bench-transfers bench-witness

bench: build ## run the benchmarks, some minutes; every bench target but bench-ageing, bench-cuts and bench-witness takes AGAINST=COMMIT ROUNDS=3
	$(BENCH)

bench-ageing: $(if $(PICKBOX),,$(BUILT)) ## measure whether the cuts of a PostgreSQL stay quick, and check its past (FS="xfs ext4 btrfs" MINUTES= MB=2000); needs root, 20 GB and two hours
	PICKBOX=$(PROGRAM) tests/system/bench-ageing

bench-bursts: build ## measure many small files, also while another node edits once a second (FILES=10000); FILES=100000 takes over 10 minutes
	$(BENCH) bursts

bench-busy: build ## measure the bytes that busy files write, and an edit beside a copy (ONLY=database,log,image,edit,journal); needs root and 8 GB
	scripts/setup sqlite3 mkfs.ext4 mkfs.xfs losetup
	$(BENCH) busy

bench-catch-up: build ## measure how fast a node joins and catches up (FILES=100000); needs 5 GB and 10 minutes
	$(BENCH) catch-up

bench-copies: build ## measure copying photos, larger files and a source tree; SCALE=10 ROUNDS=1 needs 30 GB
	$(BENCH) copies

bench-costly: build ## measure a growing log, a sparse image, many ignore files and renames
	$(BENCH) costly

bench-cuts: $(if $(PICKBOX),,$(BUILT)) ## measure a service without and with cuts (ONLY=postgres-200,postgres-2000,mariadb,sqlite-wal,sqlite-journal FS="ext4 xfs" RATE=100 MODES=on); needs root, 14 GB and 16 GB of memory
	PICKBOX=$(PROGRAM) tests/system/bench-cuts

bench-growth: build ## measure the cost of a file while three folders grow (FILES=1000000); needs 20 GB and 10 minutes
	$(BENCH) growth

bench-holds: build ## measure how long requests wait while a large deletion is held, rejected and approved (FILES=100000); needs 3 GB
	$(BENCH) holds

bench-hooks: build ## measure how soon a hook starts on the other nodes after a change (OPS=60)
	$(BENCH) hooks

bench-links: build ## measure transfers, and an edit beside them, over poor connections (ONLY=far,lossy,narrow,busy); needs root and 4 GB
	scripts/setup ip tc nsenter python3
	$(BENCH) links

bench-mirrors: build ## measure a release and edits with many mirrors, and one beside lsyncd (MIRRORS=100 FILES=500 OPS=30); needs 1 GB
	scripts/setup rsync lsyncd=lsyncd
	$(BENCH) mirrors

bench-nodes: build ## measure an edit in a cluster of many nodes (NODES=20)
	$(BENCH) nodes

bench-past: build ## measure snapshots, listing the past and export with many files (FILES=1000000); needs 10 GB and 35 minutes
	$(BENCH) past

bench-scan: build ## measure the start with many files (FILES=1000000 DIRS=100000); needs 5 GB and 15 minutes
	$(BENCH) scan

bench-transfers: build ## measure edits, copies and rotations of large files (BIG_MIB=1024); needs 18 GB
	$(BENCH) transfers

bench-witness: $(BUILT) ## measure a witness's memory, its writes beside PostgreSQL, and an edit while it is far away (ONLY=edit,writes,memory MINUTES=5 FILES=1000000); needs root and 10 GB
	scripts/setup ip nsenter python3 mkfs.ext4 pgbench=postgresql
	$(TESTED) MINUTES=$(or $(MINUTES),5) cargo run -q -p pickbox-tests --bin bench -- witness

##@ Packages (packaging/)
.PHONY: dist deb rpm image

dist: $(BUILT) ## build an archive for any distribution, the Debian package, the rpm and SHA256SUMS in target/dist
	packaging/pack-dist $(or $(PROGRAMS),$(BIN)) $(dir $(BIN))dist

deb: $(BUILT) ## build the package for Debian and Ubuntu in target/dist
	packaging/pack-deb $(or $(PROGRAMS),$(BIN)) $(dir $(BIN))dist

rpm: $(BUILT) ## build the package for distributions that use rpm in target/dist
	packaging/pack-rpm $(or $(PROGRAMS),$(BIN)) $(dir $(BIN))dist

image: $(BUILT) ## build an OCI image for Podman or Docker in target/dist (PROGRAMS=DIR takes built programs)
	packaging/pack-image $(or $(PROGRAMS),$(BIN)) $(dir $(BIN))dist

##@ Documentation
.PHONY: doc pictures

doc: ## build the documentation of all crates in target/doc
	RUSTDOCFLAGS="-D warnings" cargo doc --workspace --no-deps

pictures: $(BUILT) ## take the pictures of the dashboard in docs/images, or with ALL=DIR those of every view; needs root
	scripts/dashboard-pictures $(or $(PROGRAMS),$(BIN)) $(ALL)
