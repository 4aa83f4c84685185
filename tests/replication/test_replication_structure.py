"""The parts of a replica stay separate: each field has one writer, and a leader's state ends with its leadership."""

import ast
import gc
import weakref
from pathlib import Path

import pytest

from replication.messages import Kind
from simulation.scripted.lone import Lone

pytestmark = pytest.mark.unit

SOURCES = sorted((Path(__file__).parents[2] / "replication").rglob("*.py"))
RAFT = [path for path in SOURCES if path.parent.name == "raft"]


def nodes(path: Path) -> list[ast.AST]:
    return list(ast.walk(ast.parse(path.read_text(encoding="utf-8"), str(path))))


def test_raft_classes_do_not_set_attributes_of_other_objects() -> None:
    assert len(RAFT) > 10
    foreign = [
        f"{path.name}:{node.lineno}"
        for path in RAFT
        for node in nodes(path)
        if isinstance(node, ast.Attribute) and isinstance(node.ctx, ast.Store)
        if ast.unparse(node.value) not in ("self", "syncobj")
    ]
    assert not foreign


def test_only_the_engine_module_uses_private_attributes_of_pysyncobj() -> None:
    assert [path.name for path in SOURCES if "_SyncObj__" in path.read_text(encoding="utf-8")] == ["engine.py"]


@pytest.mark.interpreted
@pytest.mark.parametrize("kind", [Kind.STALE_TERM, Kind.APPEND, Kind.SNAPSHOT_CHUNK, Kind.VOTE_REQUEST])
def test_a_deposed_leader_is_freed_without_the_garbage_collector(kind: Kind) -> None:
    """The snapshots that a leader is sending hold scans of the store open."""
    lone = Lone()
    term = lone.elect()
    parts = [weakref.ref(lone.replica.leader), weakref.ref(lone.replica.leader.replicator.snapshots)]
    gc.disable()
    try:
        lone.receive(kind, term + 1, index=9, log_term=term, is_transfer=True)
        assert lone.replica.leader is None
        assert [part() for part in parts] == [None, None]
    finally:
        gc.enable()


def test_replication_has_no_assert_statements_because_python_can_remove_them() -> None:
    assert [path.name for path in SOURCES if any(isinstance(node, ast.Assert) for node in nodes(path))] == []
