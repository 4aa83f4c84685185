"""Fixtures for the tests of the benchmarks."""

import os

import psutil
import pytest


@pytest.fixture
def data_directory(tmp_path):
    """A directory for `--folder`. Afterwards, it must be empty, and no process's command line may name it."""
    (directory := tmp_path / "data").mkdir()
    yield directory
    assert list(directory.iterdir()) == []
    others = (process for process in psutil.process_iter(["cmdline"]) if process.pid != os.getpid())
    command_lines = (" ".join(process.info["cmdline"] or ()) for process in others)
    assert [line for line in command_lines if str(tmp_path) in line] == []
