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
PRODUCT_BUILD := $(CARGO) build --locked $(PRODUCT_PACKAGES)
WORKER_BUILD := $(CARGO) build --locked --workspace --bin billingd --bin billingctl --bin billing-worker --bin billing-sandbox
# cargo-nextest gives each test a process, a time limit and a printed duration. NEXTEST= runs without it.
NEXTEST ?= $(shell $(CARGO) nextest --version 2>/dev/null | head -n 1)
# Many tests wait for timers or for other processes.
export NEXTEST_TEST_THREADS ?= $(shell echo $$((2 * $$(getconf _NPROCESSORS_ONLN))))
export RUST_TEST_THREADS ?= $(NEXTEST_TEST_THREADS)
TEST = $(CARGO) $(if $(NEXTEST),nextest run,test) --locked --no-fail-fast
# `make test-rest` runs every ignored test but these, which have targets of their own.
EVENT_TESTS := every_kind_of_event_occurs_in_ a_failed_story_of_the_shop
SKIP_SEPARATE := $(addprefix --skip ,old_programs:: every_request_fits_stripes_types $(EVENT_TESTS))
# One optimized build serves the sweeps, the canaries and the tests that compute for minutes. Every safety rule
# is in force until a run switches it off. SIM_PROFILE=search optimizes all crates, for a sweep of an hour.
SIM_PACKAGE := -p billing-sim --features billing-sim/sabotage
SIM_PROFILE ?= sim
SIM := target/$(SIM_PROFILE)/billing-sim
SCENARIO ?= own_charges
OPTIMIZED_TEST = $(TEST) $(if $(NEXTEST),--cargo-profile,--profile) sim $(SIM_PACKAGE) -p billing-core
TOOLS := $(CURDIR)/target/tools
VERSION = $(shell sed -n 's/^version = "\(.*\)"/\1/p' Cargo.toml)
MAVEN := proto/java/mvn-offline --quiet --file proto/java
JAR := proto/java/target/billingd-$(VERSION).jar

# Every target without a slash in its name is a command. Cargo uses all cores by itself.
.PHONY: $(shell sed -n 's/^\([a-z-]*\):.*/\1/p' Makefile)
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
	@status=0; $(TEST) $(PRODUCT_PACKAGES) || status=$$?; \
	$(if $(NEXTEST),$(CARGO) test --locked --doc || status=$$?;) \
	printf '%s\n' '' 'Left out, and run by `make test-all`: the long tests, the full size of the random ones, the Stripe worker,' \
	'the browser, the clients for Python, TypeScript and Java, and all tests that need root or another tool.'; \
	if [ $$status = 0 ]; then echo 'All other tests passed.'; else echo 'Some tests FAILED: see above.'; fi; exit $$status

cluster: ## three nodes on ports 7101 to 7103, until Ctrl-C (DATA=data; OPERATOR_TOKEN=1 lets your programs only read, lease and charge)
	$(PRODUCT_BUILD) --bin billingd --bin billingctl
	@$(if $(filter-out 0,$(OPERATOR_TOKEN)),BILLINGD_OPERATOR_TOKEN=true) exec target/debug/billingctl dev --nodes-only --nodes 3 --data '$(or $(DATA),data)' --exit-with-parent $(ARGS)

build: ## optimized programs in target/release
	$(CARGO) build --release --locked $(SHIPPED)

check: ## format and clippy; with their tools also licences, Python, shell scripts and workflows
	@CARGO='$(CARGO)' .ci/lint
	$(CARGO) check --locked $(SHIPPED)

test-all: test-packages test test-stripe test-rest test-clients test-recipes test-typescript test-java ## also the long tests, all databases, the browser and all clients

sim: sim-binary ## simulate clusters with faults (SEEDS=40 FIRST_SEED=1 SCENARIO=own_charges RESUME=FILE)
	@$(SIM) sweep --scenario '$(SCENARIO)' $(if $(SEEDS),--seeds '$(SEEDS)') --first-seed '$(or $(FIRST_SEED),1)' $(if $(RESUME),--resume '$(RESUME)')

model: ## search every order of events around one invoice for a double charge (MODEL='show own')
	@$(PRODUCT_BUILD) --quiet --bin billing-model
	@target/debug/billing-model $(MODEL)

help-all: ## all targets: more tests, the Stripe worker, benchmarks and releases
	@$(LIST_TARGETS)

##@ While you change the code
# An example turns on the features of the tests. So the tests compile no library again.
debug-product:
	$(PRODUCT_BUILD) --bin billingd --bin billingctl --bin billing-demo --example charge_once

debug: ## all programs in target/debug, unoptimized
	$(WORKER_BUILD) --bin billing-demo --example charge_once

quick: ## after an edit: the product's unit tests, stories and command line, built incrementally (ARGS=NAME)
	CARGO_INCREMENTAL=1 $(TEST) $(PRODUCT_PACKAGES) --lib --test stories --test cli $(ARGS)

fix: ## format, and apply clippy's own suggestions
	$(CARGO) fmt --all
	$(CARGO) clippy --fix --allow-dirty --allow-staged --workspace --all-targets

pictures: target/tools/page/installed ## draw the manual's pictures (PICTURES=docs/operate/page)
	@command -v chromium >/dev/null || { echo "chromium is missing: apt-get install chromium" >&2; exit 1; }
	$(WORKER_BUILD)
	node tests/pictures.js target/debug/billingctl '$(or $(PICTURES),docs/operate/page)'

clean: ## remove build output; data folders stay
	$(CARGO) clean

##@ More tests
test-rest test-money test-upgrade: export PYTHON := $(TOOLS)/python/bin/python
test-rest test-money test-upgrade test-install pictures: export NODE_PATH := $(TOOLS)/page/node_modules:$(TOOLS)/verdict/node_modules
test-rest test-money: export TEST_SIZE := full
test-rest: export SKIPPED_TESTS := $(CURDIR)/target/skipped-tests
test-rest: test-packages debug ## the ignored tests, and the full size of those that call `by_size`
	@: > "$$SKIPPED_TESTS"; status=0; $(TEST) --workspace -- --ignored $(SKIP_SEPARATE) || status=$$?; \
	$(TEST) --workspace --lib -- fuzz:: bad_payers_files || status=$$?; \
	$(OPTIMIZED_TEST) --test model --test journal --test smoke || status=$$?; \
	if [ -s "$$SKIPPED_TESTS" ]; then sort -u "$$SKIPPED_TESTS"; else echo 'No test was skipped.'; fi; \
	if [ $$status != 0 ]; then echo 'Some tests FAILED: see above.'; fi; exit $$status

test-money: test-packages debug ## the part of test-rest that CI always runs
	$(TEST) --workspace --test old_logs --test releases -- --ignored $(SKIP_SEPARATE)
	$(TEST) --workspace --test process -- --ignored $(SKIP_SEPARATE) kills:: own_charge:: open_amounts:: source::totals:: source::balances::

test-upgrade: test-packages debug ## the tests with released programs, which it builds from the Git history
	$(TEST) --workspace --test releases -- --ignored old_programs::

test-clients: debug-product target/tools/python/installed target/clients/java/Adapter.class ## one table of cases for all five clients (ARGS='--client java kill')
	$(CARGO) test --locked --workspace --test clients -- $(ARGS)

test-recipes test-typescript test-runtimes test-java test-kotlin: export BILLINGD_PROGRAM := $(CURDIR)/target/debug/billingd
test-recipes: debug-product target/tools/python/installed ## the Python recipes, with their providers' libraries (ARGS='-k Mollie')
	$(TOOLS)/python/bin/python -B -m pytest --quiet --disable-plugin-autoload -p no:cacheprovider proto/python/recipes $(ARGS)

test-typescript: debug-product proto/typescript/node_modules/.package-lock.json ## the TypeScript package
	cd proto/typescript && npm run lint && npm test

test-runtimes: debug-product proto/typescript/node_modules/.package-lock.json ## the TypeScript client refuses Deno and Bun
	cd proto/typescript && npm run test:runtimes

test-java: debug-product ## the Java package
	$(MAVEN) test

test-kotlin: debug-product $(JAR) ## the Kotlin example; needs `.ci/install --all`
	@CARGO='$(CARGO)' .ci/kotlin $(JAR)

test-stalls: debug ## the tests, while one thread after another stops (STALL=1 ARGS='--test process kills::')
	$(CARGO) test --locked --workspace --no-run $(ARGS)
	tests/stalls.py --seconds '$(or $(STALL),1)' -- $(TEST) --workspace $(ARGS) -- --include-ignored $(SKIP_SEPARATE)

test-journal: ## 100,000 random stories of money against an oracle
	JOURNAL_STORIES=100000 $(CARGO) test --locked --profile sim $(SIM_PACKAGE) -p billing-core --test journal -- --nocapture

test-own-stories: ## 20,000 random stories of own invoices against independent books
	OWN_STORIES=20000 $(CARGO) test --locked --profile sim $(SIM_PACKAGE) -p billing-explain --test own_stories -- --nocapture

test-switches: ## the ledger's invariants and a node's self-check notice a rule that is switched off
	$(TEST) --workspace --features billing-sim/sabotage --test sabotage

test-faults: debug ## cut networks, wrong clocks, power cuts; needs root (FAULT=partition)
	$(CARGO) test --locked --workspace --test faults -- $(FAULT)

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

# This version of Stripe's package is generated from the API version in profiles.toml.
target/tools/stripe-types/installed: Makefile
	python3 -m venv $(@D)
	$(@D)/bin/pip install --quiet --disable-pip-version-check stripe==10.12.0
	@touch $@

target/tools/page/installed: tests/process/operator/page/package.json
target/tools/verdict/installed: tests/stripe/process/verdict/package.json
target/tools/page/installed target/tools/verdict/installed:
	install -D -m 0644 $^ $(@D)/package.json
	npm install --silent --no-audit --no-fund --prefix $(@D)
	@touch $@

proto/typescript/node_modules/.package-lock.json: proto/typescript/package-lock.json
	cd proto/typescript && npm ci --no-audit --no-fund

# Maven leaves an unchanged jar as it is.
$(JAR): proto/java/pom.xml $(shell find proto/java/src/main)
	$(MAVEN) package -Dmaven.test.skip
	@touch $@

target/clients/java/Adapter.class: tests/clients/adapters/Adapter.java $(JAR)
	rm -rf $(@D)
	install -D -m 0644 -t $(@D) $(JAR) /usr/share/java/gson.jar
	javac -Xlint:all -Werror -cp '$(@D)/*' -d $(@D) $<

##@ The Stripe worker
dev: ## a node, the sandbox, a worker and the web UI, until Ctrl-C (ARGS='--nodes 3 --sample')
	$(WORKER_BUILD)
	@exec target/debug/billingctl dev --exit-with-parent $(ARGS)

demo: debug ## workers charge on three nodes, whose leader is killed (INVOICES=10000, or FILE=my.csv)
	@target/debug/billing-demo charge-run $(if $(FILE),--file '$(FILE)',--invoices $(or $(INVOICES),10000))

# The simulation stays one crate, so its tests of the worker are ignored there.
test-stripe: debug ## the short tests of the worker, its gate, its tables and the sandbox
	@status=0; $(TEST) $(ANNEX_PACKAGES) || status=$$?; \
	$(if $(NEXTEST),$(CARGO) test --locked $(ANNEX_PACKAGES) --doc || status=$$?;) \
	$(TEST) $(PRODUCT_PACKAGES) --test smoke -- --ignored a_story_of_the_fast_shop a_sweep_prints_how_often || status=$$?; \
	if [ $$status != 0 ]; then echo 'Some tests FAILED: see above.'; fi; exit $$status

test-stripe-types: target/tools/stripe-types/installed ## compare the gate's requests with Stripe's generated types
	PYTHON='$(TOOLS)/stripe-types/bin/python' $(TEST) --workspace --test gate -- --ignored every_request_fits_stripes_types

##@ Simulation and benchmarks
sim-binary:
	@$(CARGO) build --quiet --locked --profile $(SIM_PROFILE) $(SIM_PACKAGE)

sim-one: sim-binary ## one run (SEED=1; ARGS=-v shows every event; WITHOUT=RULE switches a rule off)
	@$(SIM)$(if $(WITHOUT),-sabotaged) run '$(SCENARIO)' --seed '$(or $(SEED),1)' $(if $(WITHOUT),--without '$(WITHOUT)') $(ARGS)

sim-twice: sim-binary ## run each seed in two processes, and compare the traces (SEEDS=3 FIRST_SEED=7)
	@$(SIM) twice --scenario '$(SCENARIO)' --seeds '$(or $(SEEDS),3)' --first-seed '$(or $(FIRST_SEED),7)' $(ARGS)

sim-events: ## every kind of event occurs in the simulated shop and in own charges
	$(OPTIMIZED_TEST) --test smoke -- --ignored $(EVENT_TESTS)

sim-canary: sim-binary ## without each safety rule, its recorded seed must fail (SEARCH=20 looks for a missing seed)
	@$(SIM)-sabotaged canary $(if $(SEARCH),--search '$(SEARCH)') $(ARGS)

# With the features of the shipped programs, it compiles no library again.
bench-programs: build
	$(CARGO) build --release --locked $(SHIPPED) -p billing-bench --bin billing-bench

bench: bench-programs ## every figure of the manual, in about an hour; BENCH='pairs --rounds 1' measures one, BENCH=help lists them
	@crates/testing/bench/run $(or $(BENCH),all)

include crates/billing-server/packaging/release.mk
