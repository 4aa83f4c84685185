"""Garbage that other tests leave behind cannot break the parsing of a source file."""

from __future__ import annotations

import gc
import traceback

import pytest
from syntax_trees import parse_source

pytestmark = pytest.mark.unit


class LogsWhenCollected:
    """Behaves like a task whose exception was never retrieved."""

    def __init__(self, log: list[str]) -> None:
        self.log, self.cycle = log, self

    def __del__(self) -> None:
        try:
            {}["missing"]
        except KeyError:
            self.log.append(traceback.format_exc())


def test_a_finalizer_that_formats_a_traceback_does_not_break_parsing() -> None:
    # Each line becomes at least five objects, which is enough to trigger a collection.
    lines, log = gc.get_threshold()[0] // 4, []
    gc.collect(0)
    LogsWhenCollected(log)
    assert len(parse_source("x = [1]\n" * lines).body) == lines
    assert gc.isenabled()
    gc.collect()
    assert len(log) == 1
