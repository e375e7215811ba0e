# Run `make help` to list the targets.
.DEFAULT_GOAL := help
PYTEST := .venv/bin/python -m pytest
# The tests can run only the programs that .ci/setup installs.
DECLARED_ONLY := .venv/bin/python -m tests.support.declared_programs
E2E_TESTS := tests/e2e
# These depend on how etcd stops, defragments, hashes its data and lays out its files.
ETCD_TESTS := $(patsubst %,tests/e2e/test_%.py,stopping maintain routine_care timers divergence)
ETCD_TESTS += $(patsubst %,tests/e2e/test_%.py,backup data_snapshot snapshot_contents)
SPEC := cluster.yaml

.PHONY: help setup demo test test-release test-vm test-fresh e2e bench lint fmt docs wheel dist dist-oldest release clean
.PHONY: test-scheduled test-status
.PHONY: quick test-rest test-versions test-etcd test-default-versions mutate mutate-installer picture
# Each test run already uses all CPUs.
.NOTPARALLEL:

setup: ## create .venv with .venv/bin/bundlegen; as root, also install missing Debian packages
	@.ci/setup dev

demo: ## build the bundles of examples/three-hosts.yaml into out/demo/, with a store of their own
	@.ci/setup demo
	.venv/bin/bundlegen build examples/three-hosts.yaml --output out/demo/bundles --pki out/demo/pki

quick: ## lint what has changed since the last commit, and run the unit tests and the changed integration tests
	@.ci/setup dev
	@.ci/quick

test: ## run the linters, the unit tests, and the main paths of the commands, the installer and a real cluster
	@.ci/setup test
	@.ci/test main

fmt: ## format the Python and shell code
	@.ci/setup dev
	.venv/bin/ruff check --fix-only --quiet . && .venv/bin/ruff format .
	shfmt -l -w .ci templates/install templates/shared templates/control-plane tests

test-rest: ## run the other tests that are not marked long; CI runs them after make test
	@.ci/setup test
	@.ci/test rest

test-release: ## run the tests that a release needs and this commit has not passed yet, CI's included (needs root)
	@.ci/setup test
	@.venv/bin/python -m tests.suites run release

test-scheduled: ## do the same for all other long tests (needs root; takes hours): make test-scheduled [STAGES=...]
	@.ci/setup test
	@.venv/bin/python -m tests.suites run $(or $(STAGES),scheduled)

test-status: ## list this commit's results of the two targets above
	@.ci/setup dev
	@.venv/bin/python -m tests.suites status release scheduled

test-vm: ## run the tests on a real kernel in QEMU (needs root; slow without KVM)
	@.ci/setup vm
	$(PYTEST) --exitfirst --verbose --durations=0 -o faulthandler_timeout=0 tests/vm

test-versions: ## run a cluster's life with your downloads (needs root): make test-versions SPEC=FILE [PREVIOUS=FILE]
	@.ci/setup test
	@.venv/bin/python -m tests.e2e.own_versions "$(SPEC)" $(if $(PREVIOUS),"$(PREVIOUS)")

test-etcd: ## run the tests that depend on etcd's version with your image (needs root): make test-etcd ARCHIVE=FILE
	$(if $(ARCHIVE),,$(error name an archive of the etcd image: make test-etcd ARCHIVE=FILE))
	@.ci/setup test
	BUNDLEGEN_E2E_ETCD_ARCHIVE="$(ARCHIVE)" $(DECLARED_ONLY) $(PYTEST) -n $$(nproc) --dist loadfile $(ETCD_TESTS)

test-default-versions: ## download the default versions, and run the two targets above on them (needs root and internet)
	@.ci/setup test
	.ci/default-versions

test-fresh: ## run make demo, make test and the workflows' steps in minimal Debian 12 and 13 systems (needs root)
	@.ci/setup demo
	@.ci/fresh

e2e: ## run the end-to-end tests on real test hosts (needs root)
	@.ci/setup test
	$(DECLARED_ONLY) $(PYTEST) -n auto --dist loadfile --no-loadscope-reorder -m 'not long' $(E2E_TESTS)

mutate: ## list the bugs in the Python code that no test notices (takes hours): make mutate [MODULES=...] [TESTS=...]
	@.ci/setup test
	set -f; .ci/mutate $(MODULES) -- $(TESTS)

mutate-installer: ## do the same for the installers (takes minutes): make mutate-installer [FILES=...] [TESTS=...]
	@.ci/setup test
	.venv/bin/python -m tests.mutation.installer $(FILES) -- $(TESTS)

bench: ## run the benchmarks: make bench [PARTS=...]
	@.ci/setup dev
	.venv/bin/python -m tests.bench $(PARTS)

lint: ## run ruff, mypy, shellcheck, shfmt and the project's own lint tests
	@.ci/setup dev
	$(DECLARED_ONLY) $(PYTEST) tests/lint

docs: ## regenerate docs/fields.md from the code
	@.ci/setup dev
	.venv/bin/python -m tests.support.generated_pages

picture: ## record the README's terminal picture on test hosts (needs root)
	@.ci/setup test
	.venv/bin/python -m tests.e2e.terminal_picture

wheel: ## build a reproducible wheel in out/dist/
	@.ci/setup wheel
	rm -rf build out/dist
	mkdir -p build/share/bash build/share/zsh build/share/fish
	.venv/bin/python -m bundlegen manual > build/share/bundlegen.1
	.venv/bin/python -m bundlegen completion bash > build/share/bash/bundlegen
	.venv/bin/python -m bundlegen completion zsh > build/share/zsh/_bundlegen
	.venv/bin/python -m bundlegen completion fish > build/share/fish/bundlegen.fish
	umask 022 && SOURCE_DATE_EPOCH=315532800 .venv/bin/python -m pip -q wheel --no-deps --no-build-isolation -w out/dist .

dist: ## build a single-file executable in dist/ that does not need Python
	@.ci/setup dist
	.ci/dist

dist-oldest: ## build dist/ in Debian 11 for older systems, and test it in Debian 11 and 12 (needs root)
	@.ci/setup test
	.ci/dist-oldest
	.ci/try-bare dist/bundlegen-*-linux-$$(uname -m) bullseye bookworm

release: ## record HEAD as the release of this version, and start the next one: make release NEXT=X.Y.Z [UNTESTED=yes]
	@.ci/setup dev
	@.venv/bin/python -m tests.suites status release || [ "$(UNTESTED)" = yes ] \
	  || { echo "release: HEAD has not passed the tests; run make test-release, or add UNTESTED=yes" >&2; exit 1; }
	.venv/bin/python .ci/release.py $(NEXT)

clean: ## remove build and test artifacts, but never bundles, a PKI store or .venv
	rm -rf build dist out/dist bundlegen.egg-info .hypothesis .mypy_cache .pytest_cache .ruff_cache
	find bundlegen tests templates -name __pycache__ -type d -prune -exec rm -rf {} +

help: ## list the targets
	@awk -F ':.*## ' '/^[a-z0-9-]+:.*## / {printf "make %-21s %s\n", $$1, $$2}' $(MAKEFILE_LIST)
