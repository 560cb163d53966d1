# A bare "make" lists the targets.

SHELL := bash
.SHELLFLAGS := -euo pipefail -c
.DEFAULT_GOAL := help

VERSION ?= $(shell cmd/dist/version)
COMMIT  ?= $(shell git rev-parse HEAD 2>/dev/null || echo unknown)

# Time for each fuzz target, and how many run at once (each on one core).
FUZZTIME  ?= 20s
FUZZ_JOBS ?= $(shell nproc)
# Upper bound in seconds for all fuzz targets together; 0 is none. With more targets than fit, each gets less.
FUZZ_TOTAL ?= 0
# How long an input that reaches new code, or fails, is shrunk: .ci/fuzz says why so briefly.
FUZZ_MINIMIZE ?= 10x
# Whose coverage guides the fuzzer: that of all packages, or only of our own.
FUZZ_GUIDE ?= all
# Random clusters for the planner's simulator in "make clusters".
SIM_SEEDS ?= 100000

BENCH ?= .

# Go's own bound, 10 minutes a package, is too near for the long suites on a machine that others use too.
TEST_TIMEOUT ?= 50m

# All targets build as "make build" does: with other flags, Go would compile every package once more.
# With these tags, the standard library is the same with cgo, which the tests against RocksDB need.
# No target keeps debug information.
TAGS := netgo,osusergo
export CGO_ENABLED ?= 0
export GOFLAGS += -trimpath -gcflags=all=-dwarf=false -tags=$(TAGS)

# The helper modules take longer to optimise than to run. The last pattern that matches a package counts: the standard library
# is compiled already, and compression has real work.
UNOPTIMISED = GOFLAGS="$$GOFLAGS '-gcflags=all=-N -l -dwarf=false' -gcflags=std=-dwarf=false \
	-gcflags=github.com/klauspost/...=-dwarf=false"

# "make lint" vets, so that tests need not. Tests start a thousand short processes: with a larger heap these have no garbage
# collection before their first line. The limit keeps the tests of the command line, whose stores are in memory, at that size.
TEST = GOGC=400 GOMEMLIMIT=3GiB go test -vet=off -timeout $(TEST_TIMEOUT) $(TEST_FLAGS)
TEST_FLAGS ?=
JUDGED_TEST = CGO_ENABLED=1 TIKV_REPAIR_ORACLE=1 $(TEST) -count=1 -tags $(TAGS),rocksdb

STATICCHECK := honnef.co/go/tools/cmd/staticcheck@v0.8.2
LINTERS := '$(CURDIR)/.cache/lint'

# Stock RocksDB of the three lines that TiKV forked.
ROCKSDBJNI := 6.4.6 6.29.5 8.10.2
ORACLE_DIR := .cache/oracle
ORACLE_JARS := $(ROCKSDBJNI:%=$(ORACLE_DIR)/rocksdbjni-%.jar)

# TiKV's own raft-engine in a small program; its target directory is not committed, its Cargo.lock is.
RAFTENGINE := tests/oracle/raftengine
RAFTENGINE_JUDGE := $(RAFTENGINE)/target/release/raftengine-judge

# etcd as PD embeds it, in a small program of a module of its own.
ETCD := tests/oracle/etcd/judge
ETCD_JUDGE := $(ORACLE_DIR)/etcd-judge

# The suite for real servers is a module of its own, too.
REAL := tests/real

.PHONY: help
help: ## list the targets
	@awk -F ':.*## ' '/^[a-z-]+:.*## / { printf "  %-12s %s\n", $$1, $$2 }' $(MAKEFILE_LIST)

BUILD = CGO_ENABLED=0 go build -trimpath -buildvcs=false \
	-ldflags '-s -w -X main.version=$(VERSION) -X main.revision=$(COMMIT)'

.PHONY: build
build: ## build the static binary bin/tikv-repair
	$(BUILD) -o bin/tikv-repair ./cmd/tikv-repair

# One commit gives the same bytes each time. What is in dist has the time of the commit.
.PHONY: dist
dist: export SOURCE_DATE_EPOCH ?= $(shell git log -1 --format=%ct)
dist: ## on Linux: make binaries, archives, packages and a container image for amd64 and arm64, in dist
	@[[ -n "$$SOURCE_DATE_EPOCH" ]] || { echo 'not a git checkout: set VERSION=v1.2.3 and SOURCE_DATE_EPOCH=SECONDS'; exit 1; }
	rm -rf dist
	for arch in amd64 arm64; do GOOS=linux GOARCH=$$arch $(BUILD) -o dist/tikv-repair-linux-$$arch ./cmd/tikv-repair; done
	cd cmd/dist && CGO_ENABLED=0 $(UNOPTIMISED) go run -trimpath . '$(VERSION)'

.PHONY: dist-test
dist-test: dist ## install and run everything in dist below a temporary directory (root, amd64; man-db, rpm, skopeo, umoci, qemu-user-static)
	cmd/dist/test.sh

.PHONY: demo
demo: build ## repair real TiKV directories of the fixtures before your eyes
	tests/demo/demo.sh

.PHONY: tour
tour: build ## test the main jobs of one store and of a fleet, with all their output
	tests/demo/tour.sh

.PHONY: fleet
fleet: build ## play --kube and docs/fleet on fixtures: Ansible, Kubernetes, tiup (root; Python 3.15; ansible-core from PyPI)
	tests/fleet/run.sh

.PHONY: hosts
hosts: build ## repair a fixture through a real sshd in network namespaces (root; openssh-server, sudo, nftables)
	CGO_ENABLED=0 go build -trimpath -buildvcs=false -o .cache/unpack ./tests/demo/unpack
	$$([[ $$(id -u) == 0 ]] || echo sudo -n) tests/hosts/run.sh bin/tikv-repair .cache/unpack

# The suites on whole directories. To compile and link one takes three seconds, before its first test.
SUITES = go list ./tests/... | grep -vE '/tests/(arch|fixtures|promise|runbooks)$$'
QUICK = -short $$(go list ./... | grep -vxFf <($(SUITES)))

# Whoever names packages gets their long tests, too.
PACKAGES ?=
RUN      ?= .
.PHONY: test
test: ## run the quick tests of the program, its docs and its promises (needs only Go); or all tests of PACKAGES; RUN=regexp selects tests
	$(TEST) -run '$(value RUN)' $(or $(PACKAGES),$(QUICK))

.PHONY: promises
promises: ## look for the commands, flags and fields of all releases, and play all scripts (needs only Go)
	$(TEST) -count=1 -run '^Test(Released|Scripts$$)' ./cmd/tikv-repair

# tests/real/README.md explains the variables.
SEEDS ?= 1-4
JOBS  ?= 2
ARGS  ?=
.PHONY: real
real: build ## let real PD and TiKV judge the repairs (Linux; the servers of tiup, or TIKV_BIN=DIR; SEEDS=1-4, RUN=regexp)
	cd $(REAL) && go test -vet=off -count=1 -timeout 0 -v -parallel $(JOBS) -run '$(value RUN)' . -seeds '$(SEEDS)' $(ARGS) \
		| grep --line-buffered -vE '^=== (RUN|PAUSE|CONT)'

# Without CASES, it plays 1,000 seeds, or a sample of 100. TIKV_REPAIR_TOOL names another binary.
CASES ?=
.PHONY: rows
rows: ## let MariaDB judge reenter, --revert and the script of diff on generated schemas (mariadb-server; CASES=1-300)
	TIKV_REPAIR_ORACLE=1 $(TEST) -count=1 -v -run '$(value RUN)' ./tests/rowjudge -seeds '$(CASES)' $(ARGS)

# Without ENGINES, it plays 1,000 fixed seeds, or a sample of 100. One seed tells its whole story.
ENGINES ?=
.PHONY: engines
engines: oracle-deps ## let real raft-engine, RocksDB and etcd meet faults, and judge check (Linux on amd64, with namespaces; ENGINES=1-300)
	TIKV_REPAIR_ORACLE=1 $(TEST) -count=1 -timeout 0 -v ./tests/enginejudge -seeds '$(ENGINES)' \
		| grep -vE '^(=== | *--- PASS)'

# Packages that ask a judge run whole in "make oracle", and the crash tests in "make crash".
SAMPLED = go list $$(grep -rlE --include='*_test.go' 'fixtures\.(Sampled?|Takes|Every|Some|Long)\(|testing\.Short\(' * \
	| xargs -n1 dirname | sort -u | grep -vx $(REAL) | sed 's|^|./|')
.PHONY: exhaustive
exhaustive: ## run the long tests and the suites, and the loops whole of which "make test" takes samples
	$(TEST) -skip '^TestDocumented' $$(sort -u <($(SAMPLED)) <($(SUITES)) | grep -vxFf <($(JUDGED)) | grep -v /tests/crash)

# No file is left out by a tag, so one pass with all tags sees them all.
ROCKSDB = $(wildcard /usr/include/rocksdb/c.h)$(filter 1,$(TIKV_REPAIR_ORACLE))
ALL_FILES = CGO_ENABLED=$(if $(ROCKSDB),1,0) GOFLAGS="$$GOFLAGS -tags=$(TAGS),browser,$(if $(ROCKSDB),rocksdb)"
.PHONY: lint
lint: ## gofmt, go vet, staticcheck, the rules of tests/arch, and the tests of tests/real that need no server
	@unformatted=$$(gofmt -l $$(find * -name '*.go')); \
	if [[ -n "$$unformatted" ]]; then echo "not gofmt'ed:"; echo "$$unformatted"; exit 1; fi
	$(if $(ROCKSDB),,@echo 'SKIPPED: the files with the tag rocksdb (no rocksdb/c.h; install librocksdb-dev)')
	$(ALL_FILES) go vet ./...
	GOBIN=$(LINTERS) go install $(STATICCHECK)
	$(ALL_FILES) $(LINTERS)/staticcheck ./...
	cd $(REAL) && export $(UNOPTIMISED) && go vet . && $(LINTERS)/staticcheck .
	[[ $$(uname) != Linux ]] || { cd $(REAL) && $(UNOPTIMISED) $(TEST) -short .; }
	$(TEST) -count=1 ./tests/arch

# Where nothing runs at the same time there is no race: only packages whose code starts goroutines (of scan: check; of the commands:
# those with a progress report), the tests of other packages that do, and the rewind as a whole. Skipped are tests with --threads=1.
# With GORACE, the detector reuses its memory for large buffers, and does not map it anew.
.PHONY: race
race: export GORACE ?= clear_shadow_mmap_threshold=67108864
race: ## short tests under the race detector, of packages that start goroutines; of the suites on whole directories only a run with parallel passes
	@pkgs=$$(grep -rlE --include='*.go' --exclude='*_test.go' '^[[:space:]]+go (func|[A-Za-z_.]+)\(|\.Go\(' internal/{repair,ops/resume,rpc,plan} internal/inspect/{cluster,export,compare} scan/replay core engine mvcc raftstate | xargs -n1 dirname | sort -u | sed 's|^|./|' | xargs); \
	echo CGO_ENABLED=1 $(TEST) -race -short $$pkgs; CGO_ENABLED=1 $(TEST) -race -short $$pkgs
	CGO_ENABLED=1 $(TEST) -race -short -skip Released -run 'Check|Together|RecoverOnHosts|Interrupted|LogFile|Scripts/(check|dump|reset)|DryRun|OnDisk|Verify' ./internal/inspect/check ./cmd/tikv-repair ./tests/rewind
	CGO_ENABLED=1 $(TEST) -race -short -run 'Parallel|Concurrent' ./engine/rocks/sst ./engine/titan
	CGO_ENABLED=1 $(TEST) -race -run StoresWorkSideBySide ./tests/quorum

.PHONY: fuzz
fuzz: ## every fuzz target for FUZZTIME (20s), FUZZ_JOBS at once
	FUZZTIME='$(FUZZTIME)' FUZZ_JOBS='$(FUZZ_JOBS)' FUZZ_TOTAL='$(FUZZ_TOTAL)' FUZZ_MINIMIZE='$(FUZZ_MINIMIZE)' FUZZ_GUIDE='$(FUZZ_GUIDE)' .ci/fuzz

.PHONY: clusters
clusters: ## let the planner repair SIM_SEEDS (100000) random clusters; TIKV_REPAIR_SEED=2 gives others
	$(TEST) -count=1 -timeout 0 -v -run '^TestSimulator$$' ./internal/plan/planner -sim-seeds '$(SIM_SEEDS)'

# FIRST-LAST, or one seed with its whole story. SEED/1,3 leaves out its faults 1 and 3.
# With "paste:" in front, the operator only pastes what check prints. Spaces separate several ranges.
OUTAGES ?= 1-1000
.PHONY: outages
outages: ## let the simulator of tests/faults play outages with several faults (OUTAGES=1-1000)
	TIKV_REPAIR_OUTAGES='$(OUTAGES)' $(TEST) -count=1 -timeout 0 -v -run '^TestOutages$$' ./cmd/tikv-repair

# With TIKV_REPAIR_SEARCH=1, tests/findings lets each finding pass that harms no row.
.PHONY: search
search: ## play new outages, clusters and faults of engines, and list the findings by kind; fails only for a lost or wrong row (TIKV_REPAIR_SEED=N)
	@export TIKV_REPAIR_SEARCH=1 TIKV_REPAIR_SEED=$${TIKV_REPAIR_SEED:-$$(date +%s)}; \
	echo "to repeat this search: TIKV_REPAIR_SEED=$$TIKV_REPAIR_SEED make search"; \
	$(MAKE) --keep-going -j1 clusters outages engines OUTAGES="$$(.ci/outages $$TIKV_REPAIR_SEED)" \
		ENGINES=$${TIKV_REPAIR_SEED}000-$${TIKV_REPAIR_SEED}999

.PHONY: crash
crash: ## cut the power at every write: the crash tests on whole directories
	$(TEST) -count=1 -run Crash ./tests/crash/...

# RENEW=-renew takes the new screenshots for the expected ones, which are means of 12 × 12 pixels.
RENEW ?=
.PHONY: browser
browser: ## click through the page of --html in headless Chromium, and compare its screenshots (chromium, fonts-dejavu-core)
	go test -vet=off -timeout 5m -count=1 -tags $(TAGS),browser -run Browser ./cmd/internal/htmlreport $(RENEW)

# datadriven registers -rewrite; test binaries without it would reject the flag. What was expected before is kept by git alone,
# so golden files with changes that are not committed are not overwritten. GOLDEN="./mvcc ./raftstate" limits it to these packages.
GOLDEN ?=
.PHONY: golden
golden: ## rewrite committed golden files from what the code does now; then read git diff (GOLDEN=packages)
	@pkgs='$(GOLDEN)'; \
	if [[ -z "$$pkgs" ]]; then \
		pkgs=$$({ grep -rlE --include='*_test.go' 'cockroachdb/datadriven|flag\.Bool\("rewrite"' . || true; } | xargs -r -n1 dirname | sort -u | xargs); \
	fi; \
	if [[ -z "$$pkgs" ]]; then echo 'no package with golden files'; exit 0; fi; \
	for p in $$pkgs; do dirty=$$(git status --porcelain -uall -- "$$p/testdata"); \
		if [[ -n "$$dirty" ]]; then echo "not committed, refusing to overwrite:"; echo "$$dirty"; exit 1; fi; done; \
	echo go test -count=1 $$pkgs -rewrite; go test -count=1 $$pkgs -rewrite

# These targets fail if bytes, counts or memory exceed their records in tests/bench. BENCH_RECORD=1 records them again.
.PHONY: bench
bench: ## rewind against tikv-ctl's and BR's way, and dump against mariadb-dump, on generated stores (librocksdb-dev, GCC 16; BENCH_SCALE=0.2, 1 is 6 million records); without BENCH_SHAPES then bench-plan and bench-open
	$(MAKE) --keep-going -j1 bench-shapes $(if $(BENCH_SHAPES),,bench-plan bench-open)

.PHONY: bench-shapes
bench-shapes: build
	@mkdir -p .cache/bench/bin
	go build -o .cache/bench/bin/bench ./tests/bench
	.cache/bench/bin/bench

.PHONY: bench-open
bench-open: ## open a store of 100,000 SSTs, and compare that with merely reading their ends
	$(TEST) -count=1 -v -run '^TestManyTables$$' ./cmd/tikv-repair -timed

.PHONY: bench-plan
bench-plan: build ## plan for 1,000 stores and a million regions: plain, with activity, and with --to-ts consistent
	rm -rf .cache/bench/fleet
	go test -count=1 -v -timeout 30m -run 'TestFleet$$' ./internal/plan/planner -fleet $(CURDIR)/.cache/bench/fleet \
		-program $(CURDIR)/bin/tikv-repair

.PHONY: microbench
microbench: ## benchmarks of single packages (BENCH=regexp)
	go test -run '^$$' -bench '$(BENCH)' -benchmem ./...

# Only packages that ask a judge: the others do not change with the tag.
JUDGED = go list -tags rocksdb -f '{{.ImportPath}} {{join .Imports " "}} {{join .TestImports " "}} {{join .XTestImports " "}}' ./... \
	| awk '/tests\/oracle\/|linxGnu\/grocksdb/ { print $$1 }' | grep -vE '/tests/(crash|badinput)'

.PHONY: oracle
oracle: oracle-deps ## compare with real RocksDB, raft-engine, etcd and MariaDB; a missing judge fails (librocksdb-dev, rocksdb-tools, Java 25, Maven, Rust 1.100, mariadb-server)
	$(JUDGED_TEST) $$($(JUDGED))
	TIKV_REPAIR_ORACLE=1 $(TEST) -count=1 -run RocksDB ./tests/badinput

.PHONY: test-all
test-all: oracle-deps ## the tests of test, exhaustive, crash and oracle, each once (PACKAGES; TIKV_REPAIR_SAMPLE=N takes samples)
	$(JUDGED_TEST) $(or $(PACKAGES),./...)

.PHONY: oracle-deps
oracle-deps: $(ORACLE_JARS) $(RAFTENGINE_JUDGE) $(ETCD_JUDGE) ## fetch real RocksDB (rocksdbjni, Maven Central), build real raft-engine (crates.io) and etcd

# All clones share the compiled crates, as they share Go's packages.
$(RAFTENGINE_JUDGE): export CARGO_BUILD_BUILD_DIR ?= {cargo-cache-home}/build/tikv-repair
$(RAFTENGINE_JUDGE): $(RAFTENGINE)/Cargo.toml $(RAFTENGINE)/Cargo.lock $(wildcard $(RAFTENGINE)/src/*.rs)
	cargo build --release --locked --manifest-path $(RAFTENGINE)/Cargo.toml
	@touch $@

$(ETCD_JUDGE): $(ETCD)/go.mod $(ETCD)/go.sum $(wildcard $(ETCD)/*.go)
	@mkdir -p $(ORACLE_DIR)
	cd $(ETCD) && $(UNOPTIMISED) go build -trimpath -buildvcs=false -o $(CURDIR)/$@ .

# Into a directory of its own first: a half-fetched jar must not look like a whole one.
$(ORACLE_DIR)/rocksdbjni-%.jar:
	@mkdir -p $(ORACLE_DIR)/part-$*
	MAVEN_OPTS="$${MAVEN_OPTS:-} -XX:TieredStopAtLevel=1" mvn -q -B dependency:copy -Dartifact=org.rocksdb:rocksdbjni:$* -DoutputDirectory=$(CURDIR)/$(ORACLE_DIR)/part-$*
	@mv $(ORACLE_DIR)/part-$*/rocksdbjni-$*.jar $@ && rmdir $(ORACLE_DIR)/part-$*
