# The commands for users and developers. `make help` lists the main ones, and `make help-all` all.

SHELL := /bin/bash
CARGO ?= cargo
# The shipped binaries. A build of the whole workspace would give them the simulation's features.
SHIPPED := -p billing-server -p billingctl -p billing-worker -p billing-sandbox
# The Stripe worker and its tests.
ANNEX := billing-worker billing-gate billing-source billing-sandbox billing-stripe-tests
# Debug builds select the whole workspace or one of these two parts. All three give a crate the same features,
# so it is compiled once. billing-demo has no tests, and brings the product's features with it.
PRODUCT_PACKAGES := --workspace $(addprefix --exclude ,$(ANNEX))
ANNEX_PACKAGES := $(addprefix -p ,$(ANNEX) billing-demo)
DEBUG_BUILD := $(CARGO) build --locked --workspace
PRODUCT_BUILD := $(CARGO) build --locked $(PRODUCT_PACKAGES)
# cargo-nextest gives each test a process, a time limit and a printed duration. NEXTEST= runs without it.
NEXTEST ?= $(shell $(CARGO) nextest --version 2>/dev/null | head -n 1)
# Many tests wait for timers or for other processes.
export NEXTEST_TEST_THREADS ?= $(shell echo $$((2 * $$(getconf _NPROCESSORS_ONLN))))
export RUST_TEST_THREADS ?= $(NEXTEST_TEST_THREADS)
TEST_RUNNER = $(if $(NEXTEST),nextest run,test)
RUN_TESTS = $(CARGO) $(TEST_RUNNER) --locked --no-fail-fast --workspace
RUN_PRODUCT_TESTS = $(CARGO) $(TEST_RUNNER) --locked --no-fail-fast $(PRODUCT_PACKAGES)
RUN_ANNEX_TESTS = $(CARGO) $(TEST_RUNNER) --locked --no-fail-fast $(ANNEX_PACKAGES)
# The simulation stays one crate, so these tests of the worker are ignored there.
SHOP_TESTS := a_story_of_the_fast_shop_is_paid a_sweep_prints_how_often_each_exemption
# `make test-rest` runs every ignored test but these. Each has a target of its own.
UPGRADE_TESTS := a_cluster_is_upgraded_node_by_node a_worker_of_0_4_cancels the_money_of_version_0_4_gets_journals
STRIPE_TYPES_TESTS := every_request_fits_stripes_types
EVENT_TESTS := every_kind_of_event_occurs_in_ a_failed_story_of_the_shop
SKIP_SEPARATE_TESTS := $(addprefix --skip ,$(UPGRADE_TESTS) $(STRIPE_TYPES_TESTS) $(EVENT_TESTS))
# The Python files that `make check` checks.
PYTHON_FILES := tests/stalls.py tests/install/application.py proto/python crates/testing/bench/src/failover/callers.py \
	crates/stripe/sandbox/examples/send_mail.py tests/stripe/process/api/job.py tests/process/charge/own_charge tests/clients/adapters \
	crates/billing-server/packaging/billingd-bin tests/install/billingd_bin.py tests/install/billingd_bin_tags.py
# This test builds on run.py, which has no types.
LINTED_FILES := $(PYTHON_FILES) tests/install/own_charge.py
# The shell scripts that `make check` checks. Most have no extension, so their first line finds them.
SHELL_SCRIPTS = $(shell grep -rlIE '^.!/.*[/ ](ba)?sh$$' .ci crates/*/packaging crates/testing/*/*.sh proto/java/mvn-offline tests --exclude='*.rs')
RUFF := ruff --config line-length=100 --config 'cache-dir="target/ruff"'
DATA ?= data
INVOICES ?= 10000
BENCH ?= all
SCENARIO ?= own_charges
SEED ?= 1
STALL ?= 1
FIRST_SEED ?= 1
# deb, dist, image and test-install take the binaries from PROGRAMS. They build only the default.
PROGRAMS ?= target/release
BUILD_PROGRAMS = $(if $(filter file,$(origin PROGRAMS)),build)
VERSION = $(shell sed -n 's/^version = "\(.*\)"/\1/p' Cargo.toml)
WHEEL_VERSION = $(shell sed -n 's/^version = "\(.*\)"/\1/p' proto/python/pyproject.toml)
NPM_VERSION = $(shell sed -n 's/^  "version": "\(.*\)",/\1/p' proto/typescript/package.json)
JAR_VERSION = $(shell sed -n 's|.*<version>\(.*\)</version>.*|\1|p' proto/java/pom.xml | head -n 1)
# A command that fails unless a client has the programs' version. Arguments: its manifest, and its version.
check_version = [ '$(2)' = '$(VERSION)' ] || { echo '$(1) has the version $(2), and must have $(VERSION)' >&2; exit 1; }
# Maven with Debian's packages, of which GSON is one.
MAVEN := proto/java/mvn-offline --quiet --file proto/java
GSON := /usr/share/java/gson.jar
BUILT_JAR := proto/java/target/billingd-$(JAR_VERSION).jar
# The Kotlin compiler, ktlint and a JDK 21, from `.ci/install --all`.
KOTLIN := $(CURDIR)/target/tools/kotlin
KOTLIN_LIB := $(KOTLIN)/libexec/kotlin/lib
WITH_KOTLIN := CONDA_PREFIX='$(KOTLIN)' JAVA_HOME='$(KOTLIN)/lib/jvm' PATH="$(KOTLIN)/bin:$$PATH"
KOTLIN_FILES := proto/java/examples/MonthlyRun.kt tests/clients/adapters/Adapter.kt
KOTLIN_JARS := $(CURDIR)/$(BUILT_JAR):$(GSON):$(KOTLIN_LIB)/kotlin-stdlib.jar:$(KOTLIN_LIB)/kotlinx-coroutines-core-jvm.jar
# The client suite's cases that need no debit, webhook or cancellation.
KOTLIN_CASES := kill sigterm exception_ time_out look_up_lags look_up_raises late_fee two_instances reused_connection burst outage
# An image's tag cannot contain the + of a local version.
IMAGE = billingd:$(subst +,-,$(VERSION))
# The files of a release, by the target that builds each.
ASSETS ?= dist deb wheel npm jar image $(if $(wildcard $(FILE_billingd-bin)),billingd-bin)
FILE_dist = target/dist/billingd-$(VERSION)-$(shell uname -m)-linux.tar.gz
FILE_deb = target/deb/billingd_$(VERSION)_$(shell dpkg --print-architecture).deb
FILE_wheel = target/wheel/billingd-$(VERSION)-py3-none-any.whl
FILE_npm = target/npm/billingd-$(VERSION).tgz
FILE_jar = target/jar/billingd-$(VERSION).jar
FILE_billingd-bin = target/billingd-bin/billingd?bin-$(VERSION)-*
FILE_image = target/image/billingd-$(VERSION)-$(shell uname -m)-image.tar.gz
# billingd-bin is built for these of linux-x64, linux-arm64 and darwin-arm64. The default is this machine's.
PLATFORMS = $(shell uname -sm | sed 's/Linux /linux-/; s/Darwin /darwin-/; s/x86_64/x64/; s/aarch64/arm64/')
BIN_PROFILE = release
PROFILED := target/profiled
PROFILED_BUILD := $(CARGO) build --release --locked --target-dir $(PROFILED)
PROFDATA = $(dir $(shell rustc --print target-libdir))bin/llvm-profdata
# The sim profile optimizes the hot crates. One build serves the sweeps and the canaries: every safety rule
# is in force until a run switches it off.
SIM_PACKAGE := -p billing-sim --features billing-sim/sabotage
# SIM_PROFILE=search optimizes all crates, which pays off for a sweep of an hour.
SIM_PROFILE ?= sim
SIM_BUILD := $(CARGO) build --quiet --locked --profile $(SIM_PROFILE) $(SIM_PACKAGE)
# Tests that compute for minutes share that build.
RUN_OPTIMIZED_TESTS = $(CARGO) $(TEST_RUNNER) --locked --no-fail-fast $(if $(NEXTEST),--cargo-profile,--profile) sim $(SIM_PACKAGE) -p billing-core

.PHONY: help help-all example test test-stripe cluster dev build check test-all sim debug debug-product quick fix demo pictures clean test-rest test-money test-packages \
	test-programs test-stalls test-journal test-own-stories test-switches test-release test-stripe-types test-upgrade test-faults \
	test-install sim-one sim-twice sim-events sim-canary sim-binary model bench bench-cost bench-pace bench-peers bench-crowd \
	bench-failover bench-join bench-python bench-binary peers profiled deb dist wheel npm jar client-versions image image-files release-check \
	billingd-bin test-billingd-bin checksums test-clients test-recipes test-typescript test-runtimes test-java test-kotlin
# Prerequisites run in their order. Cargo uses all cores by itself.
.NOTPARALLEL:

# Prints the targets that have a comment after ##, under the headings that begin with ##@.
LIST_TARGETS = awk -F':.*\#\# ' '/^\#\#@ / { printf "%s%s\n", gap, substr($$0, 5); gap = "\n" } \
	/^[a-z-]+:.*\#\# / { printf "  make %-18s %s\n", $$1, $$2 }' $(MAKEFILE_LIST)

help:
	@$(LIST_TARGETS) | sed '/^$$/,$$d'

##@ Start here

example: ## three instances of an application charge the same invoices; one is killed, and then the leader
	$(PRODUCT_BUILD) --bin billingd --bin billing-demo --example charge_once
	@target/debug/billing-demo own-charges

# The doc tests are those of the default members, because `--doc` ignores billing-sim's `doctest = false`.
test test-stripe: export TEST_SIZE := small
test: debug-product ## the product's short tests, with real processes and a short simulation
	@status=0; $(RUN_PRODUCT_TESTS) || status=$$?; \
	$(if $(NEXTEST),$(CARGO) test --locked --doc || status=$$?;) \
	printf '%s\n' '' 'Left out, and run by `make test-all`:' \
	'  the full size of the random tests and searches, and the long tests with real processes;' \
	'  the browser, and the clients for Python, TypeScript and Java;' \
	'  the Stripe worker, whose short tests `make test-stripe` runs;' \
	'  tests that need root, Python, Node, Java, curl or another tool.'; \
	if [ $$status = 0 ]; then echo 'All other tests passed.'; else echo 'Some tests FAILED: see above.'; fi; exit $$status

cluster: ## three nodes on ports 7101 to 7103, until Ctrl-C (DATA=data; OPERATOR_TOKEN=1 makes you the only operator)
	$(PRODUCT_BUILD) --bin billingd --bin billingctl
	@$(if $(filter-out 0,$(OPERATOR_TOKEN)),BILLINGD_OPERATOR_TOKEN=true) exec target/debug/billingctl dev --nodes-only --nodes 3 --data '$(DATA)' --exit-with-parent $(ARGS)

build: ## optimized programs in target/release: billingd, billingctl, billing-worker, billing-sandbox
	$(CARGO) build --release --locked $(SHIPPED)

check: ## format and clippy; with their tools also licences, Python, shell scripts and workflows
	$(CARGO) fmt --all --check
	$(CARGO) clippy --locked --workspace --all-targets -- -D warnings
	$(CARGO) clippy --locked --workspace --test faults --test clients -- -D warnings
	$(CARGO) check --locked $(SHIPPED)
	@if $(CARGO) deny --version >/dev/null 2>&1; then $(CARGO) deny --log-level error check licenses bans sources; \
	else echo "cargo-deny is not installed: licences and sources not checked (cargo install --locked cargo-deny)"; fi
	@if command -v ruff >/dev/null && command -v mypy >/dev/null; then $(RUFF) check $(LINTED_FILES) && $(RUFF) format --check $(LINTED_FILES) && \
	mypy --strict --cache-dir target/mypy $(PYTHON_FILES); \
	else echo "ruff or mypy is not installed: Python not checked (pip install ruff mypy types-grpcio types-protobuf)"; fi
	@if command -v shellcheck >/dev/null; then shellcheck $(SHELL_SCRIPTS); \
	else echo "shellcheck is not installed: shell scripts not checked (apt-get install shellcheck)"; fi
	@if command -v actionlint >/dev/null; then actionlint .github/workflows/*.yml; \
	else echo "actionlint is not installed: workflows not checked (conda-forge has it)"; fi

test-all: test-packages test test-stripe test-rest test-clients test-recipes test-typescript test-java ## also the full sizes, all databases, the browser and all clients; first names a missing program

sim: sim-binary ## simulate own charges and leases on clusters with faults (SEEDS=40 FIRST_SEED=1 SCENARIO=own_charges; RESUME=FILE continues a sweep)
	@target/$(SIM_PROFILE)/billing-sim sweep --scenario '$(SCENARIO)' $(if $(SEEDS),--seeds '$(SEEDS)') --first-seed '$(FIRST_SEED)' $(if $(RESUME),--resume '$(RESUME)')

model: ## search every order of events around one invoice for a double charge, also without single rules (MODEL='show own')
	@$(PRODUCT_BUILD) --quiet --bin billing-model
	@target/debug/billing-model $(MODEL)

help-all: ## all targets: more tests, the Stripe worker, benchmarks and releases
	@$(LIST_TARGETS)

##@ While you change the code

# An example turns on the features of the tests. So the tests compile no library again.
debug-product:
	$(PRODUCT_BUILD) --bin billingd --bin billingctl --bin billing-demo --example charge_once

debug: ## all programs in target/debug, also the Stripe worker's: unoptimized, and not for production
	$(DEBUG_BUILD) --bin billingd --bin billingctl --bin billing-worker --bin billing-sandbox --bin billing-demo --example charge_once

# Its incremental build of our own crates is kept beside that of `make test`. The first run makes it.
quick: ## after an edit: the product's small unit tests, stories and command line (ARGS=NAME chooses)
	CARGO_INCREMENTAL=1 $(RUN_PRODUCT_TESTS) --lib --test stories --test cli $(ARGS)

fix: ## format, and apply clippy's own suggestions
	$(CARGO) fmt --all
	$(CARGO) clippy --fix --allow-dirty --allow-staged --workspace --all-targets

# Needs chromium and npm.
pictures: ## draw the manual's pictures from the month of `billingctl dev --sample` (PICTURES=docs/operate/page)
	@command -v chromium >/dev/null && command -v npm >/dev/null || { echo "chromium or npm is missing: apt-get install chromium npm" >&2; exit 1; }
	$(DEBUG_BUILD) --bin billingd --bin billingctl --bin billing-worker --bin billing-sandbox
	@$(MAKE) --silent target/tools/page/installed
	NODE_PATH='$(CURDIR)/target/tools/page/node_modules' node tests/pictures.js target/debug/billingctl '$(or $(PICTURES),docs/operate/page)'

clean: ## remove build output; data folders stay
	$(CARGO) clean

##@ More tests

# The ignored tests, and those that call `by_size`. The models and the simulation take too long without the optimizer.
test-rest test-money: export TEST_SIZE := full
test-rest: export SKIPPED_TESTS := $(CURDIR)/target/skipped-tests
test-rest test-money: export PYTHON := $(CURDIR)/target/tools/python/bin/python
test-rest test-money: export NODE_PATH := $(CURDIR)/target/tools/page/node_modules:$(CURDIR)/target/tools/verdict/node_modules
test-rest: test-packages debug ## the long tests and the full sizes, which `make test` leaves out
	@: > "$$SKIPPED_TESTS"
	@status=0; $(RUN_TESTS) -- --ignored $(SKIP_SEPARATE_TESTS) || status=$$?; \
	$(RUN_TESTS) --lib -- fuzz:: bad_payers_files || status=$$?; \
	$(RUN_OPTIMIZED_TESTS) --test model --test journal --test smoke || status=$$?; \
	if [ -s "$$SKIPPED_TESTS" ]; then sort -u "$$SKIPPED_TESTS"; else echo 'No test was skipped.'; fi; \
	if [ $$status != 0 ]; then echo 'Some tests FAILED: see above.'; fi; exit $$status

test-money: test-packages debug ## the part of test-rest that CI always runs: released data, kills, own charges, and the money of rows
	$(RUN_TESTS) --test old_logs --test releases -- --ignored $(SKIP_SEPARATE_TESTS)
	$(RUN_TESTS) --test process -- --ignored $(SKIP_SEPARATE_TESTS) kills:: own_charge:: open_amounts:: source::totals:: source::balances::

test-clients: debug-product target/tools/python/installed target/clients/java/Adapter.class ## one table of cases for all five clients, on three nodes (ARGS='--client java kill' chooses)
	$(CARGO) test --locked --workspace --test clients -- $(ARGS)

test-recipes: debug-product target/tools/python/installed ## the Python recipes, with their providers' libraries and mocks (ARGS='-k Mollie' chooses)
	target/tools/python/bin/python -B -m pytest --quiet --disable-plugin-autoload -p no:cacheprovider proto/python/recipes $(ARGS)

test-recipes test-typescript test-runtimes test-java test-kotlin: export BILLINGD_PROGRAM := $(CURDIR)/target/debug/billingd
test-typescript: debug-product proto/typescript/node_modules/.package-lock.json ## the TypeScript package: types, linter, its own tests, and its installation
	cd proto/typescript && npm run lint && npm test

test-runtimes: debug-product proto/typescript/node_modules/.package-lock.json ## the TypeScript client refuses Deno and Bun; installs both from npm
	cd proto/typescript && npm run test:runtimes

test-java: debug-product ## the Java package: the compiler's warnings, its own tests, and its installation
	$(MAVEN) test

test-kotlin: export KOTLIN_CLASS_PATH := $(CURDIR)/target/clients/kotlin.jar:$(KOTLIN_JARS)
test-kotlin: debug-product target/clients/kotlin.jar ## the Kotlin example: its linter, a lost reply, and the client suite's kills
	$(WITH_KOTLIN) ktlint $(KOTLIN_FILES)
	$(MAVEN) test -Dgroups=kotlin -DexcludedGroups=
	$(CARGO) test --locked --workspace --test clients -- --optional \
	--program "java -XX:TieredStopAtLevel=1 -XX:+UseSerialGC -cp '$$KOTLIN_CLASS_PATH' shop.Adapter" $(KOTLIN_CASES)

target/clients/kotlin.jar: $(KOTLIN_FILES) $(BUILT_JAR) | $(KOTLIN)
	$(WITH_KOTLIN) kotlinc -Werror -jvm-target 17 -cp '$(KOTLIN_JARS)' -d $@ $(KOTLIN_FILES)

$(KOTLIN):
	@echo 'Kotlin and the JDK 21 are missing: run `.ci/install --all`' >&2; exit 1

proto/typescript/node_modules/.package-lock.json: proto/typescript/package-lock.json
	cd proto/typescript && npm ci --no-audit --no-fund

# Maven leaves an unchanged jar as it is.
$(BUILT_JAR): proto/java/pom.xml $(shell find proto/java/src/main)
	$(MAVEN) package -Dmaven.test.skip
	@touch $@

target/clients/java/Adapter.class: tests/clients/adapters/Adapter.java $(BUILT_JAR)
	rm -rf $(@D)
	install -D -m 0644 -t $(@D) $(BUILT_JAR) $(GSON)
	javac -Xlint:all -Werror -cp '$(@D)/*' -d $(@D) $<

test-packages: test-programs target/tools/python/installed target/tools/page/installed target/tools/verdict/installed \
	proto/typescript/node_modules/.package-lock.json

test-programs:
	@missing=$$(tests/missing-programs); [ -z "$$missing" ] || \
	{ printf '%s\n' '`make test-all` needs these programs, each after its Debian package.' "$$missing" >&2; exit 1; }

# The tests import our own client from its folder. It is installed to show that it installs.
target/tools/python/installed: tests/requirements.txt crates/stripe/sandbox/examples/requirements.txt proto/python/recipes/requirements.txt proto/python/pyproject.toml
	python3 -m venv $(@D)
	$(@D)/bin/pip install --quiet --disable-pip-version-check --requirement tests/requirements.txt ./proto/python
	@touch $@

target/tools/page/installed: tests/process/operator/page/package.json
target/tools/verdict/installed: tests/stripe/process/verdict/package.json
target/tools/page/installed target/tools/verdict/installed:
	install -D -m 0644 $^ $(@D)/package.json
	npm install --silent --no-audit --no-fund --prefix $(@D)
	@touch $@

test-stalls: debug ## the tests, while one random thread after another stops for STALL=1 seconds (ARGS='--test process kills::' chooses)
	$(CARGO) test --locked --workspace --no-run $(ARGS)
	tests/stalls.py --seconds '$(STALL)' -- $(RUN_TESTS) $(ARGS) -- --include-ignored $(SKIP_SEPARATE_TESTS)

test-journal: ## 100,000 random stories of money against an oracle: in order, late, repeated, and with a mistake
	JOURNAL_STORIES=100000 $(CARGO) test --locked --profile sim $(SIM_PACKAGE) -p billing-core --test journal -- --nocapture

test-own-stories: ## 20,000 random stories of own invoices against independent books; OWN_FIRST_SEED=N draws others
	OWN_STORIES=20000 $(CARGO) test --locked --profile sim $(SIM_PACKAGE) -p billing-explain --test own_stories -- --nocapture

test-switches: ## the ledger's invariants and a node's self-check notice a safety rule that is switched off
	$(RUN_TESTS) --features billing-sim/sabotage --test sabotage

test-release: build ## with a release build of billingd: a node whose state differs from the majority's must exit
	TESTED_BILLINGD=target/release/billingd $(RUN_TESTS) --test process -- --include-ignored divergence::

test-upgrade: debug ## upgrade a cluster from the newest release during a charge run; builds that release first, from the history (UPGRADE_FROM=0.1 or all)
	$(RUN_TESTS) --test releases -- --ignored $(UPGRADE_TESTS)

# Needs root, and on Debian: apt-get install nftables libfaketime fuse3 libfuse3-dev pkg-config gcc
test-faults: debug ## cut networks, wrong clocks, power cuts; fails if none of them can run (FAULT=partition chooses)
	$(CARGO) test --locked --workspace --test faults -- $(FAULT)

# Needs root. It names the tools that are missing.
test-install: export NODE_PATH := $(CURDIR)/target/tools/page/node_modules
test-install: target/tools/python/installed target/tools/page/installed $(BUILD_PROGRAMS) ## follow the install page on empty machines with systemd, with and without workers; lose, replace and upgrade machines during a charge run (ARGS=--help)
	@tests/install/run.py '$(PROGRAMS)' $(ARGS)
	@$(if $(ARGS),:,target/tools/python/bin/python -B tests/install/own_charge.py '$(PROGRAMS)')

##@ The Stripe worker

dev: ## a node, the sandbox, a worker with its HTTP API, and the web UI, until Ctrl-C (ARGS='--nodes 3 --sample')
	$(DEBUG_BUILD) --bin billingd --bin billingctl --bin billing-worker --bin billing-sandbox
	@exec target/debug/billingctl dev --exit-with-parent $(ARGS)

demo: debug ## workers charge invoices on three nodes, whose leader is killed meanwhile (INVOICES=10000, or FILE=my.csv)
	@target/debug/billing-demo charge-run $(if $(FILE),--file '$(FILE)',--invoices $(INVOICES))

test-stripe: debug ## the short tests of the worker, its gate, its tables and the sandbox
	@status=0; $(RUN_ANNEX_TESTS) || status=$$?; \
	$(if $(NEXTEST),$(CARGO) test --locked $(ANNEX_PACKAGES) --doc || status=$$?;) \
	$(RUN_PRODUCT_TESTS) --test smoke -- --ignored $(SHOP_TESTS) || status=$$?; \
	if [ $$status != 0 ]; then echo 'Some tests FAILED: see above.'; fi; exit $$status

# This version of Stripe's package is generated from the API version in profiles.toml.
test-stripe-types: ## compare the gate's requests with Stripe's generated types; installs them into target/tools
	python3 -m venv target/tools/stripe-types
	target/tools/stripe-types/bin/pip install --quiet --disable-pip-version-check stripe==10.12.0
	PYTHON='$(CURDIR)/target/tools/stripe-types/bin/python' $(RUN_TESTS) --test gate -- --ignored $(STRIPE_TYPES_TESTS)

##@ Simulation

sim-one: sim-binary ## one simulated run, repeatable: SEED=3053 SCENARIO=own_charges (ARGS=-v shows every event; WITHOUT=OwnAttemptSentOnce switches that rule off)
ifdef WITHOUT
	@target/$(SIM_PROFILE)/billing-sim-sabotaged run '$(SCENARIO)' --seed '$(SEED)' --without '$(WITHOUT)' $(ARGS)
else
	@target/$(SIM_PROFILE)/billing-sim run '$(SCENARIO)' --seed '$(SEED)' $(ARGS)
endif

sim-twice: FIRST_SEED = 7
sim-twice: sim-binary ## run each seed in two processes, under real clocks that differ, and compare the traces (SEEDS=3 FIRST_SEED=7)
	@target/$(SIM_PROFILE)/billing-sim twice --scenario '$(SCENARIO)' --seeds '$(or $(SEEDS),3)' --first-seed '$(FIRST_SEED)' $(ARGS)

sim-events: ## checks that every kind of event occurs in the simulated shop and in own charges
	$(RUN_OPTIMIZED_TESTS) --test smoke -- --ignored $(EVENT_TESTS)

sim-canary: sim-binary ## switches off each safety rule in turn and checks that the recorded seed fails (SEARCH=20 looks for a seed where none is recorded)
	@target/$(SIM_PROFILE)/billing-sim-sabotaged canary $(if $(SEARCH),--search '$(SEARCH)') $(ARGS)

sim-binary:
	@$(SIM_BUILD)

##@ Benchmarks

WITH_PEERS = PATH="$(CURDIR)/target/peers/usr/bin:$(CURDIR)/target/peers/usr/sbin:$$PATH"

bench: build bench-binary $(if $(filter all peers own-charges failover,$(firstword $(BENCH))),peers) ## every figure of the manual, in about an hour; needs Debian's postgresql (BENCH='pairs --rounds 1' measures one thing)
	@$(WITH_PEERS) target/release/billing-bench $(BENCH) --json target/bench.json

bench-cost: build bench-binary ## fails if a lease costs the nodes a fifth more CPU time than in the last release, or if the cost of a charge grows with the ledger
	@target/release/billing-bench pairs --ways plain --callers 16,256 --rounds 9 --against last --fail-at-cost 1.2
	@target/release/billing-bench growth --paid 100000,300000 --fail-at-cost 1.4

bench-pace: build bench-binary ## charges a second at Stripe's rate limits, with one worker and with three (PACE='--workers 8')
	@target/release/billing-bench pace $(PACE) --json target/bench-pace.json

bench-peers: build bench-binary peers ## the same load on etcd and NATS, turn by turn (PEERS='--callers 64')
	@$(WITH_PEERS) target/release/billing-bench peers $(PEERS) --json target/bench-peers.json

bench-crowd: build bench-binary ## 100,000 sessions, 10,000 waiters on one invoice, 100,000 leases that expire at once
	@target/release/billing-bench crowd --json target/bench-crowd.json

bench-failover: build bench-binary peers ## how long no lease is granted after the leader is killed, stopped or cut off, from Rust and Python, beside etcd (RUNS=20; KIND=kill,stop without root)
	python3 -m venv target/tools/client
	target/tools/client/bin/pip install --quiet --disable-pip-version-check ./proto/python
	@$(WITH_PEERS) target/release/billing-bench failover --python target/tools/client/bin/python --runs $(or $(RUNS),20) $(if $(KIND),--kind $(KIND)) --json target/bench-failover.json

bench-join: build bench-binary ## a node that joins a cluster of a million invoices by snapshot, while acquires go on (INVOICES=1000000)
	@target/release/billing-bench join --invoices $(if $(filter command line,$(origin INVOICES)),$(INVOICES),1000000) --json target/bench-join.json

bench-python: build target/tools/python/installed ## the CPU time of a charge in Python, beside the same calls with bare grpcio (ARGS='--rounds 9')
	@BILLINGD_PROGRAM=target/release/billingd PYTHONPATH=proto/python target/tools/python/bin/python -B proto/python/bench/cpu_per_charge.py $(ARGS)

# With the features of the shipped programs, it compiles no library again.
bench-binary:
	$(CARGO) build --release --locked $(SHIPPED) -p billing-bench --bin billing-bench

peers: ## fetch etcd and NATS for the benchmarks into target/peers, from Debian's packages
	@crates/testing/bench/fetch-peers.sh

##@ Releases

# The compiler takes code that is not used here for rarely used. So the load has every kind of call, and a node that joins by snapshot.
profiled: ## faster binaries in target/profiled/release: built, put under load, and built again by what ran (rustup component add llvm-tools)
	@test -x '$(PROFDATA)' || { echo "llvm-profdata is missing: rustup component add llvm-tools" >&2; exit 1; }
	rm -rf $(PROFILED)
	$(PROFILED_BUILD) --config 'build.rustflags=["-Cprofile-generate=$(CURDIR)/$(PROFILED)/runs"]' -p billing-server -p billing-bench
	rm -rf $(PROFILED)/runs
	$(PROFILED)/release/billing-bench pairs --rounds 1 --callers 1,256 --ways plain,unary,pipeline,batch
	$(PROFILED)/release/billing-bench large --nodes 3 --paid 100000 --open 1000
	$(PROFILED)/release/billing-bench join --rounds 1 --invoices 20000
	'$(PROFDATA)' merge -o $(PROFILED)/profile $(PROFILED)/runs
	rm -rf $(PROFILED)/release $(PROFILED)/runs
	$(PROFILED_BUILD) --config 'build.rustflags=["-Cprofile-use=$(CURDIR)/$(PROFILED)/profile"]' $(SHIPPED) -p billing-bench

deb: $(BUILD_PROGRAMS) ## a Debian package in target/deb (PROGRAMS=target/profiled/release, VERSION=0.9.0+local1)
	@crates/billing-server/packaging/deb/build '$(PROGRAMS)' '$(VERSION)' target/deb

dist: $(BUILD_PROGRAMS) ## an archive in target/dist: stripped programs, manual pages, the manual, protos and licence notices (PROGRAMS and VERSION as for deb)
	@crates/billing-server/packaging/archive '$(PROGRAMS)' '$(VERSION)' target/dist

wheel: client-versions ## the Python client's wheel in target/wheel; its version must be VERSION
	python3 -m venv target/tools/wheel
	target/tools/wheel/bin/pip wheel --quiet --disable-pip-version-check --no-deps --wheel-dir target/wheel ./proto/python

npm: client-versions ## the TypeScript client's packed file in target/npm
	mkdir -p target/npm
	npm pack --loglevel warn --pack-destination target/npm ./proto/typescript

billingd-bin: ## billingd and billingctl as a wheel and an npm file in target/billingd-bin; on Linux it needs micromamba (PLATFORMS='linux-x64 linux-arm64'; BIN_PROFILE=dev skips the optimizer)
	@for platform in $(PLATFORMS); do crates/billing-server/packaging/billingd-bin/build "$$platform" '$(BIN_PROFILE)' '$(VERSION)' || exit; done

test-billingd-bin: wheel npm billingd-bin ## install those files without Rust, and charge in Python and TypeScript; linux-arm64 runs under qemu-user (PLATFORMS and BIN_PROFILE as for billingd-bin)
	python3 -B tests/install/billingd_bin_tags.py
	python3 -B tests/install/billingd_bin.py '$(VERSION)' $(PLATFORMS)

jar: client-versions $(BUILT_JAR) ## the Java client's jar in target/jar; needs Debian's Maven packages
	install -D -m 0644 $(BUILT_JAR) $(FILE_jar)

client-versions:
	@$(call check_version,proto/python/pyproject.toml,$(WHEEL_VERSION))
	@$(call check_version,proto/typescript/package.json,$(NPM_VERSION))
	@$(call check_version,proto/java/pom.xml,$(JAR_VERSION))

image: image-files ## the container image billingd:VERSION, also saved in target/image; needs Docker with BuildKit (PROGRAMS and VERSION as for deb)
	docker build --file crates/billing-server/packaging/container/Containerfile --tag '$(IMAGE)' \
	--build-context programs=target/image/programs --build-context notices=target/image/notices .
	docker run --rm --network none '$(IMAGE)' billingd --version
	set -o pipefail; docker save '$(IMAGE)' | gzip -n >'$(FILE_image).partial'
	mv '$(FILE_image).partial' '$(FILE_image)'

# NOTICES names the licence notices of programs that were built elsewhere.
image-files: $(BUILD_PROGRAMS)
	rm -rf target/image/programs
	mkdir -p target/image/programs target/image/notices
	for program in billingd billingctl billing-worker billing-sandbox; do \
	strip -o target/image/programs/$$program '$(PROGRAMS)'/$$program || exit; done
	$(if $(NOTICES),cat '$(NOTICES)',crates/billing-server/packaging/third-party-licenses) >target/image/notices/THIRD-PARTY-LICENSES

release-check: client-versions ## fails unless TAG=v0.8.0 and the clients have the programs' version
	@[ "$$TAG" = 'v$(VERSION)' ] || { echo "the tag is '$$TAG', and must be v$(VERSION)" >&2; exit 1; }

checksums: ## copies this version's archive, package, clients and image to target/assets, and writes SHA256SUMS there (ASSETS='dist deb wheel' chooses)
	rm -rf target/assets
	mkdir -p target/assets
	install -m 644 $(foreach asset,$(ASSETS),$(or $(FILE_$(asset)),$(error ASSETS has the unknown name $(asset)))) target/assets
	cd target/assets && sums=$$(sha256sum -- *) && echo "$$sums" | tee SHA256SUMS
