# Each target does its own set-up, with the scripts in packaging/.
.DEFAULT_GOAL := help
.PHONY: help up cluster down upgrade test test-all test-release test-apps test-status test-durations test-changed test-quick test-environment test-long test-soak test-chaos test-keycloak flaky test-clients test-debian13 test-vm lint type format protos sim sim-raft bench bench-peers bench-swarm bench-footprint bench-overhead bench-restart bench-logs bench-scale bench-networks bench-paths bench-wireguard bench-rollouts bench-deploy bench-preview bench-gateway bench-operations bench-data bench-failover bench-secrets bench-access bench-dashboard bench-upgrade bench-durability bench-builds bench-build-speed deb helm-lint helm-test bench-install clean environment dashboard dashboard-tools site-tools docs reference
SHELL := /bin/bash
BIN := .venv/bin
TESTS ?= tests
# Four on two cores: the tests of clusters mostly wait for other processes.
WORKERS ?= 4
TEST_TIMEOUT = 85m
SPREAD = -n $(WORKERS) --dist loadfile --no-loadscope-reorder
WITH_DOCKER = docker=$$(packaging/docker_cli.sh 26) && export PATH="$$(dirname "$$docker"):$$PATH";
RUN_TESTS = $(WITH_DOCKER) timeout --foreground -s INT -k 150 $(TEST_TIMEOUT) $(BIN)/pytest $(SPREAD) $(PYTEST_FLAGS) \
	--strict-skips --check-leftovers=/run --file-durations=build/test-durations.txt --junit-xml=build/test-results.xml
NPM_RUN = npm --prefix skep/dashboard/web --no-update-notifier run
TYPE_PACKAGING = MYPYPATH=packaging $(BIN)/mypy -p reference -p release -p site_hooks
BUILD_SITE = NO_MKDOCS_2_WARNING=1 $(BIN)/mkdocs build --strict
export PYTHON

help: ## list the targets
	@grep -hE '^[a-z-]+:.*##' $(MAKEFILE_LIST) | sed 's/:.*## /\t/' | expand -t 20

up: ## start a node on this machine and show that it works (root)
	@packaging/system_packages.sh run
	@packaging/environment.sh run
	@packaging/link_commands.sh
	@packaging/up.sh

cluster: ## start a swarm of three nodes on this machine, with demo images (root)
	@packaging/system_packages.sh cluster
	@packaging/environment.sh run
	@packaging/link_commands.sh
	@packaging/cluster.sh up

down: ## remove the cluster, and stop the single node; PURGE=1 deletes that node's data too
	@packaging/cluster.sh down
	@packaging/down.sh
	@packaging/link_commands.sh --remove

upgrade: ## restart the node with what is checked out, or TO=COMMIT; without a node, renew the command
	@packaging/upgrade.sh

environment:
	@packaging/environment.sh dev

dashboard-tools:
	@packaging/dashboard_tools.sh

site-tools: environment
	@packaging/site_tools.sh

test-environment:
	@packaging/test_environment.sh

test: test-environment ## run the unit tests and each feature's main tests; TESTS=... for others
	@$(RUN_TESTS) $(if $(filter-out tests,$(TESTS)),,--main-tests) $(TESTS)

test-all test-release test-apps: TEST_TIMEOUT = 6h
test-all: test-environment ## run or resume all tests but those of test-release and test-apps; SHARD=1/4 for a quarter
	@$(RUN_TESTS) --suite=all --shard=$(or $(SHARD),1/1) $(TESTS)

test-release: test-environment ## run or resume the tests of packages, booted systems and old manuals; SHARD=1/4
	@$(RUN_TESTS) --suite=release --shard=$(or $(SHARD),1/1) $(TESTS)

# One month for each core: applications compute, and four on two cores starve each other.
test-apps: WORKERS = 2
test-apps: test-environment ## run or resume a month of ten real applications (root, micromamba); APP=gitea for one
	@packaging/client_programs.sh mongodb mongosh
	@$(RUN_TESTS) --suite=apps --shard=$(or $(SHARD),1/1) tests/apps/$(APP)
	@$(BIN)/python -m tests.apps.report

test-status: environment ## say whether test-all has passed on this commit; RELEASE=1 requires test-release and test-apps too
	@$(BIN)/python -m tests.suite.full_run status $(if $(RELEASE),--release)

test-durations: environment ## write the recorded times, which balance the shards, to tests/durations.txt
	@$(BIN)/python -m tests.suite.full_run durations

test-changed: test-environment ## run the tests of the changed folders and of their importers; BASE=COMMIT
	@$(BIN)/python -m tests.suite.changed $(BASE) >build/changed-tests
	@if [ -s build/changed-tests ]; then $(RUN_TESTS) @build/changed-tests; else echo "No test to run."; fi

test-quick: environment ## run the unit tests, except the property tests; needs no root
	@$(BIN)/pytest -q -n auto --dist worksteal -m "not hypothesis" tests/unit

test-long: test-environment ## run the property tests with fresh seeds and FACTOR=20 times the examples; TESTS=...
	@$(WITH_DOCKER) SKEP_EXAMPLES_FACTOR=$(or $(FACTOR),20) \
		$(BIN)/pytest $(SPREAD) -m hypothesis $(TESTS)

test-soak: test-environment ## run the tests that take minutes each: Debian 13, a large build, the gateway in an upgrade
	@packaging/client_programs.sh mysql mysql8 mariadb105 mongodb mongosh
	@$(WITH_DOCKER) SKEP_SOAK=1 $(BIN)/pytest $(SPREAD) -m soak $(TESTS)

test-chaos: test-environment ## run an application under seeded faults; MINUTES=20 SEED=1 NETWORK=lan|providers FAULTS=all|no-restarts|NAME,... OPERATIONS=all|NAME,...; or PostgreSQL with FAILOVERS=200 or LOAD=40
	@$(WITH_DOCKER) SKEP_SOAK=1 SKEP_CHAOS_MINUTES=$(or $(MINUTES),20) SKEP_TEST_SEED=$(or $(SEED),1) SKEP_CHAOS_NETWORK=$(or $(NETWORK),lan) \
		SKEP_CHAOS_FAULTS=$(or $(FAULTS),all) SKEP_CHAOS_OPERATIONS=$(or $(OPERATIONS),all) \
		SKEP_CHAOS_FAILOVERS=$(FAILOVERS) SKEP_CHAOS_LOAD=$(LOAD) \
		$(BIN)/pytest -q -s tests/chaos/test_$(if $(FAILOVERS)$(LOAD),failovers,chaos).py

test-keycloak: environment ## log in to a real Keycloak, which it installs with Maven
	@packaging/client_programs.sh keycloak
	@SKEP_KEYCLOAK=1 $(BIN)/pytest tests/integration/oidc -k Keycloak

flaky: test-environment ## repeat tests under CPU load and list those that failed; RUNS=10 LOAD=2 TESTS=...
	@$(WITH_DOCKER) $(BIN)/python -m tests.support.flaky --runs $(or $(RUNS),10) --load $(or $(LOAD),2) \
		-- $(SPREAD) $(TESTS)

test-clients: test-environment ## run third-party programs against a node (root, micromamba); DAEMON=dockerd compares
	@packaging/system_packages.sh clients
	@packaging/client_programs.sh
	@$(WITH_DOCKER) SKEP_CLIENT_TESTS=$(or $(DAEMON),skep) \
		$(BIN)/pytest --no-namespaces $(if $(filter-out tests,$(TESTS)),$(TESTS),tests/clients)
	@$(if $(DAEMON)$(filter-out tests,$(TESTS)),,$(MAKE) --no-print-directory test-debian13)

test-debian13: test-environment ## test the gateway and backups with the HAProxy and restic of Debian 13; part of test-clients
	@packaging/client_programs.sh debian13
	@$(WITH_DOCKER) PATH="$(CURDIR)/build/clients/debian13/env/bin:$$PATH" $(BIN)/pytest $(SPREAD) --strict-skips -k "not newest" \
		tests/integration/node/gateway tests/integration/node/restic tests/integration/cluster/test_gateway.py \
		tests/integration/cluster/test_cluster_backups.py

test-vm: environment ## run kernel-dependent tests in a virtual machine with Debian's kernel (root); TESTS=...
	@packaging/system_packages.sh test
	@packaging/vm_tests.sh $(if $(filter-out tests,$(TESTS)),$(TESTS))

lint: environment dashboard-tools site-tools ## ruff, mypy --strict, layers, tsc, biome, fresh generated files, the site
	$(BIN)/ruff check .
	$(BIN)/ruff format --check .
	$(BIN)/mypy
	$(TYPE_PACKAGING)
	$(BIN)/lint-imports
	packaging/protos.sh --check
	$(NPM_RUN) lint
	$(NPM_RUN) build -- --check
	$(BUILD_SITE)

type: environment ## mypy --strict alone
	$(BIN)/mypy
	$(TYPE_PACKAGING)

format: environment dashboard-tools ## format the code with ruff and biome
	$(BIN)/ruff check --fix-only .
	$(BIN)/ruff format .
	$(NPM_RUN) format

dashboard: environment dashboard-tools ## build skep/dashboard/static from skep/dashboard/web
	$(BIN)/python packaging/dashboard_types.py
	$(NPM_RUN) build

reference: environment ## generate the manual's reference pages and the man page from the source
	PYTHONPATH=packaging $(BIN)/python -m reference

docs: site-tools ## build the manual as a site with search; open build/site/index.html
	$(BUILD_SITE)

protos: environment ## generate the protobuf message classes
	packaging/protos.sh

sim: environment ## a whole cluster under seeded faults; SEEDS=1000 FIRST=1 ARGS=--help
	$(BIN)/python -m tests.sim.cluster --seeds $(or $(SEEDS),1000) --first $(or $(FIRST),1) $(ARGS)

.PHONY: mutants
mutants: environment ## show which test or seed catches each of 40 small bugs; DRAW=1 ARGS=--help
	$(BIN)/python -m tests.sim.mutants --draw $(or $(DRAW),1) $(ARGS)

sim-raft: environment ## consensus alone under seeded faults; SEEDS=1000 FIRST=1
	$(BIN)/python -m tests.sim --seeds $(or $(SEEDS),1000) --first $(or $(FIRST),1)

.PHONY: fuzz
fuzz: environment ## search for inputs that make a parser slow or large; ARGS=--help
	$(BIN)/python -m bench.fuzz $(ARGS)

bench: environment ## measure this engine beside others; ARGS=--help for how
	@packaging/system_packages.sh bench
	@packaging/other_builders.sh docker-newest
	$(BIN)/python -m bench $(ARGS)

bench-peers: environment ## measure deploys, updates, failover, memory and scale beside dockerd and Nomad; ARGS=--help
	@packaging/system_packages.sh test
	@packaging/other_builders.sh docker-newest
	@packaging/client_programs.sh nomad || [ $$? = 69 ]
	@$(WITH_DOCKER) $(BIN)/python -m bench.peers $(ARGS)

bench-swarm: environment ## measure services beside others, and the managers alone; ARGS=--help
	@packaging/system_packages.sh test
	@packaging/other_builders.sh docker-newest
	@missed=0; \
	$(BIN)/python -m bench.swarm.services $(ARGS) || missed=$$?; \
	if [ -z "$(ARGS)" ] && [ $$missed -le 1 ]; then \
		$(BIN)/python -m bench.swarm.control || missed=1; \
	fi; exit $$missed

bench-footprint: test-environment ## measure the memory and start times of a node; ARGS=--help
	@packaging/other_builders.sh docker-newest
	$(BIN)/python -m bench.node.footprint $(ARGS)

bench-overhead: test-environment ## compare memory, start time and `docker run` with an earlier commit; BASE=COMMIT
	$(BIN)/python -m bench.node.overhead $(or $(BASE),HEAD~) $(ARGS)

bench-restart: test-environment ## compare a manager's restart and idle memory with release 0.4.0
	@packaging/other_builders.sh docker-newest
	$(BIN)/python -m bench.node.restart $(ARGS)

bench-logs: environment ## measure JSON log files beside dockerd's
	@packaging/system_packages.sh bench
	@packaging/other_builders.sh docker-newest
	$(BIN)/python -m bench.containers.json_logs $(ARGS)

bench-scale: environment ## measure the managers with up to 10,000 simulated agents; ARGS=--help
	$(BIN)/python -m bench.scale $(ARGS)

bench-networks: environment ## measure overlay networks, on hosts in namespaces; ARGS=--help
	@packaging/system_packages.sh bench
	$(BIN)/python -m bench.networks.overlays $(ARGS)

bench-paths: environment ## measure the probes between nodes: a lost node, and their CPU time; ARGS=--help
	@packaging/system_packages.sh bench
	$(BIN)/python -m bench.networks.paths $(ARGS)

bench-wireguard: environment ## measure throughput through Skep's WireGuard beside plain WireGuard; ARGS=--help
	@packaging/system_packages.sh bench
	@$(WITH_DOCKER) $(BIN)/python -m bench.networks.wireguard $(ARGS)

bench-upgrade: environment ## upgrade a cluster of the first release under load, and measure it
	@packaging/system_packages.sh bench
	$(BIN)/python -m bench.node.upgrades

bench-durability: environment ## measure what syncing to disk costs, beside a release without it
	@packaging/system_packages.sh bench
	$(BIN)/python -m bench.node.durability

bench-rollouts: environment ## measure canaries and blue-green switches; ARGS=--help
	@packaging/system_packages.sh bench
	$(BIN)/python -m bench.deploys.rollouts $(ARGS)

bench-deploy: test-environment ## measure a deploy from source beside Docker's, and a large image's way to ten nodes
	@packaging/system_packages.sh bench
	@packaging/docker_plugins.sh >/dev/null
	@packaging/other_builders.sh docker-newest
	@$(WITH_DOCKER) missed=0; for name in deploys.source_deploy deploys.image_distribution; do \
		$(BIN)/python -m bench.$$name || missed=1; \
	done; exit $$missed

bench-preview: test-environment ## measure a preview with a copy of 100 MB of data
	$(BIN)/python -m bench.deploys.preview $(ARGS)

bench-gateway: test-environment ## measure the HTTP gateway: rollouts on three nodes, then speed beside HAProxy and Traefik
	@packaging/system_packages.sh bench
	$(BIN)/python -m bench.gateway.rollouts
	$(BIN)/python -m bench.gateway.proxy

bench-operations: test-environment ## measure the client, remote tasks, stack plans, statistics, drains and autoscaling
	@$(WITH_DOCKER) missed=0; for name in clients.commands clients.tunnel deploys.compose deploys.stacks managers.stalls managers.stats managers.steps managers.leader_traffic deploys.drain deploys.autoscaling; do \
		$(BIN)/python -m bench.$$name || missed=1; \
	done; exit $$missed

bench-data: test-environment ## measure a move of PostgreSQL beside plain rsync, a backup beside plain restic, a major upgrade, and the dumps' inventories
	@packaging/client_programs.sh mysql mongodb mongosh
	@$(WITH_DOCKER) missed=0; for name in volumes.move volumes.backup volumes.inventory volumes.major_upgrade volumes.dumps; do \
		$(BIN)/python -m bench.$$name || missed=1; \
	done; exit $$missed

bench-failover: test-environment ## measure a PostgreSQL group's commits beside plain Patroni's, a switchover and a power cut; ARGS=--help
	@$(WITH_DOCKER) $(BIN)/python -m bench.failover $(ARGS)

bench-secrets: test-environment ## measure reloads, synced and leased secrets, and the verification of signatures
	@$(WITH_DOCKER) missed=0; for name in secrets.reload secrets.vault_sync secrets.vault_leases deploys.signed_images; do \
		$(BIN)/python -m bench.$$name || missed=1; \
	done; exit $$missed

bench-access: test-environment ## measure authorization, lists that are filtered by scope, and revocation
	@missed=0; for name in access.authorization access.lists access.revocation; do \
		$(BIN)/python -m bench.$$name || missed=1; \
	done; exit $$missed

bench-dashboard: test-environment ## measure the dashboard in Chromium, with up to 1,000 simulated agents; ARGS=--help
	$(BIN)/python -m bench.dashboard.pages $(ARGS)

bench-builds: environment ## compare built images with BuildKit's, file by file; ARGS=--help
	@packaging/system_packages.sh bench
	@packaging/docker_plugins.sh >/dev/null
	@packaging/other_builders.sh docker-26.1
	$(BIN)/python -m bench.builds $(ARGS)

bench-build-speed: environment ## measure builds beside Docker's and Buildah's; ARGS=--help
	@packaging/system_packages.sh bench
	@packaging/docker_plugins.sh >/dev/null
	@packaging/other_builders.sh
	$(BIN)/python -m bench.builds.speed $(ARGS)

deb: $(if $(SITE),docs) ## build a Debian package into dist/; FOR=debian12, debian13 or ubuntu24.04; ARCH=arm64; SITE=1 adds the manual as HTML
	@SKEP_SITE=$(if $(SITE),build/site) packaging/deb/build.sh "$(FOR)" $(ARCH)

.PHONY: release
release: ## build a signed release of the commit into dist/ (see CONTRIBUTING.md); FOR=... ARCH=... for fewer packages
	@packaging/system_packages.sh release
	@packaging/environment.sh dev
	@packaging/site_tools.sh
	@PYTHONPATH=packaging $(BIN)/python -m release $(if $(FOR),--systems $(FOR)) $(if $(ARCH),--architectures $(ARCH))

helm-lint: environment ## check the chart for Kubernetes: lint, template tests, Kubernetes' schemas
	@helm/lint.sh

helm-test: environment ## install, upgrade and break the chart on a real Kubernetes (root, micromamba)
	@helm/kubernetes_tools.sh
	@SKEP_KUBERNETES_TESTS=1 $(MAKE) --no-print-directory test TESTS=tests/helm/test_kubernetes.py WORKERS=0 PYTEST_FLAGS=--no-namespaces

bench-install: environment ## measure the package, the daemon's start, a migration, the chart; ARGS=--help
	@packaging/system_packages.sh bench
	@packaging/other_builders.sh docker-newest
	$(BIN)/python -m bench.node.installation $(ARGS)

clean: ## remove the files of builds and tests
	rm -rf build dist .venv *.egg-info .mypy_cache .ruff_cache .pytest_cache .hypothesis \
		.import_linter_cache skep/dashboard/web/node_modules
	find . -name __pycache__ -prune -exec rm -rf {} +
