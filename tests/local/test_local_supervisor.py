"""The supervisor stops everything that it started, even if a pid file or another process causes an error."""

import errno
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from local.base.errors import CommandError
from local.base.processes import ProcessRecord, ProcessTable, identify
from local.base.processes import start as start_process
from local.base.signals import StopRequests
from local.data_dir.folder import ClusterFolder
from local.settings.config_file import read_settings
from local.settings.resolve import resolve
from local.supervision import supervisor as supervisor_module
from local.supervision.children import Children
from local.supervision.supervisor import Supervisor

pytestmark = pytest.mark.integration

SHIPPED = Path(__file__).parents[2] / "cluster.yaml"
WAIT = [sys.executable, "-S", "-c", "import signal; signal.pause()"]


@pytest.fixture
def supervisor(tmp_path: Path) -> Iterator[Supervisor]:
    folder = ClusterFolder(tmp_path / "data")
    folder.create()
    resolved = resolve(
        read_settings(SHIPPED),
        folder=folder.path,
        previous=None,
        http_port=9000,
        running=frozenset(),
        is_free=lambda host, port: True,
        spare_ports=range(20_000, 30_000),
        cores=4,
    )
    folder.remember(resolved)
    with StopRequests() as stops:
        supervisor = Supervisor(folder, resolved.settings, stops, lambda text: None, die_with_parent=True)
        yield supervisor
        supervisor.stop_all()


def test_process_is_stopped_if_its_pid_file_cannot_be_written(
    monkeypatch: pytest.MonkeyPatch, supervisor: Supervisor
) -> None:
    added: list[ProcessRecord] = []

    def add(table: ProcessTable, record: ProcessRecord) -> None:
        added.append(record)
        raise OSError(errno.ENOSPC, "No space left on device")

    monkeypatch.setattr(ProcessTable, "add", add)
    monkeypatch.setattr(supervisor_module, "member_command", lambda *_: WAIT)
    with pytest.raises(OSError, match="No space left"):
        supervisor.up()
    (record,) = added
    assert identify("n1", record.pid) is None


def test_all_processes_are_stopped_even_if_pid_files_cannot_be_removed(
    monkeypatch: pytest.MonkeyPatch, supervisor: Supervisor, tmp_path: Path
) -> None:
    table = ProcessTable(tmp_path / "data" / "run")
    records = []
    for name in ("r1", "n1", "n2"):
        child = start_process(WAIT, tmp_path / f"{name}.log", die_with_parent=True)
        record = identify(name, child.pid)
        assert record is not None
        supervisor._children.add(name, child)
        table.add(record)
        records.append(record)

    def remove(table: ProcessTable, record: ProcessRecord) -> None:
        raise PermissionError(errno.EACCES, "Permission denied")

    monkeypatch.setattr(ProcessTable, "remove", remove)
    assert supervisor.stop_all() == 3
    assert not any(record.is_alive for record in records)


def test_nodes_are_stopped_even_if_stopping_a_router_fails(
    monkeypatch: pytest.MonkeyPatch, supervisor: Supervisor, tmp_path: Path
) -> None:
    stopped: list[list[str]] = []

    def stop(self: Children, records: list[ProcessRecord]) -> None:
        stopped.append([record.name for record in records])
        if records and records[0].name == "r1":
            raise CommandError("still running after SIGKILL: r1")

    monkeypatch.setattr(Children, "stop", stop)
    records = [ProcessRecord(name, 1 << 30) for name in ("n1", "r1")]
    with pytest.raises(CommandError, match="still running"):
        supervisor._stop_in_order(records)
    assert stopped == [["r1"], ["n1"]]


def test_removed_node_is_reported_as_removed_even_if_sigterm_ends_it(tmp_path: Path, supervisor) -> None:
    """`node remove` sends SIGTERM to a node that may already have closed its event loop."""
    folder, reported = ClusterFolder(tmp_path / "data"), []
    with StopRequests() as stops:
        watcher = Supervisor(folder, folder.settings(), stops, reported.append, die_with_parent=True)
        child = start_process(WAIT, folder.log_path("n1"), die_with_parent=True)
        record = identify("n1", child.pid)
        watcher._children.add("n1", child)
        folder.write_members(folder.members().without_node("n1"))
        child.terminate()
        watcher._report_end(record)
    assert reported == ["node n1 was removed from the cluster and has exited"]
