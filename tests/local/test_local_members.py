"""The data directory's record of added, removed and remote members."""

import sys
from pathlib import Path

import pytest
from layouts import layout_of

from local.base.errors import CommandError
from local.base.processes import release, start
from local.base.signals import StopRequests
from local.data_dir.folder import ClusterFolder
from local.data_dir.member_record import Members, zone_for_node, zone_for_router
from local.scaling.resize import add_node
from local.settings.config_file import SHIPPED_CONFIG, read_settings
from local.settings.resolve import resolve
from local.supervision.supervisor import Supervisor
from topology.settings.cluster import NodeSettings, RouterSettings

FOUNDING = read_settings(SHIPPED_CONFIG)
N4 = NodeSettings(id="n4", az="az-a", port=7104, metrics_port=7204, data="nodes/n4/store")
R2 = RouterSettings(id="r2", az="az-b", http_port=8002, metrics_port=7212)


def names(members: Members) -> list[str]:
    return list(members.applied_to(FOUNDING).zones)


@pytest.fixture
def folder(tmp_path: Path) -> ClusterFolder:
    folder = ClusterFolder(tmp_path / "data")
    folder.create()
    fixed = {"previous": None, "http_port": None, "running": frozenset(), "spare_ports": (), "cores": 1}
    folder.remember(resolve(FOUNDING, folder=folder.path, is_free=lambda _host, _port: True, **fixed))
    return folder


@pytest.mark.unit
def test_saved_member_list_follows_node_additions_and_removals() -> None:
    layout = layout_of(5, version=7)
    del layout.nodes[0]
    layout.former_nodes.append("n1")
    members = Members().with_node(N4).with_layout(layout, FOUNDING.nodes)
    assert names(members) == ["n2", "n3", "n4", "n5", "r1"]
    assert (members.added_nodes, [node.id for node in members.remote_nodes]) == ((N4,), ["n5"])
    current = members.applied_to(FOUNDING)
    assert current.node("n5").address == "127.0.0.1:7105"
    assert members.applied_to(current) == current
    assert members.with_layout(layout_of(3, version=6), FOUNDING.nodes) == members


@pytest.mark.unit
def test_pending_node_stays_listed_until_another_node_takes_the_same_id() -> None:
    members = Members().with_node(N4)
    assert members.with_layout(layout_of(3), FOUNDING.nodes) == members
    taken = layout_of(4)
    taken.nodes[3].address = "10.0.0.9:7101"
    after = members.with_layout(taken, FOUNDING.nodes)
    assert (after.added_nodes, after.applied_to(FOUNDING).node("n4").host) == ((), "10.0.0.9")


@pytest.mark.unit
def test_new_node_or_router_is_placed_in_the_least_populated_az() -> None:
    layout = layout_of(4)
    assert zone_for_node(layout) == "az-b"
    layout.nodes[2].lost = True
    assert zone_for_node(layout) == "az-c"
    assert zone_for_router(FOUNDING) == "az-b"
    assert zone_for_router(Members().with_router(R2).applied_to(FOUNDING)) == "az-c"


@pytest.mark.unit
def test_members_file_is_not_written_while_the_nodes_are_unchanged(folder: ClusterFolder) -> None:
    assert folder.record_layout(layout_of(3, version=9)) == folder.founding_settings()
    assert list(folder.path.glob("members*")) == []


@pytest.mark.unit
def test_new_cluster_topology_is_used_even_if_it_cannot_be_saved(folder: ClusterFolder) -> None:
    (folder.path / "members.lock").mkdir()
    assert "n4" in folder.record_layout(layout_of(4)).zones
    assert "n4" not in folder.settings().zones


@pytest.mark.unit
def test_damaged_members_file_is_named_in_the_error(folder: ClusterFolder) -> None:
    (folder.path / "members.json").write_text("{")
    with pytest.raises(CommandError, match=r"members\.json is damaged"):
        folder.settings()


@pytest.mark.unit
def test_removing_the_first_router_keeps_leaders_in_the_same_az(folder: ClusterFolder) -> None:
    assert folder.settings_for_routers() == folder.settings_path
    folder.write_members(Members().with_router(R2).without_router("r1"))
    assert read_settings(folder.settings_for_routers(), is_resolved=True).routers == (R2,)
    assert folder.founding_settings().leaders_az == folder.own_settings().leaders_az == "az-a"


@pytest.mark.unit
def test_adding_a_node_is_refused_on_a_machine_without_existing_nodes(folder: ClusterFolder) -> None:
    """As in a router's container. The new node would announce the address of another machine."""
    folder.settings_path.write_text(folder.settings_path.read_text().replace("127.0.0.1", "192.0.2.1"))
    with pytest.raises(CommandError, match=r"none of the nodes in cluster\.yaml is on this machine"):
        add_node(folder, None)


@pytest.mark.unit
@pytest.mark.parametrize(("name", "reason"), [("n1", "was removed"), ("n5", "joined from 127.0.0.1:7105")])
def test_removed_and_remote_nodes_are_never_started(folder: ClusterFolder, name: str, reason: str) -> None:
    folder.write_members(Members().with_node(N4).without_node("n1"))
    folder.record_layout(layout_of(5))
    with StopRequests() as stops:
        cluster = Supervisor(folder, folder.founding_settings(), stops, print, die_with_parent=True)
        assert cluster.node_names == ["n2", "n3", "n4"]
        with pytest.raises(CommandError, match=reason):
            cluster.start_one(name)


@pytest.mark.integration
@pytest.mark.parametrize("is_released", [True, False])
def test_child_process_does_not_run_until_the_parent_tells_it_to_start(tmp_path: Path, is_released: bool) -> None:
    log = tmp_path / "log"
    # Leaving the block closes the pipe, as the death of the parent would.
    with start([sys.executable, "-S", "-c", "print('ran')"], log, die_with_parent=False, held=True) as child:
        if is_released:
            release(child)
    assert log.read_text() == ("ran\n" if is_released else "")
