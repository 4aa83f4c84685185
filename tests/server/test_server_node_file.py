"""The file in which a router saves the list of nodes, and the options --state and --join."""

import argparse
import asyncio
from pathlib import Path

import pytest
from structlog.testing import capture_logs

from server.node_file import NodeFile, NodeOptions, add_node_options
from wire.catalog_pb2 import Catalog, Node

pytestmark = pytest.mark.unit


def save(file: NodeFile, version: int) -> None:
    asyncio.run(file.save(Catalog(version=version, nodes=[Node(id=f"n{version}", address="somewhere:1")])))


def parse(arguments: list[str]) -> argparse.Namespace:
    parser = argparse.ArgumentParser()
    add_node_options(parser)
    return parser.parse_args(arguments)


def test_router_loads_the_newest_node_list_saved_for_its_cluster(tmp_path: Path) -> None:
    directory = tmp_path / "state"
    assert NodeFile(directory, "r1", "ours").load() == Catalog()
    save(NodeFile(directory, "r1", "ours"), 4)
    save(NodeFile(directory, "r2", "ours"), 5)
    save(NodeFile(directory, "r3", "theirs"), 6)
    loaded = NodeFile(directory, "r9", "ours").load()
    assert (loaded.version, list(loaded.nodes)) == (5, [Node(id="n5", address="somewhere:1")])


@pytest.mark.parametrize(
    "content", [b"", b"\xff", b"[1]", b"7", b'{"cluster_id": "ours", "version": 9, "nodes": [{"address": "x"}]}']
)
def test_damaged_node_file_is_ignored(tmp_path: Path, content: bytes) -> None:
    save(NodeFile(tmp_path, "r2", "ours"), 4)
    (tmp_path / "r1.nodes.json").write_bytes(content)
    assert NodeFile(tmp_path, "r1", "ours").load().version == 4


def test_unwritable_state_directory_is_warned_about_only_once(tmp_path: Path) -> None:
    (tmp_path / "file").touch()
    file = NodeFile(tmp_path / "file" / "state", "r1", "ours")
    with capture_logs() as lines:
        save(file, 4)
        save(file, 5)
    assert [line["event"] for line in lines] == ["nodes_not_saved"]
    assert file.load() == Catalog()


def test_router_worker_reads_the_node_list_but_never_writes_the_file(tmp_path: Path) -> None:
    save(NodeFile(tmp_path, "r1", "ours"), 4)
    parsed = parse(NodeOptions(tmp_path, ["seed:1"]).for_worker(["[::1]:2", "seed:1"]))
    sources = NodeOptions(parsed.state, parsed.join).sources("r1", "ours", is_worker=True)
    assert (sources.saved.version, sources.seeds, sources.save) == (4, ["seed:1", "[::1]:2"], None)


def test_an_address_without_a_port_is_refused(capsys: pytest.CaptureFixture[str]) -> None:
    with pytest.raises(SystemExit):
        parse(["--join", "somewhere"])
    assert "invalid address 'somewhere'; expected HOST:PORT" in capsys.readouterr().err
