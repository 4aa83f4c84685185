"""Container exits: expected ones are ignored, and each unexpected one is reported once."""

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
        ("not json", None),
    ],
)
def test_docker_event_is_parsed_into_a_service_and_its_exit_status(line: str, expected: tuple[str, int] | None) -> None:
    assert parse(line) == expected


@pytest.fixture
def watcher(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> ExitWatcher:
    """A watcher whose `docker` command does nothing, so the test supplies the events."""
    (tmp_path / "docker").write_text("#!/bin/sh\nexit 0\n")
    (tmp_path / "docker").chmod(0o755)
    monkeypatch.setenv("PATH", f"{tmp_path}:/usr/bin:/bin")
    return ExitWatcher("trizone-test")


def test_expected_container_exit_is_not_reported_as_a_crash(watcher: ExitWatcher) -> None:
    with watcher.expecting(Counter(["n1"])):
        # Docker reports the exit well after the command has returned.
        threading.Timer(0.2, watcher.record, ("n1", -9)).start()
        watcher.record("n2", 1)
    assert watcher.take_unexpected() == [("n2", 1)]
    assert watcher.take_unexpected() == []
    watcher.record("n1", 0)
    assert watcher.take_unexpected() == [("n1", 0)], "only the first exit was expected"
    watcher.close()


def test_container_exit_after_a_failed_kill_attempt_is_reported_as_unexpected(watcher: ExitWatcher) -> None:
    with pytest.raises(RuntimeError), watcher.expecting(Counter(["n1"])):
        raise RuntimeError
    watcher.record("n1", 2)
    assert watcher.take_unexpected() == [("n1", 2)]
    watcher.close()
