"""Ends of containers: those that were asked for are not told, all others once."""

from __future__ import annotations

import json
import threading
from collections import Counter
from pathlib import Path

import pytest

from chaos.targets.exits import ExitWatcher, parse
from deploy.project import SERVICE_LABEL

pytestmark = pytest.mark.unit


def event(action: str, code: object, service: str = "n1") -> str:
    return json.dumps({"Action": action, "Actor": {"Attributes": {"exitCode": code, SERVICE_LABEL: service}}})


@pytest.mark.parametrize(
    ("line", "expected"),
    [
        (event("die", "137"), ("n1", -9)),
        (event("die", "0", "r2"), ("r2", 0)),
        (event("die", "1"), ("n1", 1)),
        (event("die", "255"), ("n1", 255)),
        (event("start", "0"), None),
        (event("die", "many"), None),
        ("{}", None),
        ("no json", None),
    ],
)
def test_a_line_of_the_engines_events(line: str, expected: tuple[str, int] | None) -> None:
    assert parse(line) == expected


@pytest.fixture
def deaths(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> ExitWatcher:
    """Without an engine: events come from the test."""
    (tmp_path / "docker").write_text("#!/bin/sh\nexit 0\n")
    (tmp_path / "docker").chmod(0o755)
    monkeypatch.setenv("PATH", f"{tmp_path}:/usr/bin:/bin")
    return ExitWatcher("trizone-test")


def test_an_end_that_was_asked_for_is_waited_for_and_not_told(deaths: ExitWatcher) -> None:
    with deaths.expecting(Counter(["n1"])):
        # The engine tells of it when the command has long returned.
        threading.Timer(0.2, deaths.record, ("n1", -9)).start()
        deaths.record("n2", 1)
    assert deaths.take_unexpected() == [("n2", 1)]
    assert deaths.take_unexpected() == []
    deaths.record("n1", 0)
    assert deaths.take_unexpected() == [("n1", 0)], "the next one was not asked for"
    deaths.close()


def test_a_kill_that_failed_leaves_nothing_expected(deaths: ExitWatcher) -> None:
    with pytest.raises(RuntimeError), deaths.expecting(Counter(["n1"])):
        raise RuntimeError
    deaths.record("n1", 2)
    assert deaths.take_unexpected() == [("n1", 2)]
    deaths.close()
