# Everything that is done with this repository. `make` lists it.
# Needs cargo (rustup takes the toolchain of rust-toolchain.toml), a C compiler and coreutils;
# `make setup` installs what the cluster tests use besides.
SHELL := bash
.DEFAULT_GOAL := help
.PHONY: help build install test lint lint-fix fmt doc deny check-unused security sim model fuzz crash hammer linearize lone planted bench \
  bench-scan bench-catch-up bench-growth bench-nodes bench-transfers test-cluster test-upgrade test-hosts test-package dist deb demo stop check pre-commit verify-all ci clean setup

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
# How long the hammer's writers work.
MINUTES ?= 5
# Sequences of `make lone`; 1: daemons are killed meanwhile.
CASES ?= 2000
KILLS ?= 0
# The released commit that `make test-upgrade` begins with, and how often it goes there and back.
FROM ?= 9fa7bc2
RUNS ?= 1
# Operations of `make linearize`.
OPS ?= 100000
# netns: those tests too whose nodes are on hosts of their own; root.
HOSTS ?=

# Where `make install` puts things; DESTDIR before it all, for packages.
PREFIX ?= /usr/local
DESTDIR ?=

BIN = $(or $(CARGO_TARGET_DIR),target)/release
OPTIMISED = --config tests/optimised.toml
BENCH = $(if $(AGAINST),FORMER=$$(scripts/build-release $(AGAINST)) && export FORMER &&) \
  PICKBOXD=$(abspath $(BIN)/pickboxd) cargo run $(OPTIMISED) -p pickbox-tests --bin bench --

help: ## this list
	@grep -E '^[a-z-]+:.*## ' Makefile | sort | sed -E 's/:.*## /\t/' | expand -t 16

build: ## pickboxd and pickbox, optimised, in target/release
	cargo build --release -p pickbox-cli

install: ## the programs, manual pages and completions: PREFIX=/usr/local DESTDIR=; build first
	scripts/install $(BIN) $(PREFIX)

dist: build ## an archive for any distribution, in target/dist
	scripts/dist $(BIN) $(dir $(BIN))dist

deb: build ## the package for Debian and Ubuntu, in target/dist
	scripts/deb $(BIN) $(dir $(BIN))dist

demo: ## three nodes in ./data: files made on each appear on all
	cargo build --release --config scripts/demo.toml -p pickbox-cli
	$(BIN)/pickbox script demo-3-nodes -n $(N)

stop: ## end the nodes of `make demo`
	$(BIN)/pickbox cluster stop

test: ## unit and property tests, and short runs of the simulators, the model checker and the fuzzers
	cargo test --workspace

sim: ## long runs of both simulators: SEEDS=1000 STEPS=20000; SEED=1234 or FOLDER=219 tells one seed
	$(if $(SEED),SIM_SEED=$(SEED)) SIM_SEEDS=$(SEEDS) SIM_STEPS=$(STEPS) \
	  cargo test $(OPTIMISED) -p pickbox-tests --test sim -- --nocapture $(if $(SEED),no_seed)
	$(if $(SEED),true,$(if $(FOLDER),FOLDER_SEED=$(FOLDER)) FOLDER_SEEDS=$(FOLDERS) \
	  cargo test $(OPTIMISED) -p pickbox-tests --test folders -- --nocapture)

model: ## the model checker on the real core: STATES=5000000 of each world
	MODEL_STATES=$(STATES) \
	  cargo test $(OPTIMISED) -p pickbox-tests --test model -- --nocapture --test-threads=1

fuzz: ## any bytes for each gate to the outside: FUZZ_SECONDS=30; with cargo-fuzz if it is there
	tests/fuzz/run $(FUZZ_SECONDS)

test-cluster: build ## real daemons: N=3, T=part-of-a-name, HOSTS=netns; other N: a short test
	PICKBOXD=$(abspath $(BIN)/pickboxd) PICKBOX=$(abspath $(BIN)/pickbox) NODES=$(N) HOSTS=$(HOSTS) \
	  cargo test -p pickbox-tests --test cluster -- --ignored --test-threads=$(JOBS) \
	  $(or $(T),$(if $(filter-out 3,$(N)),smoke))

hammer: build ## programs on every node while daemons die: MINUTES=5 NODES=3 SEED=1; root: networks too, TIGHT=1 small disks
	TIGHT=$(or $(TIGHT),0) PICKBOXD=$(abspath $(BIN)/pickboxd) PICKBOX=$(abspath $(BIN)/pickbox) MINUTES=$(MINUTES) \
	  NODES=$(or $(NODES),$(N)) SEED=$(or $(SEED),1) \
	  HOSTS=$(or $(HOSTS),$(if $(filter 0,$(shell id -u)),netns)) \
	  cargo run -q -p pickbox-tests --bin hammer

lone: build ## one writer's sequences, judged by a plain directory: CASES=2000 SEED=1 KILLS=1 NODES=3
	PICKBOXD=$(abspath $(BIN)/pickboxd) PICKBOX=$(abspath $(BIN)/pickbox) CASES=$(CASES) KILLS=$(KILLS) \
	  NODES=$(or $(NODES),$(N)) SEED=$(or $(SEED),1) cargo run -q $(OPTIMISED) -p pickbox-tests --bin lone

# The next version is optimised too: else it cannot keep up with the writers of the test.
test-upgrade: ## a cluster of FROM=COMMIT becomes one of this version, node by node, and goes back: RUNS=1 SEED=1
	cargo build -q --release -p pickbox-cli --bin pickboxd --features next-level
	install -D $(BIN)/pickboxd $(dir $(BIN))next/pickboxd && rm $(BIN)/pickboxd
	$(MAKE) build
	FORMER=$$(scripts/build-release $(FROM)) PICKBOXD=$(abspath $(BIN)/pickboxd) \
	  NEXT=$(abspath $(dir $(BIN))next/pickboxd) \
	  PICKBOX=$(abspath $(BIN)/pickbox) RUNS=$(RUNS) SEED=$(or $(SEED),1) NODES=$(or $(NODES),$(N)) \
	  cargo run -q -p pickbox-tests --bin upgrade

test-hosts: build ## three Debians with systemd: from the released package FROM=COMMIT to this one, and pickbox setup; root
	former=$$(scripts/build-release $(FROM)) && \
	  scripts/try-hosts "$$(scripts/deb $(BIN) $(dir $(BIN))dist)" "$${former%/*}" $(dir $(BIN))package

test-package: test-hosts ## install, boot, upgrade, remove and purge the package in Debians of their own; root
	scripts/try-package "$$(scripts/deb $(BIN) $(dir $(BIN))dist)" $(dir $(BIN))package

linearize: build ## one order must explain all answers of the file API: OPS=1000000 NODES=3 SEED=1; root: networks too
	PICKBOXD=$(abspath $(BIN)/pickboxd) PICKBOX=$(abspath $(BIN)/pickbox) OPS=$(OPS) \
	  NODES=$(or $(NODES),$(N)) SEED=$(or $(SEED),1) \
	  HOSTS=$(or $(HOSTS),$(if $(filter 0,$(shell id -u)),netns)) \
	  cargo run -q $(OPTIMISED) -p pickbox-tests --bin linearize

crash: ## the log under power cuts and kills: CUTS=30, FS="ext4 xfs"; needs root
	cargo test -p pickbox-tests --test powercut -- --ignored --nocapture --test-threads=1

planted: ## known bugs, one at a time in a copy: the simulator or the tests must find each
	tests/planted/run

bench: build ## figures beside the floor of this disk, some minutes; each bench takes AGAINST=COMMIT ROUNDS=3
	$(BENCH)

bench-scan: build ## the start over a million files: FILES=1000000 DIRS=100000; needs 5 GB and a quarter of an hour
	$(BENCH) scan

bench-catch-up: build ## a node joins and comes back, with FILES=100000 and a tenth of them; needs 5 GB and ten minutes
	$(BENCH) catch-up

bench-growth: build ## the cost of a file while three folders grow: FILES=1000000; needs 20 GB and ten minutes
	$(BENCH) growth

bench-transfers: build ## edits, copies and rotations of large files: BIG_MIB=1024; needs 18 GB
	$(BENCH) transfers

bench-nodes: build ## an edit in the folders of many nodes: NODES=20
	$(BENCH) nodes

lint: ## clippy, warnings are errors
	cargo clippy --workspace --all-targets -- -D warnings

lint-fix: ## let clippy and rustfmt mend what they can
	cargo clippy --workspace --all-targets --fix --allow-dirty --allow-staged
	cargo fmt --all

fmt: ## format all code
	cargo fmt --all

doc: ## the documentation of all crates, in target/doc
	RUSTDOCFLAGS="-D warnings" cargo doc --workspace --no-deps

deny: ## no crate that deny.toml does not allow: bans, licences, sources
	scripts/cargo-tool deny --log-level error check bans licenses sources

check-unused: ## crates that a manifest names and no source uses
	scripts/cargo-tool shear

security: deny ## known holes in the crates that come in, and what deny says; needs the network
	scripts/advisories

check: lint doc test sim ## what must pass before a commit
	cargo fmt --all --check
	scripts/checklist --check

pre-commit: ## the quick part of check: format, lints, the rules of the house
	cargo fmt --all --check
	cargo clippy --workspace --all-targets -- -D warnings
	cargo test -q -p pickbox-tests --test house

verify-all: check check-unused security test-cluster ## everything that needs no root

ci: ## what the continuous integration runs
	.ci/run

setup: ## install the programs that the cluster tests use (Debian, as root)
	scripts/setup

clean: ## remove what was built; `pickbox cluster clean` removes the demo's data
	cargo clean
