# `make up` and `make test` work on a fresh machine and install what they need.
# PYTHON=... selects an interpreter. By default each candidate is tried in turn, because version managers leave broken
# shims on the path. The system Python comes first: distributions build it with profile-guided optimisation, which
# accounts for a sixth of the speed, and version managers do not.
SYSTEM_PYTHON := /usr/bin/python3
PYTHONS := $(or $(PYTHON),$(SYSTEM_PYTHON) python3 python3.14)
IS_SUPPORTED := -c 'import sys; sys.exit(sys.version_info[:2] != (3, 14))' 2>/dev/null
VENV := .venv
BIN := $(VENV)/bin
# Runtime, test and build dependencies are installed separately, so that `make up` installs only what a cluster needs.
STAMP := $(VENV)/.installed
TESTS := $(VENV)/.installed-tests
BUILD := $(VENV)/.installed-build
INSTALL = $(BIN)/python -P scripts/setup_packages.py --use-pep517 --constraint requirements.lock

.PHONY: setup help up status down raft compile clean test test-unit test-slow npm-packages test-programs test-compiled \
	test-interpreted check check-javascript javascript-tools format sim soak matrix pairs model mutants up-compose engine \
	test-compose test-kubernetes stubs api-support settings cli-reference fault-reference kustomize wheel release \
	json-reference wheels-check chaos-page bench \
	bench-backups bench-checkers bench-dax bench-functions bench-goals bench-membership bench-page bench-paired \
	bench-peers bench-reads bench-regions bench-sdk bench-splits bench-streams bench-sustained bench-tables bench-testing \
	bench-vectors

##@ Get started

setup: $(STAMP) ## Install what a cluster needs in .venv (the default target)

# Each `##@` line becomes a heading, and each target with a `##` comment an entry.
help: ## List the targets. Many pass ARGS="..." on to their command
	@awk '/^##@ / { printf "%s%s\n", gap, substr($$0, 5); gap = "\n" } \
		/^[a-z-]+:.* ## / { printf "  %-16s %s\n", substr($$1, 1, length($$1) - 1), substr($$0, index($$0, " ## ") + 4) }' \
		$(firstword $(MAKEFILE_LIST))

# Check the Python version first. pip would also reject a wrong one, but would leave an unusable venv behind.
# The venv module would keep the links to an earlier Python, so they are removed.
$(STAMP): pyproject.toml requirements.lock $(wildcard client/pyproject.toml)
	@for python in $(PYTHONS); do \
		$$python $(IS_SUPPORTED) || continue; \
		echo "setting up $(VENV) (first run only; this takes a few minutes)"; \
		$(BIN)/python $(IS_SUPPORTED) || rm -f $(BIN)/python $(BIN)/python3*; \
		$$python -m venv $(VENV) >/dev/null 2>&1 && exit 0; \
		rm -rf $(VENV); \
	done; \
	echo "Trizone needs Python 3.14 (tried: $(PYTHONS)) with the venv module. Select one with: make PYTHON=... $(MAKECMDGOALS)" >&2; \
	exit 1
	@# `make raft` needs sortedcontainers for its store in memory.
	@$(INSTALL) --editable '.[aws]' --editable ./client sortedcontainers
	@touch $@

$(TESTS): $(STAMP)
	@echo "installing test and lint dependencies into $(VENV)"
	@$(INSTALL) --editable '.[dev]'
	@# The dev extra includes the build extra.
	@touch $@ $(BUILD)

$(BUILD): $(STAMP)
	@$(INSTALL) --editable '.[build]'
	@touch $@

# This also compiles the hot modules in the background, for the next start. ARGS=--no-compile turns that off.
up: $(STAMP) ## Start a cluster
	@$(BIN)/trizone up --compile $(ARGS)

status: $(STAMP) ## Show the cluster's status
	@$(BIN)/trizone status $(ARGS)

down: $(STAMP) ## Stop the cluster
	@$(BIN)/trizone down $(ARGS)

# SCENARIO is passed through the environment, so that the shell does not interpret the characters of a path.
raft: export RAFT_SCENARIO := $(value SCENARIO)
raft: $(STAMP) ## Print the trace of a Raft text scenario: SCENARIO=NAME or SCENARIO=PATH
	@exec $(BIN)/python -m simulation.raft "$$RAFT_SCENARIO"

# Rerun this after every source change, or the modules run interpreted (docs/decisions/0031).
compile: $(BUILD) ## Compile the hot modules to C extensions
	@$(BIN)/trizone compile

clean: ## Remove the virtual environments and the compiled modules
	rm -rf $(VENV) .venv-mutants extensions

##@ Test and check

# Tests start hundreds of processes. Enable the bytecode cache so that they do not each recompile the sources.
CACHING := PYTHONDONTWRITEBYTECODE=
PYTEST := $(CACHING) $(BIN)/python -m pytest
# ARGS="-n 0" runs without workers.
PARALLEL := $(PYTEST) -n auto

# The two tiers (tests/support/suite_tiers.py) make up the whole suite, except for tests/tidy, which `make check` runs.
test: $(TESTS) ## Run the fast tests
	$(PARALLEL) -m "not slow" --ignore=tests/tidy $(ARGS)

test-unit: $(TESTS) ## Run only the unit tests
	$(PARALLEL) -m unit $(ARGS)

test-slow: npm-packages test-programs ## Run the slow tests
	$(PARALLEL) -m slow $(ARGS)

# Install the packages for the policy, JavaScript client and console tests. The tests themselves download nothing.
npm-packages: $(TESTS)
	@$(BIN)/python tests/support/npm_packages.py tests/access/simulator tests/clients/dynamodb_admin tests/clients/javascript tests/clients/javascript_dax tests/console/browser tests/npm_plugin tests/npm_plugin/oldest tests/npm_plugin/stacks

# Install OpenTofu with the AWS provider, grpcurl, nginx and SeaweedFS from conda-forge, if micromamba is available,
# and the packages of the user projects that the pytest plugin is tested in.
test-programs: $(TESTS)
	@$(BIN)/python tests/support/third_party_programs.py
	@$(BIN)/python tests/support/built_wheels.py

# This tests the extensions and compares simulation digests.
HOT_TESTS := tests/archive tests/compiled/test_compiled_forms.py $(wildcard tests/dax/test_dax_serving_*.py) tests/dax/test_dax_cache_lru.py tests/dynamo tests/node tests/replication tests/router tests/wire tests/services/test_services_strong_load.py tests/services/test_services_strong_protocol.py
test-compiled: $(TESTS) compile ## Check that compiled and interpreted code behave alike
	TRIZONE_COMPILED=1 $(PARALLEL) -m "not interpreted and not cluster and (simulation or not slow)" $(ARGS) $(HOT_TESTS)

test-interpreted: $(TESTS) ## Test uncompiled processes: the wheel, killed processes and conformance
	TRIZONE_COMPILED=0 $(PARALLEL) -k "fast or (packaging and not example and not compile)" $(ARGS) tests/packaging/test_packaging_installed.py tests/cluster/test_cluster_kills.py tests/conformance

check: $(TESTS) check-javascript ## Check formatting, lint, types, imports, stubs and conventions
	$(BIN)/ruff format --check .
	$(BIN)/ruff check .
	$(BIN)/mypy
	$(BIN)/mypy --platform darwin --cache-dir .mypy_cache/darwin
	$(BIN)/mypy --platform win32 --python-version 3.11 --cache-dir .mypy_cache/win32 client/trizone plugins/pytest/pytest_trizone
	PYTHONPATH=plugins/pytest $(BIN)/lint-imports
	$(BIN)/python scripts/generate_stubs.py --check
	$(PYTEST) -q tests/tidy

# There is no node_modules at the top level, because Node.js would load its packages in examples and tests.
JS_TOOLS := scripts/javascript
JS_BIN := $(JS_TOOLS)/node_modules/.bin
javascript-tools: $(STAMP)
	@$(BIN)/python tests/support/npm_packages.py --link $(JS_TOOLS)

check-javascript: javascript-tools ## Check only the JavaScript: formatting, lint and types
	$(JS_BIN)/biome check --error-on-warnings
	$(JS_BIN)/tsc --project $(JS_TOOLS)/tsconfig.console.json
	$(JS_BIN)/tsc --project $(JS_TOOLS)/tsconfig.npm.json
	$(JS_BIN)/tsc --project $(JS_TOOLS)/tsconfig.explorer.json

format: $(TESTS) javascript-tools ## Format the code and apply lint fixes
	$(BIN)/ruff format .
	$(JS_BIN)/biome format --write
	$(BIN)/ruff check --fix .
	$(JS_BIN)/biome check --write

##@ Simulate

# Variables:
#   SEEDS=N         run N seeds on all cores, starting at FIRST
#   SECONDS=S       start no new seed after S seconds (MIXED=1 first runs every kind once)
#   SEED=K          replay one seed and print its trace
#   KEY=, GROUP=    limit the trace to one key or partition (GROUP only on the command line, as some shells set it)
#   TRANSACTIONS=1  shorter runs with only transactions
#   STREAMS=1, BACKUPS=1, REGIONS=1, THROTTLING=1  runs with only that feature
#   SPLITS=1, SPLITS=0  partitions split in every seed, or in none
#   EVERYTHING=1    one table with every feature
#   DAX=1           a cluster of DAX cache nodes
#   MIXED=1         all of these kinds and ordinary runs, in turn
#   CORE=1          very short runs of nodes without routers
#   ALL=1           core runs and then mixed ones, as in CI
sim: $(TESTS) ## Run the deterministic simulation: SEEDS=N, SECONDS=S, or SEED=K to replay
	@$(BIN)/python -m simulation $(if $(MIXED),--mixed) $(if $(CORE),--core) $(if $(ALL),--all) $(if $(TRANSACTIONS),--transactions) $(if $(STREAMS),--streams) $(if $(BACKUPS),--backups) $(if $(REGIONS),--regions) $(if $(EVERYTHING),--everything) $(if $(DAX),--dax) $(if $(THROTTLING),--throttling) $(if $(SPLITS),--splits $(SPLITS)) $(if $(SEED),--seed $(SEED) $(if $(KEY),--key $(KEY)) $(if $(filter command,$(firstword $(origin GROUP))),--group $(GROUP)),$(if $(SEEDS),--seeds $(SEEDS)) --first $(or $(FIRST),1) $(if $(SECONDS),--seconds $(SECONDS)))

# This starts from a new seed, and also fails if a rare situation never occurs.
soak: $(TESTS) compile ## Simulate all kinds of run for half an hour
	@$(BIN)/python -m simulation --all --soak --seconds $(or $(SECONDS),1800) --first $(or $(FIRST),$$(date +%s))

# These two write the tables in docs/chaos/operating_under_fault.md.
#   ACTIVITY=, FAULT=, VICTIM=, DELAY=, START=  run only a part, and leave the page unchanged
#   SEED=K                                      start the faults at other points, and sample other pairs
#   TRACE=1                                     print the event traces
MATRIX = $(BIN)/python -m simulation.matrix $(if $(ACTIVITY),--activity $(ACTIVITY)) $(if $(FAULT),--fault $(FAULT)) $(if $(VICTIM),--victim $(VICTIM)) $(if $(DELAY),--delay $(DELAY)) $(if $(START),--start $(START)) $(if $(SEED),--seed $(SEED)) $(if $(TRACE),--trace)
matrix: $(TESTS) ## Simulate every single fault against every activity
	@$(MATRIX)

pairs: $(TESTS) ## Simulate every pair of faults against the main activities
	@$(MATRIX) --pairs

# PAIRS="move+cut lost+split" selects pairs of events.
model: $(TESTS) ## Search the model of replication exhaustively
	@$(BIN)/python -m simulation.model $(PAIRS)

# Each mutant changes one condition.
mutants: $(TESTS) ## List the changes to the replication code that no seed or test notices
	@test -x .venv-mutants/bin/cosmic-ray || { $(BIN)/python -m venv .venv-mutants && .venv-mutants/bin/pip install --quiet cosmic-ray==8.9.0; }
	@.venv-mutants/bin/python tests/mutation/mutants.py --python $(abspath $(BIN))/python --first $(or $(FIRST),$$(date +%s)) $(ARGS)

##@ Measure

# `make bench-NAME` runs `python -m benchmarks NAME` (docs/development/benchmarks.md).
BENCHMARKS := $(BIN)/python -m benchmarks
RUN_BENCHMARK = $(BENCHMARKS) $(@:bench-%=%) $(ARGS)

bench: $(TESTS) ## Measure throughput. For bench-NAME, see docs/development/benchmarks.md
	@$(BENCHMARKS) throughput $(ARGS)

bench-backups:    $(STAMP) ; @$(RUN_BENCHMARK)
bench-checkers:   $(STAMP) ; @$(RUN_BENCHMARK)
bench-dax:        $(TESTS) ; @$(RUN_BENCHMARK)
bench-functions:  $(STAMP) ; @$(RUN_BENCHMARK)
bench-goals:      $(TESTS) ; @$(BENCHMARKS) peers --peers etcd $(ARGS)
bench-membership: $(STAMP) ; @$(RUN_BENCHMARK)
bench-paired:     $(STAMP) ; @$(BENCHMARKS) paired $(or $(BASE),HEAD) $(ARGS)
bench-peers:      $(TESTS) ; @$(RUN_BENCHMARK)
bench-reads:      $(STAMP) ; @$(RUN_BENCHMARK)
bench-regions:    $(STAMP) ; @$(RUN_BENCHMARK)
bench-sdk:        $(TESTS) ; @$(RUN_BENCHMARK)
bench-splits:     $(STAMP) ; @$(RUN_BENCHMARK)
bench-streams:    $(STAMP) ; @$(RUN_BENCHMARK)
bench-sustained:  $(STAMP) ; @$(RUN_BENCHMARK)
bench-tables:     $(STAMP) ; @$(CACHING) $(RUN_BENCHMARK)
bench-testing:    $(TESTS) ; @$(CACHING) $(BENCHMARKS) testing $(if $(BASE),--base $(BASE)) $(ARGS)
bench-vectors:    $(STAMP) ; @$(RUN_BENCHMARK)

# Measure the steady state in three separate runs, and write the results to docs/chaos/performance.md and README.md.
# Only the first run includes the goals and the peers other than etcd.
PAGE_RUN = $(BENCHMARKS) peers --rounds 2 --seconds 2 --overwrites 60000 $(ARGS)
bench-page: $(TESTS)
	@mkdir -p load-reports
	$(PAGE_RUN) --json load-reports/figures.json
	$(PAGE_RUN) --peers etcd --goals none --json load-reports/figures-2.json
	$(PAGE_RUN) --peers etcd --goals none --json load-reports/figures-3.json
	$(BENCHMARKS) page load-reports/figures.json load-reports/figures-2.json load-reports/figures-3.json

# This updates docs/chaos/operating_under_fault.md, and the README's chart and outage table.
SCENARIOS ?= $(shell sed -n '/^## Every single fault/q; s/^| `\([a-z0-9-]*\)` .*/\1/p' docs/chaos/operating_under_fault.md)
chaos-page: $(TESTS) ## Run the chaos scenarios and write their results into the docs
	for name in $(SCENARIOS); do \
		rm -rf chaos-reports/page; \
		$(BIN)/trizone chaos run $$name --seed 2 --report chaos-reports/page || [ $$? = 1 ] || exit 1; \
		$(BIN)/python -m scripts.generate_chaos_page chaos-reports/page || exit 1; \
	done

##@ Containers

# Images that no registry provides are built locally. ARGS is passed to `docker compose up`.
up-compose: $(STAMP) ## Start the containers of deploy/compose.yaml
	@$(BIN)/python -m scripts.compose.up $(ARGS)

# This prints the environment that is needed to use the engine.
engine: $(STAMP) ## Run a Docker engine in the foreground if none is running (requires root)
	@$(BIN)/python -m scripts.compose.foreground

# This is not part of either tier. It requires a Docker engine, or root and Debian's docker.io package to start one.
# TRIZONE_PULL=1 allows pulling images.
test-compose: $(TESTS) ## Test with real containers
	$(BIN)/python -m scripts.compose.prove

# This is not part of either tier.
test-kubernetes: $(TESTS) ## Test the Helm chart on a real Kubernetes cluster
	$(BIN)/python -m scripts.kubernetes.prove $(ARGS)

##@ Generate files

stubs: $(TESTS) ## Compile proto/ into the Python stubs
	$(BIN)/python scripts/generate_stubs.py

api-support: $(TESTS) ## Write docs/reference/api_support.md from the operations that the router serves
	$(BIN)/python -m scripts.generate_api_support

settings: $(TESTS) ## Write docs/reference/settings.md from the schema of cluster.yaml
	$(BIN)/python -m scripts.generate_settings

cli-reference: $(TESTS) ## Write docs/reference/cli.md from the commands and scripts/cli_notes.md
	$(BIN)/python -m scripts.generate_cli

fault-reference: $(TESTS) ## Write docs/reference/faults.md from the faults and scripts/fault_notes.md
	$(BIN)/python -m scripts.generate_faults

json-reference: $(TESTS) ## Write the tables of docs/reference/json.md from the output of a real cluster
	TRIZONE_RECORD_JSON=1 $(PYTEST) -q tests/docs/test_docs_json_output.py

kustomize: $(TESTS) ## Write the Kustomize files in deploy/kubernetes from the Helm chart
	$(BIN)/python -m scripts.generate_kustomize

##@ Release

wheel: compile ## Build a compiled wheel for this Python version and platform in dist/
	@$(BIN)/python -m hatchling build --target wheel

# This publishes nothing. ARGS selects some of the parts: chart, python, npm, images.
release: $(STAMP) ## Build and check the packages, the images and the chart in dist/VERSION
	@$(CACHING) exec $(BIN)/python -m scripts.release $(ARGS)

# This uses the package index.
wheels-check: $(STAMP) ## Check that requirements.lock has wheels for every supported platform
	@$(BIN)/python -m scripts.check_wheels
