"""Commands start quickly because they import only what they need."""

import gc
import os
import subprocess
import sys
from pathlib import Path

import pytest

from runtime.garbage import begin_start_up

pytestmark = pytest.mark.integration

SERVER_ONLY = {
    "boto3",
    "botocore",
    "chaos",
    "console",
    "load",
    "pysyncobj",
    "rocksdict",
    "router",
    "server",
    "structlog",
    "testbed",
}
CLUSTER_CLIENT = {"asyncio", "google.protobuf", "grpc", "local.data_dir.folder", "psutil", "topology", "yaml"}
COMPLETION = {"COMP_WORDS": "trizone st", "COMP_CWORD": "1", "_TRIZONE_COMPLETE": "complete_bash"}


def run_and_list_imports(line: str, environment: dict[str, str]) -> tuple[str, set[str]]:
    """Return the output of `trizone LINE` and the modules that it imports."""
    command = [sys.executable, "-X", "importtime", str(Path(sys.executable).with_name("trizone")), *line.split()]
    result = subprocess.run(command, env=os.environ | environment, capture_output=True, text=True, check=False)
    imports = [row for row in result.stderr.splitlines() if row.startswith("import time:")]
    return result.stdout + result.stderr, {row.split("|")[-1].strip() for row in imports}


@pytest.mark.rotating("cli")
@pytest.mark.parametrize(
    ("line", "environment", "expected", "unwanted"),
    [
        pytest.param("version", {}, "trizone ", CLUSTER_CLIENT | {"pydantic", "rich"}, id="version"),
        pytest.param("--help", {}, "Print the version.", CLUSTER_CLIENT | {"pydantic"}, id="help"),
        pytest.param("stats", {}, "Did you mean 'status'", CLUSTER_CLIENT, id="typo"),
        pytest.param("", COMPLETION, "status\n", CLUSTER_CLIENT, id="completion"),
        pytest.param(
            "up --help", {}, "Example: trizone up", {"cli.inspection", "cli.faults", "local.forking.early"}, id="up"
        ),
        pytest.param("status --help", {}, "Example: trizone status", {"cli.inspection", "cli.faults"}, id="status"),
    ],
)
@pytest.mark.slow
def test_unneeded_modules_are_not_imported(
    line: str, environment: dict[str, str], expected: str, unwanted: set[str]
) -> None:
    output, modules = run_and_list_imports(line, environment)
    assert expected in output
    assert "cli.lazy" in modules
    assert modules & (unwanted | SERVER_ONLY) == set()


def test_the_garbage_collector_is_enabled_when_a_command_runs() -> None:
    program = "import gc, trizone_server.__main__ as m\ntry: m.main()\nfinally: print(gc.isenabled())"
    printed = subprocess.check_output([sys.executable, "-P", "-c", program, "version", "--json"], text=True)
    assert printed.splitlines()[-1] == "True"


def test_server_startup_re_enables_garbage_collection() -> None:
    thresholds = gc.get_threshold()
    gc.disable()
    try:
        begin_start_up()
        assert gc.isenabled()
    finally:
        gc.set_threshold(*thresholds)
        gc.enable()
