"""`trizone compile` publishes only extensions that work, and `up --compile` never disturbs its cluster."""

import os
import queue
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from local.base.processes import ProcessTable
from local.compiling.background import NAME, compiling, stop_compiling
from local.compiling.packages import missing_packages
from local.compiling.tools import missing_tool
from local.compiling.workspace import remove_leftovers, workspace
from runtime import compiled

pytestmark = pytest.mark.integration

needs_compiler = pytest.mark.skipif(bool(missing_tool()), reason=missing_tool())
FOREVER = [sys.executable, "-c", "import signal; signal.pause()"]


@pytest.fixture
def tree(tmp_path):
    """An installation whose only hot module is `tiny.hot`."""
    for package in ("cli", "local", "runtime", "trizone_server", "typings"):
        shutil.copytree(compiled.ROOT / package, tmp_path / package)
    (tmp_path / "local/compiling/hot_modules.txt").write_text("tiny.hot\n")
    (tmp_path / "tiny").mkdir()
    (tmp_path / "tiny/__init__.py").touch()
    (tmp_path / "tiny/hot.py").write_text("def double(number: int) -> int:\n    return 2 * number\n")
    return tmp_path


def run(tree, *arguments, **variables):
    environment = os.environ | {"CFLAGS": "-O0", compiled.VARIABLE: "1"} | variables
    return subprocess.run([sys.executable, *arguments], cwd=tree, env=environment, capture_output=True, text=True)


def compile_in(tree, **variables):
    return run(tree, "-m", "trizone_server", "compile", **variables)


def test_missing_compiler_is_named_in_the_error(tree):
    result = compile_in(tree, CC="no-cc")
    assert result.returncode == 3
    assert result.stderr.startswith("error: cannot compile: C compiler `no-cc` not found")
    assert not (tree / "extensions").exists()


@pytest.mark.slow
@needs_compiler
def test_build_installs_no_extensions_when_they_fail_to_import(tree):
    result = compile_in(tree, CC=breaking_compiler(tree))
    assert result.returncode == 1
    assert "cannot compile: importing the extensions failed" in result.stderr
    assert [path.name for path in (tree / "extensions").iterdir()] == [".lock"]


@pytest.mark.slow
@pytest.mark.rotating("local/compiling")
@needs_compiler
def test_build_tries_to_install_dependencies_even_if_the_environment_has_no_pip(tree):
    """The environments of `uv tool` have none. The package does not exist, so that nothing is downloaded."""
    (tree / "trizone_server-0.dist-info").mkdir()
    (tree / "trizone_server-0.dist-info/METADATA").write_text("Requires-Dist: absent; extra == 'build'\n")
    (tree / "requirements.lock").touch()
    (tree / "sitecustomize.py").write_text(f"import sys\nif sys.prefix == {sys.prefix!r}: sys.modules['pip'] = None\n")
    result = compile_in(tree, PYTHONPATH=str(tree), PIP_NO_INDEX="1")
    assert "No matching distribution found for absent" in result.stderr


def breaking_compiler(directory: Path) -> str:
    """A compiler that succeeds but writes empty files."""
    script = directory / "cc"
    script.write_text('#!/bin/sh\nfor last; do :; done\n: > "$last"\n')
    script.chmod(0o755)
    return str(script)


def test_only_unsatisfied_build_dependencies_are_selected_for_installation():
    requirements = [
        "absent-at-run-time",
        "absent-for-tests; extra == 'dev'",
        "absent-everywhere; python_version >= '3'",
        "absent>=2; extra == 'build'",
        "pytest>=1; extra == 'build'",
        "psutil<1; extra == 'build'",
    ]
    assert missing_packages(requirements) == ["absent>=2", "psutil<1"]


def test_cleanup_keeps_the_files_of_a_running_build(tmp_path):
    with workspace(tmp_path, print) as work:
        remove_leftovers(tmp_path)
        assert work.exists()
    work.mkdir(parents=True)
    remove_leftovers(tmp_path)
    assert not work.parent.exists()


@needs_compiler
@pytest.mark.parametrize(("status", "line"), [(0, "compiled; the cluster will be faster"), (1, "compiling failed")])
def test_result_of_a_background_build_is_reported_in_one_line(tmp_path, status, line):
    messages = queue.Queue()
    with compiling(
        tmp_path, messages.put, detach=False, command=[sys.executable, "-c", f"print('why'); exit({status})"]
    ):
        assert messages.get(timeout=30).startswith("compiling in the background")
        assert messages.get(timeout=30).startswith(line)
    assert messages.empty()
    assert (tmp_path / "compile.log").read_text() == "why\n"


@needs_compiler
def test_background_compilation_stops_silently_when_the_cluster_stops(tmp_path):
    messages = []
    with compiling(tmp_path, messages.append, detach=False, command=FOREVER):
        record = ProcessTable(tmp_path).find(NAME)
        assert record.is_alive
    assert not record.is_alive
    assert len(messages) == 1


@needs_compiler
@pytest.mark.filterwarnings("ignore::ResourceWarning")
def test_detached_background_build_is_started_once_and_runs_until_stopped(tmp_path):
    records = []
    for _ in range(2):
        with compiling(tmp_path, print, detach=True, command=FOREVER):
            pass
        records.append(ProcessTable(tmp_path).find(NAME))
    assert records[0] == records[1]
    assert records[0].is_alive
    stop_compiling(tmp_path)
    assert not records[0].is_alive


@needs_compiler
def test_failure_to_start_the_compiler_is_reported_in_one_line(tmp_path):
    messages = []
    with compiling(tmp_path / "missing", messages.append, detach=False, command=FOREVER):
        pass
    assert [line.partition(":")[0] for line in messages] == ["not compiling, so Trizone runs more slowly"]


def test_subprocesses_inherit_the_lowered_cpu_priority():
    script = """
import subprocess, sys
from runtime.system.processes import lower_priority
lower_priority()
subprocess.run([sys.executable, "-S", "-c", "import os; print(os.nice(0))"])
"""
    assert run(compiled.ROOT, "-c", script).stdout == "19\n"
