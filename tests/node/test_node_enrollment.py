"""The start of a node that is not in cluster.yaml, against a real server that stands in for the catalog's leader."""

import asyncio
import json
import socket
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import grpc
import pytest
from changing_catalog import ChangingCatalog

from node.membership.enrollment import shared_settings
from node.membership.founding import FirstDirectories, await_founders, check_restart
from node.membership.home import removal_mark
from node.process import startup
from node.process.configuration import StartOptions, read_options
from node.storage.identity import DataMismatch
from node.storage.in_memory import MemoryStore
from topology.placement.nodes import layout_of
from topology.settings.loader import load_settings
from wire import catalog_pb2, data_pb2
from wire.levels import FLOOR, LEVEL

pytestmark = pytest.mark.integration

SETTINGS = load_settings("s3: {secret_access_key: hidden}\ndurability: os", "cluster.yaml")


class Seed:
    def __init__(self) -> None:
        self.cluster = ChangingCatalog()
        self.status = data_pb2.NodeStatus(
            node_id="n1",
            cluster_id="cluster",
            catalog_version=1,
            cluster_level=LEVEL,
            program_level=LEVEL,
            settings_json=shared_settings(SETTINGS),
        )
        self.address = ""

    def describe(self, _request: bytes, _context: object) -> bytes:
        return self.status.SerializeToString()

    def join(self, request: bytes, _context: object) -> bytes:
        command = catalog_pb2.CatalogCommand(add_node={"node": data_pb2.JoinRequest.FromString(request).node})
        reason = self.cluster.state.apply(command).reason
        layout = layout_of(self.cluster.catalog)
        return data_pb2.NodeReply(accepted=not reason, reason=reason, layout=layout).SerializeToString()


@pytest.fixture
def seed() -> Iterator[Seed]:
    seed = Seed()
    handlers = [
        grpc.method_handlers_generic_handler(service, {method: grpc.unary_unary_rpc_method_handler(handler)})
        for service, method, handler in (
            ("trizone.v1.Admin", "Status", seed.describe),
            ("trizone.v1.Control", "Join", seed.join),
        )
    ]
    with ThreadPoolExecutor(1) as threads:
        server = grpc.server(threads, handlers)
        seed.address = f"127.0.0.1:{server.add_insecure_port('127.0.0.1:0')}"
        server.start()
        yield seed
        server.stop(None).wait()


def enroll(seed: Seed, directory: Path, *arguments: str) -> StartOptions:
    with socket.create_server(("127.0.0.1", 0)) as first, socket.create_server(("127.0.0.1", 0)) as second:
        ports = ["--port", str(first.getsockname()[1]), "--metrics-port", str(second.getsockname()[1])]
    return read_options(["--data", str(directory), "--join", seed.address, "--az", "az-a", *ports, *arguments])


def start_error(capsys: pytest.CaptureFixture[str], seed: Seed, directory: Path, *arguments: str) -> str:
    """Return the standard error of a start that exits with a usage error."""
    with pytest.raises(SystemExit) as stopped:
        enroll(seed, directory, *arguments)
    assert stopped.value.code == 2
    return capsys.readouterr().err


def test_joining_node_receives_an_id_and_cluster_settings_but_no_secrets(seed: Seed, tmp_path: Path) -> None:
    options = enroll(seed, tmp_path)
    assert (options.node.id, options.node.host, options.cluster_id) == ("n4", "127.0.0.1", "cluster")
    assert (options.settings.durability, options.settings.nodes) == ("os", SETTINGS.nodes)
    assert "hidden" not in (tmp_path / "cluster.yaml").read_text()


def test_a_join_retried_after_a_crash_adds_no_second_node(seed: Seed, tmp_path: Path) -> None:
    assert [enroll(seed, tmp_path).node.id for _ in range(2)] == ["n4", "n4"]
    assert len(seed.cluster.node_ids) == 4


def test_joined_node_needs_only_its_data_directory_to_restart(seed: Seed, tmp_path: Path) -> None:
    first = enroll(seed, tmp_path)
    first.enrollment.reach("member")
    restarted = read_options(["--data", str(tmp_path)])
    assert (restarted.node, restarted.settings, restarted.folder) == (first.node, first.settings, tmp_path / "store")


def test_a_directory_that_has_only_a_ds_store_file_counts_as_empty(seed: Seed, tmp_path: Path) -> None:
    (tmp_path / ".DS_Store").touch()
    assert enroll(seed, tmp_path).node.id == "n4"


def test_joined_node_with_an_empty_store_refuses_to_start_and_suggests_a_rebuild(seed: Seed, tmp_path: Path) -> None:
    enroll(seed, tmp_path).enrollment.reach("member")
    with pytest.raises(SystemExit) as stopped:
        startup.run_or_rebuild(enroll(seed, tmp_path))
    assert "start it with --rebuild" in str(stopped.value.__cause__)


def test_a_member_does_not_join_another_cluster(seed: Seed, tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    enroll(seed, tmp_path).enrollment.reach("member")
    seed.status.cluster_id = "other"
    assert "is in cluster other, but this node belongs to cluster cluster" in start_error(capsys, seed, tmp_path)
    assert len(seed.cluster.node_ids) == 4


def test_removed_node_must_rejoin_with_a_new_node_id(
    seed: Seed, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    enroll(seed, tmp_path).enrollment.reach("removed")
    (tmp_path / "store").mkdir()
    assert "node n4 was removed" in start_error(capsys, seed, tmp_path, "--id", "n4")
    assert (tmp_path / "store").exists()
    assert enroll(seed, tmp_path).node.id == "n5"
    assert not (tmp_path / "store").exists()


def test_a_node_that_was_removed_while_it_was_down_joins_under_a_new_id(seed: Seed, tmp_path: Path) -> None:
    enroll(seed, tmp_path).enrollment.reach("member")
    seed.status.layout.former_nodes.append("n4")
    assert enroll(seed, tmp_path).node.id == "n5"


def test_removed_initial_node_does_not_start_even_if_its_data_is_deleted(tmp_path: Path) -> None:
    removal_mark(tmp_path / "n1").touch()
    startup.run_or_rebuild(StartOptions(SETTINGS, SETTINGS.nodes[0], "cluster", tmp_path / "n1", ""))
    assert not (tmp_path / "n1").exists()


@pytest.mark.parametrize(
    ("arguments", "reason"),
    [
        (["--id", "n2"], "already has a node n2 with another data directory"),
        (["--id", "N!"], "'N!' must be 1 to 32 characters"),
        (["--join", "nowhere"], "invalid address 'nowhere'; expected HOST:PORT"),
        (["--port", "0"], "'0' is not a port"),
        (["--port", "9", "--metrics-port", "9"], "are both 9"),
        (["--host", "a b"], "'a b' is not a host name"),
    ],
)
def test_node_can_still_join_after_an_attempt_with_invalid_options(
    seed: Seed, tmp_path: Path, capsys: pytest.CaptureFixture[str], arguments: list[str], reason: str
) -> None:
    assert reason in start_error(capsys, seed, tmp_path, *arguments)
    assert len(seed.cluster.node_ids) == 3
    assert enroll(seed, tmp_path).node.id == "n4"


def test_node_does_not_join_the_cluster_if_its_port_is_in_use(
    seed: Seed, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    port = seed.address.split(":")[1]
    assert f"cannot listen on {seed.address}" in start_error(capsys, seed, tmp_path, "--port", port)
    assert len(seed.cluster.node_ids) == 3


def test_an_older_cluster_blocks_a_join(seed: Seed, tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    seed.status.program_level = FLOOR - 1
    assert "stop all its nodes" in start_error(capsys, seed, tmp_path)


@pytest.mark.parametrize(
    ("name", "text", "reason"),
    [
        ("notes.txt", "", "is not empty"),
        ("lost+found.txt", "", "is not empty"),
        ("node.json", "{", "is damaged"),
        ("node.json", json.dumps([]), "is damaged"),
    ],
)
def test_a_directory_with_other_contents_is_rejected_and_left_unchanged(
    seed: Seed, tmp_path: Path, capsys: pytest.CaptureFixture[str], name: str, text: str, reason: str
) -> None:
    (tmp_path / name).write_text(text)
    assert reason in start_error(capsys, seed, tmp_path)
    assert [(path.name, path.read_text()) for path in tmp_path.iterdir()] == [(name, text)]


def with_founder(seed: Seed):
    """The settings of a cluster in which `seed` is the only founder besides n3."""
    first = SETTINGS.nodes[0].model_copy(update={"port": int(seed.address.rpartition(":")[2])})
    return SETTINGS.model_copy(update={"nodes": [first, SETTINGS.nodes[2]]})


def test_emptied_founder_is_refused_by_a_founder_that_reports_no_catalog_yet(seed: Seed) -> None:
    seed.status.catalog_version = 0
    seed.status.founders_met.append("n3")
    with pytest.raises(DataMismatch, match="n3 has run in this cluster before"):
        asyncio.run(await_founders(with_founder(seed), SETTINGS.nodes[2].model_copy(update={"port": 0}), "cluster"))


def test_restart_is_refused_only_by_a_founder_that_has_run_another_cluster(seed: Seed) -> None:
    store = MemoryStore()
    FirstDirectories("n3", ["n1"], store, pytest.fail).compare("n1", {"n1": 1})
    store.write_batch()
    seed.status.catalog_version = 0
    seed.status.first_directories["n1"] = 2
    asyncio.run(check_restart(with_founder(seed), "n3", "cluster", store))
    seed.status.replicas.add(applied_index=2)
    with pytest.raises(DataMismatch, match="belongs to different clusters"):
        asyncio.run(check_restart(with_founder(seed), "n3", "cluster", store))
