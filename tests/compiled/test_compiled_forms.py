"""Compiled modules and their sources behave alike."""

import importlib
import os
import subprocess
import sys
import threading
from importlib.machinery import EXTENSION_SUFFIXES

import pytest

from dynamo.values import canonical_item
from local.compiling.build import hot_modules
from runtime import compiled

pytestmark = pytest.mark.simulation

runs_compiled = pytest.mark.skipif(compiled.form() != compiled.COMPILED, reason="run by make test-compiled")


@runs_compiled
def test_every_hot_path_module_is_imported_as_a_compiled_extension() -> None:
    files = [importlib.import_module(name).__file__ for name in hot_modules()]
    assert [file for file in files if not file.endswith(EXTENSION_SUFFIXES[0])] == []


@pytest.mark.timeout(900)
@runs_compiled
def test_simulation_gives_the_same_result_compiled_and_interpreted() -> None:
    def form_and_digest(wanted: str) -> list[str]:
        command = [sys.executable, "-m", "simulation", "--seeds", "4"]
        output = subprocess.check_output(command, env=os.environ | {compiled.VARIABLE: wanted}, text=True)
        return output.split("; ")[-1].split(", ")

    (fast, digest), (slow, expected) = form_and_digest("1"), form_and_digest("0")
    assert (fast, slow, digest) == (compiled.COMPILED, compiled.INTERPRETED, expected)


@runs_compiled
def test_other_threads_run_while_a_large_item_is_read() -> None:
    """Compiled code does not release the GIL by default, which would stall the event loop for seconds."""
    numbers = [{"N": "1.50"} for _ in range(300_000)]
    reading = threading.Thread(target=canonical_item, args=({"list": {"L": numbers}},))
    reading.start()
    seen = set()
    while reading.is_alive():
        seen.add((numbers[0]["N"], numbers[-1]["N"]))
        reading.join(0.001)
    assert ("1.5", "1.50") in seen
