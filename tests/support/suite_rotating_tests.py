"""Pytest plugin: lists the slow tests that rotate in CI, and the code that each covers (see suite_rotation).

These are tests of the test tools, of third-party programs, and of the commands and services around the database. Tests
of replication, recovery, splits, backups, encryption and upgrades do not belong here: they run for every commit.
"""

from __future__ import annotations

import inspect
import re
from collections.abc import Iterator
from fnmatch import fnmatch

import pytest

# The model shares little with the rest of the simulation, so only its own row applies to it.
_MODEL = "simulation/test_simulation_model.py*"
# A pattern of test ids, relative to tests/, and what those tests cover. Every matching row applies.
COVERED = {
    # CI also simulates new seeds for every commit.
    "simulation/*": ("simulation",),
    "simulation/test_simulation_backups.py*": ("services/backups",),
    "simulation/test_simulation_encryption.py*": ("node/encryption",),
    "simulation/test_simulation_regions.py*": ("services/global_tables",),
    _MODEL: (
        *("simulation/model", "simulation/disks/recoverable.py", "simulation/lone.py", "replication"),
        *("node/background/move_steps.py", "node/background/replica_mover.py", "node/hosting/placement.py"),
        *("node/splitting", "node/evaluation/split_ranges.py", "node/hosting/child_replicas.py"),
        "node/leader/splits.py",
        *("node/leader/leadership.py", "node/storage/in_memory.py", "topology/placement/moves.py"),
    ),
    "bench/*": ("tests/bench",),
    "chaos/*": ("chaos", "cli/chaos", "testbed/histories"),
    "load/*": ("testbed/load", "cli/load"),
    "pytest_plugin/*": ("plugins/pytest", "local/control", "local/data_dir", "local/reset", "local/temporary"),
    "pytest_plugin/test_plugin_installed.py*": ("pyproject.toml", "trizone_server"),
    "pytest_plugin/test_plugin_explore.py*": ("cli/explore.py", "examples", "local/explore", "services/interception"),
    "npm_plugin/*": ("plugins/npm", "local/control", "tests/npm_plugin"),
    "console/*": ("server/admin", "tests/console"),
    "conformance/test_conformance_secure.py*": ("access", "router/access", "tests/conformance"),
    "conformance/test_conformance_dax.py*": ("dax", "tests/conformance"),
    "conformance/test_conformance_fuzz.py*": ("dynamo", "router", "tests/conformance/fuzz_requests.py"),
    # The README and the quickstart are followed for every commit.
    "docs/test_docs_pages.py*[[]docs/*": tuple(f"tests/docs/page_{part}.py" for part in ("run", "steps", "terminal")),
    "docs/test_docs_pages.py*/scaling.md*": ("cli/members", "cli/partitions.py"),
    "docs/test_docs_pages.py*/streams.md*": ("cli/streams", "cli/triggers", "cli/backups", "cli/transfer"),
    "docs/test_docs_pages.py*/operating.md*": ("cli/inspection", "cli/encryption.py", "cli/throttle.py"),
    "docs/test_docs_pages.py*/breaking.md*": ("cli/chaos", "cli/faults.py", "cli/status.py"),
    "docs/test_docs_pages.py*/access.md*": ("cli/policy", "cli/certs.py", "cli/keys.py"),
    "docs/test_docs_pages.py*/testing.md*": ("cli/dax.py", "cli/run.py", "local/seed", "plugins/pytest"),
    # The second Python version checks the wheel for every commit. Here it is the compiled one.
    "packaging/test_packaging_installed.py*": ("local/compiling", "runtime/compiled.py", "trizone_server"),
    "clients/*": ("router/http", "tests/clients/conftest.py"),
    "clients/test_client_dax_javascript.py*": ("dax", "tests/clients/javascript_dax"),
    "clients/test_client_dynamodb_admin.py*": ("tests/clients/dynamodb_admin",),
    "clients/test_client_grpcurl.py*": ("proto", "router/rpc", "docs/reference/grpc.md"),
    "clients/test_client_javascript.py*": ("tests/clients/javascript",),
    "clients/test_client_javascript_callers.py*": ("local/explore/callers.js", "tests/clients/javascript"),
    "clients/test_client_nginx.py*": ("client", "docs/reference/security.md"),
    "clients/test_client_opentofu.py*": ("docs/guides/terraform.md",),
    "clients/test_client_secure.py*": ("access", "client", "router/access"),
    "services/test_services_seaweedfs.py*": ("services/archive",),
    "access/test_access_simulator.py*": ("access", "tests/access/simulator"),
    "deploy/*": ("deploy",),
    "deploy/test_deploy_dashboards.py*": ("node/base/counters.py", "router/metrics.py"),
    "support/test_support_plugins.py*": ("tests/support/suite_rotation.py", "tests/support/suite_tiers.py"),
    # `make test` has a real-process test of each of these features. Only their further tests rotate.
    "cli/*": ("cli",),
    "cli/test_cli_cluster.py*": ("local",),
    "cli/test_cli_local_regions.py*": ("local",),
    "cli/test_cli_run.py*": ("local",),
    "cli/test_cli_secure.py*": ("access", "local", "router/access"),
    "local/*": ("local", "services/reset.py", "testbed/harness"),
    "local/test_local_restore.py*": ("node/background", "topology/catalog/reset.py"),
    "cluster/test_cluster_account.py*": ("access", "dynamo/arns.py", "router/access", "topology/settings/account.py"),
    "sdk/*": ("client", "router/rpc"),
    "capacity/*": ("router/capacity", "services/auto_scaling", "services/capacity", "services/cloudwatch"),
    "services/test_services_exports.py*": ("services/exports", "services/jobs"),
    "services/test_services_imports.py*": ("services/imports", "services/jobs"),
    "services/test_services_triggers.py*": ("services/triggers", "services/jobs"),
}
# These tests are long and share no fixture, so they are dealt out one by one. All others rotate as whole files.
SEPARATE = ("simulation/*defect*", _MODEL, "bench/*", "chaos/*", "console/*", "docs/*")


def _modules_of_defects(item: pytest.Item) -> Iterator[str]:
    """The files that define the test's seeded defect and the names that it uses, such as the class that it patches."""
    for parameter in item.callspec.params.values() if hasattr(item, "callspec") else ():
        if inspect.isfunction(defect := getattr(parameter, "defect", parameter)):
            modules = map(inspect.getmodule, (parameter, defect, *inspect.getclosurevars(defect).globals.values()))
            yield from filter(None, (getattr(module, "__file__", "") for module in modules))


@pytest.hookimpl(tryfirst=True)
def pytest_itemcollected(item: pytest.Item) -> None:
    name = item.nodeid.removeprefix("tests/")
    patterns = [_MODEL] if fnmatch(name, _MODEL) else [pattern for pattern in COVERED if fnmatch(name, pattern)]
    if paths := [path for pattern in patterns for path in COVERED[pattern]]:
        pages = re.findall(r"docs/guides/\w+\.md", item.name)
        together = not any(fnmatch(name, pattern) for pattern in SEPARATE)
        item.add_marker(pytest.mark.rotating(*paths, *pages, *_modules_of_defects(item), together=together))
