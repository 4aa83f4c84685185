# Two commands do everything on a fresh machine: `make up` and `make test`.
# PYTHON=... names another; version managers leave names on the path that do not run, so each is tried. The system's first:
# distributions build theirs with profile-guided optimisation, version managers do not, and that is a sixth of all speed.
SYSTEM_PYTHON := /usr/bin/python3
PYTHONS := $(or $(PYTHON),$(SYSTEM_PYTHON) python3 python3.14 python3.13 python3.12 python3.11)
VENV := .venv
BIN := $(VENV)/bin
# What a cluster and its clients need, and what only tests and checks need: who just wants to see it run does not wait for that.
STAMP := $(VENV)/.installed
TESTS := $(VENV)/.installed-tests
BUILD := $(VENV)/.installed-build
INSTALL = $(BIN)/python -P scripts/setup_packages.py --use-pep517 --constraint requirements.lock

.PHONY: up down status test test-slow npm-packages test-programs test-unit test-python test-compose check format stubs sim bench bench-sdk bench-reads bench-peers bench-goals setup clean

setup: $(STAMP)

# The version first: pip would refuse a wrong one too, but in a venv that then stands in the way of the right one.
$(STAMP): pyproject.toml requirements.lock $(wildcard client/pyproject.toml)
	@for python in $(PYTHONS); do \
		$$python -c 'import sys; sys.exit(not (3, 11) <= sys.version_info[:2] < (3, 15))' 2>/dev/null || continue; \
		echo "setting up $(VENV), once: some minutes"; \
		$$python -m venv $(VENV) >/dev/null 2>&1 && exit 0; \
		rm -rf $(VENV); \
	done; \
	echo "Trizone needs Python 3.11 to 3.14 (tried: $(PYTHONS)), with its module venv. Name one with: make PYTHON=... $(MAKECMDGOALS)" >&2; \
	exit 1
	@$(INSTALL) --editable '.[aws]' --editable ./client
	@touch $@

$(TESTS): $(STAMP)
	@echo "adding to $(VENV) what tests and checks need"
	@$(INSTALL) --editable '.[dev]'
	@touch $@

$(BUILD): $(STAMP)
	@$(INSTALL) --editable '.[build]'
	@touch $@

# The hot modules as C extensions (docs/decisions/0031): again after every change of a source, or the sources run.
.PHONY: compile wheel test-compiled bench-paired
compile: $(BUILD)
	@$(BIN)/python -m scripts.compile

# A compiled wheel for this Python and this kind of machine, in dist/.
wheel: compile
	@$(BIN)/python -m hatchling build --target wheel

up: $(STAMP)
	@$(BIN)/trizone up $(ARGS)

down: $(STAMP)
	@$(BIN)/trizone down $(ARGS)

status: $(STAMP)
	@$(BIN)/trizone status $(ARGS)

# Tests start hundreds of processes. Where the environment forbids cached bytecode, each would compile our sources again.
CACHING := PYTHONDONTWRITEBYTECODE=
PYTEST := $(CACHING) $(BIN)/python -m pytest
# ARGS="-n 0" runs without workers.
PARALLEL := $(PYTEST) -n auto

# Two tiers that together are the whole suite (tests/support/suite_tiers.py).
test: $(TESTS)
	$(PARALLEL) -m "not slow" $(ARGS)

test-slow: npm-packages test-programs
	$(PARALLEL) -m slow $(ARGS)

# For the tests of JavaScript clients and of the console. Tests themselves download nothing.
npm-packages: $(TESTS)
	@$(BIN)/python tests/support/npm_packages.py tests/clients/dynamodb_admin tests/clients/javascript tests/console/browser

# OpenTofu with the AWS provider, grpcurl, nginx and SeaweedFS from conda-forge, if micromamba is installed.
test-programs: $(TESTS)
	@$(BIN)/python tests/support/third_party_programs.py

test-unit: $(TESTS)
	$(PARALLEL) -m unit $(ARGS)

# Both forms behave alike: the tests of the hot modules against their extensions, and equal digests of simulated runs.
HOT_TESTS := tests/archive tests/compiled tests/dynamo tests/node tests/replication tests/router tests/wire tests/services/test_services_strong_load.py tests/services/test_services_strong_protocol.py
test-compiled: $(TESTS) compile
	TRIZONE_COMPILED=1 $(PARALLEL) -m "not interpreted and not cluster" $(ARGS) $(HOT_TESTS)

# For a second version of Python: every unit test once (compiled where possible), the wheel, and killed nodes.
test-python: test-compiled
	$(PARALLEL) -m "unit and interpreted" $(HOT_TESTS)
	$(PARALLEL) -m unit $(addprefix --ignore=,$(HOT_TESTS))
	$(PARALLEL) tests/packaging/test_packaging_installed.py tests/cluster/test_cluster_kills.py

# Real containers, apart from both tiers: it needs a docker engine, or root and Debian's docker.io to start one.
# TRIZONE_PULL=1 lets it pull images.
test-compose: $(TESTS)
	$(BIN)/python -m scripts.compose.prove

# A docker engine in the foreground, where none runs (root): it says what the next command needs in its environment.
.PHONY: engine
engine: $(STAMP)
	@$(BIN)/python -m scripts.compose.foreground

# The containers of deploy/compose.yaml, with images built here where no registry has them. ARGS: of `docker compose up`.
.PHONY: up-compose
up-compose: $(STAMP)
	@$(BIN)/python -m scripts.compose.up $(ARGS)

check: $(TESTS)
	$(BIN)/ruff format --check .
	$(BIN)/ruff check .
	$(BIN)/mypy
	$(BIN)/lint-imports
	$(BIN)/python scripts/generate_stubs.py --check
	$(PYTEST) -q tests/tidy

format: $(TESTS)
	$(BIN)/ruff format .
	$(BIN)/ruff check --fix .

stubs: $(TESTS)
	$(BIN)/python scripts/generate_stubs.py

# docs/reference/api_support.md, from what the router serves.
.PHONY: api-support
api-support: $(TESTS)
	$(BIN)/python -m scripts.generate_api_support

# docs/reference/settings.md, the reference of cluster.yaml, from its schema.
.PHONY: settings
settings: $(TESTS)
	$(BIN)/python -m scripts.generate_settings

# SEEDS=N runs N seeds from FIRST on, on all cores; SECONDS=S begins none after S seconds. SEED=K runs one again and tells
# its story, KEY=... or GROUP=... only that of one key or partition (GROUP on the command line: some shells set it).
# TRANSACTIONS=1: shorter runs with nothing but transactions; STREAMS=1, BACKUPS=1, REGIONS=1: with nothing but those.
# EVERYTHING=1: one table with every feature. MIXED=1: all these kinds and ordinary runs, in turn.
sim: $(TESTS)
	@$(BIN)/python -m simulation $(if $(MIXED),--mixed) $(if $(TRANSACTIONS),--transactions) $(if $(STREAMS),--streams) $(if $(BACKUPS),--backups) $(if $(REGIONS),--regions) $(if $(EVERYTHING),--everything) $(if $(SEED),--seed $(SEED) $(if $(KEY),--key $(KEY)) $(if $(filter command,$(firstword $(origin GROUP))),--group $(GROUP)),$(if $(SEEDS),--seeds $(SEEDS)) --first $(or $(FIRST),1) $(if $(SECONDS),--seconds $(SECONDS)))

bench: $(TESTS)
	$(BIN)/python tests/bench/run.py $(ARGS)

# This tree beside the commit BASE, in alternation.
bench-paired: $(STAMP)
	@$(BIN)/python tests/bench/paired.py $(or $(BASE),HEAD) $(ARGS)

# One client process with the SDK beside one with boto3.
bench-sdk: $(TESTS)
	$(BIN)/python tests/bench/clients.py $(ARGS)

# What a stream costs writers, how soon its records are seen, how fast one consumer reads.
.PHONY: bench-streams
bench-streams: $(STAMP)
	@$(BIN)/python tests/bench/streams.py $(ARGS)

# What backups and recovery cost writers; time, memory and bytes of a backup and its restore. ARGS=--help names the parts.
.PHONY: bench-backups
bench-backups: $(STAMP)
	@$(BIN)/python tests/bench/backups.py $(ARGS)

# PutItem on a global table against an ordinary one, and the lag between two clusters.
.PHONY: bench-regions
bench-regions: $(STAMP)
	@$(BIN)/python tests/bench/two_regions.py $(ARGS)

# How many plain reads right after one's own write see it.
bench-reads: $(STAMP)
	$(BIN)/python tests/bench/read_after_write.py $(ARGS)

# From a write to the call of a Python function.
.PHONY: bench-functions
bench-functions: $(STAMP)
	$(BIN)/python tests/bench/function_delay.py $(ARGS)

# Beside etcd, dynalite, DynamoDB Local and moto, which are installed under ~/.cache/trizone, and whether each goal of
# speed is reached; the second beside etcd only.
bench-peers: $(TESTS)
	$(BIN)/python tests/bench/compare.py $(ARGS)

# Writes what it measures into docs/performance.md and README.md.
.PHONY: bench-page
bench-page: $(TESTS)
	@mkdir -p load-reports
	$(BIN)/python tests/bench/compare.py --apart --json load-reports/figures.json $(ARGS)
	$(BIN)/python tests/bench/page.py load-reports/figures.json

bench-goals: $(TESTS)
	$(BIN)/python tests/bench/compare.py --peers etcd $(ARGS)

# Runs scenarios and writes what clients saw into docs/reference/operating_under_fault.md, with the README's picture.
SCENARIOS ?= $(shell sed -n 's/^| `\([a-z0-9-]*\)` |.*/\1/p' docs/reference/operating_under_fault.md)
.PHONY: chaos-page
chaos-page: $(TESTS)
	for name in $(SCENARIOS); do \
		rm -rf chaos-reports/page; \
		$(BIN)/trizone chaos run $$name --seed 2 --report chaos-reports/page || [ $$? = 1 ] || exit 1; \
		$(BIN)/python -m scripts.generate_chaos_page chaos-reports/page || exit 1; \
	done

clean:
	rm -rf $(VENV) extensions
