"""The Makefile's help, phony targets and defaults."""

import re
import shutil
import subprocess
from pathlib import Path

import pytest

pytestmark = [pytest.mark.integration, pytest.mark.skipif(shutil.which("make") is None, reason="there is no make")]

MAKEFILE = Path(__file__).parents[2] / "Makefile"
TARGETS = set(re.findall(r"^([a-z][a-z-]*):", MAKEFILE.read_text(), re.MULTILINE))
# Other targets run the first three, and the entry of `bench` stands for all benchmarks.
HIDDEN = {"npm-packages", "test-programs", "javascript-tools", *(name for name in TARGETS if name.startswith("bench-"))}


def make(directory: Path, *arguments: str) -> str:
    command = ["make", "--no-print-directory", "-f", str(MAKEFILE), *arguments]
    return subprocess.check_output(command, cwd=directory, text=True, timeout=60)


def test_help_has_one_short_line_for_every_public_target(tmp_path):
    output = make(tmp_path, "help")
    assert sorted(re.findall(r"^  (\S+) +\S", output, re.MULTILINE)) == sorted(TARGETS - HIDDEN)
    assert max(map(len, output.splitlines())) <= 100
    assert list(tmp_path.iterdir()) == []


def test_every_target_is_phony_and_the_default_is_setup(tmp_path):
    database = make(tmp_path, "--print-data-base", "--dry-run", "help")
    assert set(re.findall(r"^\.PHONY: (.*)", database, re.MULTILINE)[0].split()) == TARGETS
    assert ".DEFAULT_GOAL := setup" in database.splitlines()


def test_make_target_for_the_chaos_docs_page_runs_only_full_scenarios():
    commands = make(MAKEFILE.parent, "--dry-run", "chaos-page")
    names = re.findall(r"for name in (.+); do", commands)[0].split()
    assert {"failover-killed-50", "key-changes"} <= set(names)
    assert "snapshot" not in names
