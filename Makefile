# Everything a developer or CI does with the project. `make run` and `make test` are all the set-up.

# Outside the checkout, so that a fresh clone and CI reuse what is compiled.
export CARGO_TARGET_DIR ?= $(HOME)/.cache/shanghai/target
# A copy: a test build replaces what cargo leaves in debug/.
BINARY := $(CARGO_TARGET_DIR)/optimised/shanghai
RELEASE := $(CARGO_TARGET_DIR)/release/shanghai

# RocksDB is compiled once a machine and version, then linked: see scripts/rocksdb. The directory's name
# ends in what it is compiled for: on x86-64, see .cargo/config.toml.
ROCKSDB_VERSION := $(shell sed -n '/^name = "librocksdb-sys"/{n;s/.*"\(.*\)"/\1/p}' Cargo.lock)
export ROCKSDB_LIB_DIR ?= $(HOME)/.cache/shanghai/rocksdb-$(ROCKSDB_VERSION)-$(subst x86_64,x86-64-v2,$(shell uname -m))
# Without it, rustc leaves the library to the linker, and so the crates compile before it exists.
unexport ROCKSDB_STATIC
ARGS ?=

# Cargo's arguments that optimise our crates. Dependencies keep their settings, so they are not compiled again.
# Incremental compilation would keep rustc from inlining small functions across modules and crates.
CRATES := $(shell sed -n 's/^\([a-z_]*\) = { opt-level.*/\1/p' Cargo.toml)
# One code generation unit and no line tables take the least processor time.
OPTIMISED_SETTINGS := opt-level=3 debug-assertions=false incremental=false codegen-units=1 debug=false strip=false
OPTIMISED := $(foreach crate,$(CRATES),$(foreach setting,$(OPTIMISED_SETTINGS),--config profile.dev.package.$(crate).$(setting)))
# Planted bugs exist only where core_domain has debug assertions. The soak's tests need them.
WITH_PLANTED_BUGS := --config profile.dev.package.core_domain.debug-assertions=true

.PHONY: build release dist image test-image run demo demo-partition demo-shops check test sim sim-coverage fuzz soak suites bench lint fmt bless setup setup-tests env

## env: what to evaluate in a shell that calls cargo directly: eval $(make -s env)
env:
	@echo export CARGO_TARGET_DIR=$(CARGO_TARGET_DIR) ROCKSDB_LIB_DIR=$(ROCKSDB_LIB_DIR)

## setup: the system packages that are missing (asks apt only if something is)
setup:
	@scripts/setup
	@scripts/huge-pages scripts/rocksdb $(ROCKSDB_LIB_DIR)

## setup-tests: the same for what only tests and linters need
setup-tests: setup
	@scripts/setup-tests

## build: the optimised binary; prints its path last
build:
	@scripts/setup
	@scripts/huge-pages scripts/rocksdb $(ROCKSDB_LIB_DIR) cargo build --workspace --bin shanghai $(OPTIMISED)
	@scripts/refuse-planted-bugs $(CARGO_TARGET_DIR)/debug/shanghai
	@install -C -D $(CARGO_TARGET_DIR)/debug/shanghai $(BINARY)
	@echo $(BINARY)

## run: one node on 127.0.0.1:5433
run: build
	$(BINARY) start $(ARGS)

## demo: three nodes on this machine, with sample data
demo: build
	$(BINARY) demo

## demo-partition: what a cut-off node may still do, and what becomes of it
demo-partition: build
	scripts/demo-partition $(BINARY)

## demo-shops: a centre and two edge nodes; one is cut off, sells, and returns
demo-shops: build
	examples/shops/run.py $(BINARY)

## check: one test or one script: make check T=part_of_a_test_name, make check T=query.slt
check: setup-tests
	@scripts/check '$(T)'

## test: everything CI checks
test: setup-tests
	cargo fmt --all --check
	scripts/test-and-lint

## sim: simulated clusters from new seeds, for ten minutes. SEED=7 replays one; ARGS=--help lists the options
sim: setup
	@scripts/huge-pages cargo build --workspace --bin simulator $(OPTIMISED) $(WITH_PLANTED_BUGS)
	@$(CARGO_TARGET_DIR)/debug/simulator $(if $(SEED),replay --seed $(SEED),$(if $(HUNT),hunt,search)) \
		$(if $(SCHEDULE),--schedule $(SCHEDULE)) $(if $(PLANT),--plant $(PLANT)) $(ARGS)

## sim-coverage: the same, and how many lines of query, transactions, placement and replication the seeds execute
sim-coverage: setup
	@RUSTC_WORKSPACE_WRAPPER=$(CURDIR)/scripts/instrument cargo build --workspace --bin simulator $(OPTIMISED) $(WITH_PLANTED_BUGS)
	@scripts/sim-coverage $(CARGO_TARGET_DIR)/debug/simulator $(CARGO_TARGET_DIR)/coverage $(ARGS)

## fuzz: the four targets of crates/properties under cargo-fuzz, FUZZ_SECONDS (600) each, two at a time
fuzz:
	@scripts/fuzz $(CARGO_TARGET_DIR)-fuzz $(FUZZ_TARGETS)

## soak: the long versions of the process-level tests, optimised
soak: setup-tests
	@SHANGHAI_SOAK=1 cargo nextest run $(OPTIMISED) $(WITH_PLANTED_BUGS) --workspace --tests --profile soak --run-ignored all --no-fail-fast
	@for seed in $$(seq 2 50); do \
		SHANGHAI_SEED=$$seed cargo nextest run $(OPTIMISED) $(WITH_PLANTED_BUGS) --workspace --test simulator repairs::operator || exit; \
	done

## suites: other projects' own tests, on PostgreSQL and on Shanghai. ARGS=rails runs one; ARGS=--help lists the options
suites: build
	@scripts/setup-tests suites
	@tests/suites/run --binary $(BINARY) $(ARGS)

## release: the binary to ship, its hot code laid out side by side; prints its path last
release: build
	@scripts/release $(BINARY) $(RELEASE) $(OPTIMISED)

## dist: the binary to ship as a tarball, a Debian package, a wheel and an npm package, with checksums and licences; prints their paths last
dist: release
	@scripts/dist $(RELEASE) $(CARGO_TARGET_DIR)/dist

## image: an OCI image of the binary to ship; prints its path last
image: release
	@scripts/image $(RELEASE) $(CARGO_TARGET_DIR)/dist

## test-image: the image alone, with the Compose file and with the Helm chart. It needs root
test-image: build setup-tests
	@scripts/setup-tests containers
	@tests/containers/run "$$(scripts/image $(BINARY) $(CARGO_TARGET_DIR)/optimised)" $(ARGS)

## bench: measures the binary to ship, and writes the tables of docs/performance.md and README. ARGS=--help lists the parts
bench: release
	scripts/bench --publish $(RELEASE) $(ARGS)

## lint: clippy, ruff, mypy, shellcheck, ESLint, tsc and actionlint on every file that scripts/lint-exempt.txt does not list
lint: setup-tests
	scripts/lint

fmt:
	cargo fmt --all

## bless: accept the golden scripts' new output
bless:
	UPDATE_GOLDENFILES=1 cargo nextest run --workspace --tests --no-fail-fast --ignore-default-filter
