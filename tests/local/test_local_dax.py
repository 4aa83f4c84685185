"""Cache nodes in a local cluster: the options that add them, their ports, their certificate and their status."""

from collections.abc import Collection
from pathlib import Path

import pytest
from fault_rules import az_rules
from in_process_cli import run_trizone
from refusals import refusal

from cli.inspection.condition import port_finding
from cli.upgrade import restart_blockers
from local.base.errors import CommandError
from local.clients.cache_nodes import CacheNodeResponse
from local.data_dir.folder import ClusterFolder
from local.security.certificates import hosts_of
from local.settings.region_layout import ports_of
from local.settings.resolve import PreviousRun, Resolved, resolve
from local.status.cluster_status import collect
from local.status.text import cache_lines, next_lines
from topology.settings.cluster import ClusterSettings
from topology.settings.loader import load_settings
from wire.dax_pb2 import DaxStatus

pytestmark = pytest.mark.unit

PLAIN = load_settings("", "cluster.yaml")
WITH_DAX = load_settings("dax:", "cluster.yaml")
ADVERTISED = load_settings(
    "dax: {nodes: [{id: d1, az: az-a, host: cache.example.com, port: 8111, peer_port: 7301, metrics_port: 7401,"
    " advertised_address: 192.0.2.7, advertised_port: 9111}]}",
    "cluster.yaml",
)
SPARE = range(20_000, 20_100)


def initialized(directory: Path, text: str, *options: str) -> ClusterSettings:
    (directory / "cluster.yaml").write_text(text)
    result = run_trizone("init", "--config", directory / "cluster.yaml", "--data", directory / "data", *options)
    assert result.code == 0, result.err
    return ClusterFolder(directory / "data").settings()


def test_env_command_exports_the_endpoints_of_all_dax_nodes(tmp_path: Path) -> None:
    initialized(tmp_path, "", "--dax")
    urls = "dax://127.0.0.1:8111,dax://127.0.0.1:8112,dax://127.0.0.1:8113"
    assert f"export TRIZONE_DAX_ENDPOINTS={urls}\n" in run_trizone("env", "--data", tmp_path / "data").out
    initialized(tmp_path, "", "--no-dax")
    assert "TRIZONE_DAX_ENDPOINTS" in run_trizone("env", "--data", tmp_path / "data").out.partition("unset")[2]


def test_dax_option_is_remembered_until_explicitly_turned_off(tmp_path: Path) -> None:
    assert initialized(tmp_path, "").dax.nodes == ()
    assert initialized(tmp_path, "", "--dax").dax == WITH_DAX.dax
    assert initialized(tmp_path, "").dax == WITH_DAX.dax
    initialized(tmp_path, "dax: {item_ttl_ms: 5}", "--no-dax")
    assert "dax" not in (tmp_path / "data" / "cluster.yaml").read_text()
    assert initialized(tmp_path, "").dax.nodes == ()


def test_removing_the_dax_settings_section_removes_the_cache_nodes(tmp_path: Path) -> None:
    assert initialized(tmp_path, "dax:").dax == WITH_DAX.dax
    assert initialized(tmp_path, "").dax.nodes == ()


def test_dax_flag_adds_cache_nodes_without_changing_other_dax_settings(tmp_path: Path) -> None:
    dax = initialized(tmp_path, "dax: {nodes: [], item_ttl_ms: 5}", "--dax").dax
    assert (dax.nodes, dax.item_ttl_ms) == (WITH_DAX.dax.nodes, 5)


def test_enabling_dax_fails_if_a_cache_node_id_is_already_in_use(tmp_path: Path) -> None:
    (tmp_path / "cluster.yaml").write_text("routers: [{id: d2, az: az-a, http_port: 8000, metrics_port: 7211}]")
    error = refusal(run_trizone, "init", "--config", tmp_path / "cluster.yaml", "--data", tmp_path / "data", "--dax")
    assert "cannot add cache node d2" in error.usage_message


def resolved(
    settings: ClusterSettings,
    previous: Resolved | None = None,
    *,
    http_port: int | None = None,
    running: Collection[str] = (),
    busy: Collection[int] = (),
) -> Resolved:
    return resolve(
        settings,
        folder=Path("/data"),
        previous=previous and PreviousRun(previous.settings, previous.ports),
        http_port=http_port,
        running=frozenset(running),
        is_free=lambda _host, port: port not in busy,
        spare_ports=SPARE,
        cores=4,
    )


def test_cache_node_uses_a_spare_port_while_its_configured_port_is_busy() -> None:
    first = resolved(WITH_DAX, resolved(WITH_DAX), busy=[8111])
    assert [node.port for node in first.settings.dax.nodes] == [SPARE[0], 8112, 8113]
    assert resolved(WITH_DAX, first).settings.dax == WITH_DAX.dax


def test_port_conflict_is_an_error_when_dax_is_already_partly_running() -> None:
    with pytest.raises(CommandError, match="port 7302 of cache node d2 is in use"):
        resolved(WITH_DAX, resolved(WITH_DAX), running=["d1"], busy=[7302])


@pytest.mark.parametrize("first", [WITH_DAX, PLAIN], ids=["from the start", "added later"])
def test_dax_nodes_avoid_their_default_ports_if_the_http_port_is_customized(first: ClusterSettings) -> None:
    second = resolved(WITH_DAX, resolved(first, http_port=9000))
    ports = ports_of([second.settings]) - {9000}
    assert len(ports) == len(second.ports) - 1
    assert ports <= set(SPARE)


def test_doctor_reports_a_cache_node_port_used_by_another_program() -> None:
    found = port_finding(ADVERTISED, frozenset(), lambda _, port: port not in (7301, 9111), is_new=False, option="")
    assert found.text == "in use: 7301 (d1.peer_port) by another process"


def test_router_certificate_includes_the_hosts_of_cache_nodes() -> None:
    assert {"cache.example.com", "192.0.2.7"} <= set(hosts_of(ADVERTISED, "router"))


def test_isolating_an_az_also_cuts_off_its_cache_node() -> None:
    rules = az_rules(WITH_DAX, "az-b", for_s=1)
    cut_off = {node: {rule.link.router for rule in rules[node]} - {""} for node in ("n1", "n2")}
    assert cut_off == {"n1": {"d2"}, "n2": {"r1", "d1", "d3"}}


def test_status_shows_the_state_of_each_cache_node() -> None:
    responses = [
        CacheNodeResponse("d1", DaxStatus(leader_id="d1", is_caching=True)),
        CacheNodeResponse("d2", DaxStatus()),
        CacheNodeResponse("d3", None, "no connection"),
    ]
    status = collect(WITH_DAX, "id", (), (), {"d1": 11, "d2": 12}, responses)
    assert [
        (node["up"], node["caching"], node["role"], node["reason"]) for node in status.to_json()["cache_nodes"]
    ] == [
        (True, True, "leader", ""),
        (True, False, "", "waiting for a leader"),
        (False, False, "", "not running (no connection)"),
    ]
    assert cache_lines(status) == ["DAX: 1 of 3 cache nodes caching"]
    assert [line.split()[-1] for line in next_lines(status, ["d1", "d2", "d3"], "", "")] == ["d3"]
    waited_for = set(restart_blockers(status, with_cache_nodes=True)) - set(restart_blockers(status))
    assert waited_for == {"cache node d2 is not caching", "cache node d3 is not caching"}


def test_the_status_of_a_cluster_without_cache_nodes_does_not_mention_them() -> None:
    status = collect(PLAIN, "id", (), (), {})
    assert "cache_nodes" not in status.to_json()
    assert cache_lines(status) == []
