"""How a cluster's ports and directories are chosen and saved, and which changes to its settings are refused."""

from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import Any

import pytest
from refusals import refusal, refused

from local.base.errors import CommandError
from local.base.invocation import DEFAULT_COMMANDS, Commands
from local.settings.resolve import PreviousRun, Resolved, resolve
from topology.settings.cluster import ClusterSettings
from topology.settings.loader import load_settings

pytestmark = pytest.mark.unit

TEXT = """\
nodes:
  - {id: n1, az: az-a, port: 7101, metrics_port: 7201}
  - {id: n2, az: az-b, port: 7102, metrics_port: 7202}
  - {id: n3, az: az-c, port: 7103, metrics_port: 7203, data: /fast/n3}
routers:
  - {id: r1, az: az-a, http_port: 8000, metrics_port: 7211}
  - {id: r2, az: az-b, http_port: 8010, metrics_port: 7212}
"""
DIRECTORY = Path("/data/one")
FIRST, END = 20_000, 20_100


def wanted(*changes: tuple[str, str]) -> ClusterSettings:
    text = TEXT
    for old, new in changes:
        assert old in text
        text = text.replace(old, new)
    return load_settings(text, "cluster.yaml")


def run(
    settings: ClusterSettings | None = None,
    *,
    previous: Resolved | None = None,
    http_port: int | None = None,
    running: Iterable[str] = (),
    busy: Iterable[int] = (),
    spare_ports: Sequence[int] = range(FIRST, END),
    cores: int = 4,
    commands: Commands = DEFAULT_COMMANDS,
) -> Resolved:
    busy_ports = frozenset(busy)
    return resolve(
        settings or wanted(),
        folder=DIRECTORY,
        previous=PreviousRun(previous.settings, previous.ports) if previous else None,
        http_port=http_port,
        running=frozenset(running),
        is_free=lambda host, port: port not in busy_ports,
        spare_ports=spare_ports,
        cores=cores,
        commands=commands,
    )


def ports(resolved: Resolved) -> dict[str, int]:
    return {name: use.given for name, use in resolved.ports.items()}


CONFIGURED = {
    "r1.http_port": 8000,
    "r2.http_port": 8010,
    "n1.port": 7101,
    "n1.metrics_port": 7201,
    "n2.port": 7102,
    "n2.metrics_port": 7202,
    "n3.port": 7103,
    "n3.metrics_port": 7203,
    "r1.metrics_port": 7211,
    "r2.metrics_port": 7212,
    "r1.grpc_port": 8100,
    "r2.grpc_port": 8110,
}


def test_resolved_settings_have_the_configured_ports_and_keep_relative_data_paths() -> None:
    resolved = run()
    assert ports(resolved) == CONFIGURED
    assert [node.data_folder for node in resolved.settings.nodes] == ["nodes/n1", "nodes/n2", "/fast/n3"]


def test_resolved_settings_contain_the_chosen_ports() -> None:
    resolved = run(busy=[7102, 7211])
    assert resolved.settings.node("n2").port == resolved.ports["n2.port"].given == FIRST
    assert resolved.settings.router("r1").metrics_port == resolved.ports["r1.metrics_port"].given == FIRST + 1
    assert resolved.ports["n2.port"].asked == 7102
    load_settings(resolved.settings.model_dump_json(), "resolved")


def test_new_cluster_replaces_busy_ports_and_keeps_the_free_ones() -> None:
    resolved = run(busy=[7101, 7203, FIRST])
    assert ports(resolved) == CONFIGURED | {"n1.port": FIRST + 1, "n3.metrics_port": FIRST + 2}


def test_choosing_an_http_port_moves_all_other_ports_off_their_defaults() -> None:
    given = ports(run(http_port=9000))
    assert (given["r1.http_port"], given["r2.http_port"]) == (9000, 9001)
    others = [port for name, port in given.items() if not name.endswith("http_port")]
    assert sorted(others) == list(range(FIRST, FIRST + 10))


def test_http_port_flag_with_the_default_value_leaves_node_ports_unchanged() -> None:
    assert ports(run(http_port=8000)) == CONFIGURED | {"r2.http_port": 8001}


def test_old_data_directory_gains_grpc_ports_and_keeps_its_saved_ports() -> None:
    first = run(http_port=9000)
    old = {name: use for name, use in first.ports.items() if not name.endswith("grpc_port")}
    again = run(previous=Resolved(first.settings, old), busy=[8100])
    assert ports(again) == ports(first) | {"r1.grpc_port": FIRST + 8, "r2.grpc_port": 8110}
    assert ports(run(previous=again)) == ports(again)


def test_router_picks_another_grpc_port_if_the_default_is_taken() -> None:
    assert ports(run(wanted(("8010", "8100")))) == CONFIGURED | {
        "r2.http_port": 8100,
        "r1.grpc_port": FIRST,
        "r2.grpc_port": 8200,
    }


def test_fallback_for_a_busy_port_avoids_other_configured_ports() -> None:
    settings = wanted(("7203", str(FIRST)))
    assert ports(run(settings, busy=[7101]))["n1.port"] == FIRST + 1


@pytest.mark.parametrize("name", ["n1.metrics_port", "n3.metrics_port", "r1.grpc_port"])
def test_busy_port_is_replaced_without_reassigning_any_other_port(name: str) -> None:
    first = run(http_port=9000)
    again = run(previous=first, busy=[ports(first)[name]])
    assert ports(again) == ports(first) | {name: FIRST + 10}


def test_free_port_search_skips_busy_ports_and_wraps_around() -> None:
    assert ports(run(busy=[7101, END - 1], spare_ports=[END - 1, FIRST]))["n1.port"] == FIRST


@pytest.mark.parametrize("host", ["listen_host: 0.0.0.0", "http_host: localhost"])
def test_chosen_ports_are_distinct_even_for_different_listen_addresses(host: str) -> None:
    chosen = list(ports(run(wanted(("id: r1,", f"id: r1, {host},")), http_port=9000)).values())
    assert len(set(chosen)) == len(chosen)


def test_running_out_of_free_ports_is_an_error() -> None:
    with pytest.raises(CommandError, match="no free port"):
        run(busy=[7101, *range(FIRST, END)])


def test_cluster_keeps_its_ports_across_restarts() -> None:
    first = run(http_port=9000, busy=[7101])
    assert ports(run(previous=first)) == ports(first)
    assert ports(run(previous=run(previous=first), spare_ports=range(FIRST + 50, END))) == ports(first)


def test_running_nodes_and_routers_keep_their_ports() -> None:
    first = run()
    assert ports(run(previous=first, running=["n1", "r1"], busy=[7101, 7201, 8000, 7211])) == CONFIGURED


def test_new_http_port_option_replaces_the_saved_port() -> None:
    first = run(http_port=9000)
    again = run(previous=first, http_port=9100)
    assert (ports(again)["r1.http_port"], ports(again)["r2.http_port"]) == (9100, 9101)
    assert ports(again)["n1.port"] == ports(first)["n1.port"]


def test_port_changed_in_the_settings_replaces_the_saved_port() -> None:
    first = run(http_port=9000)
    again = run(wanted(("8000", "8500"), ("7211", "7311")), previous=first)
    assert ports(again)["r1.http_port"] == 8500
    assert ports(again)["r1.metrics_port"] == 7311
    assert ports(again)["r2.http_port"] == 9001


def test_saved_metrics_port_is_replaced_when_it_becomes_busy() -> None:
    assert ports(run(previous=run(), busy=[7201])) == CONFIGURED | {"n1.metrics_port": FIRST}


def test_router_can_be_added_to_the_settings_of_an_existing_cluster() -> None:
    text = TEXT + "  - {id: r3, az: az-c, http_port: 8020, metrics_port: 7213}\n"
    again = run(load_settings(text, "cluster.yaml"), previous=run())
    assert ports(again) == CONFIGURED | {"r3.http_port": 8020, "r3.metrics_port": 7213, "r3.grpc_port": 8120}


@pytest.mark.parametrize(
    ("arguments", "message", "exit_code"),
    [
        pytest.param({"busy": [8000]}, "port 8000 for router r1 is in use", 1, id="busy HTTP port"),
        pytest.param(
            {"http_port": 9000, "busy": [9001]}, "port 9001 for router r2 is in use", 1, id="busy second HTTP port"
        ),
        pytest.param(
            {"previous": run(), "busy": [7102]}, "port 7102 of node n2 is in use", 1, id="busy saved node port"
        ),
        pytest.param(
            {"previous": run(), "http_port": 9000, "running": ["r1"]},
            "already listening on port 8000",
            2,
            id="router is running",
        ),
        pytest.param({"http_port": 65535}, "leaves no port for router r2", 2, id="end of the port range"),
        pytest.param({"previous": run(), "http_port": 7102}, "would both use port 7102", 2, id="a node's port"),
        pytest.param(
            {"previous": run(), "settings": wanted(("7102", "7109"))},
            "n2: port was 7102 when",
            2,
            id="node port changed",
        ),
    ],
)
def test_port_conflict_is_refused_with_its_cause(arguments: dict[str, object], message: str, exit_code: int) -> None:
    with refused(exit_code, message):
        run(**arguments)


@pytest.mark.parametrize(
    ("changes", "line"),
    [
        pytest.param([("routers:", "partitions: {count: 7}\nrouters:")], "partitions.count: was 6, now 7", id="count"),
        pytest.param(
            [("routers:", "partitions: {leaders: one_az}\nrouters:")],
            "partitions.leaders: was spread, now one_az",
            id="leaders",
        ),
        pytest.param([("az: az-b, port", "az: az-x, port")], "node n2: az was az-b, now az-x", id="AZ"),
        pytest.param([("id: n2", "id: n9")], "node n2: is missing", id="missing node"),
        pytest.param([("id: n2", "id: n9")], "node n9: is new", id="new node"),
        pytest.param(
            [("port: 7102", "host: 10.0.0.1, port: 7102")], "node n2: host was 127.0.0.1, now 10.0.0.1", id="host"
        ),
    ],
)
def test_topology_change_to_an_existing_cluster_is_refused_with_a_diff(
    changes: list[tuple[str, str]], line: str
) -> None:
    failure = refusal(run, wanted(*changes), previous=run())
    assert f"  {line}" in failure.usage_message.splitlines()
    assert "--data" in failure.error.hint


def leaders(*, cores: int = 2, **arguments: Any) -> str:
    return run(cores=cores, **arguments).settings.partitions.leaders


def with_leaders(placement: str) -> ClusterSettings:
    return wanted(("routers:", f"partitions: {{leaders: {placement}}}\nrouters:"))


def on_hosts(*hosts: str) -> ClusterSettings:
    changes = [(f"id: n{number}, ", f"id: n{number}, host: {host}, ") for number, host in enumerate(hosts, start=1)]
    return wanted(*changes)


@pytest.mark.parametrize(
    ("settings", "cores", "expected"),
    [
        pytest.param(wanted(), 1, "one_az", id="one core"),
        pytest.param(wanted(), 2, "one_az", id="fewer cores than nodes"),
        pytest.param(wanted(), 3, "spread", id="a core for each node"),
        pytest.param(on_hosts("a", "a", "a"), 2, "one_az", id="one other machine"),
        pytest.param(on_hosts("a", "a", "b"), 2, "spread", id="two machines"),
        pytest.param(with_leaders("auto"), 2, "one_az", id="auto is the default"),
        pytest.param(with_leaders("spread"), 2, "spread", id="spread is configured"),
        pytest.param(with_leaders("one_az"), 64, "one_az", id="one AZ is configured"),
    ],
)
def test_leaders_default_to_one_az_if_the_host_has_fewer_cores_than_nodes(
    settings: ClusterSettings, cores: int, expected: str
) -> None:
    assert leaders(settings=settings, cores=cores) == expected


def test_saved_leader_placement_is_kept_when_the_core_count_changes() -> None:
    few, many = run(cores=2), run(cores=8)
    assert leaders(cores=8, previous=few) == "one_az"
    assert leaders(cores=2, previous=many) == "spread"
    assert leaders(cores=8, previous=few, settings=with_leaders("one_az")) == "one_az"


def test_leaders_are_spread_across_zones_if_saved_settings_omit_the_placement() -> None:
    first = run()
    text = first.settings.model_dump_json(exclude={"partitions": {"leaders"}})
    before = Resolved(load_settings(text, "cluster.yaml"), first.ports)
    assert leaders(cores=2, previous=before) == "spread"
    with pytest.raises(CommandError, match=r"partitions\.leaders: was spread, now one_az"):
        run(with_leaders("one_az"), previous=before)


def test_timeouts_can_be_changed_for_an_existing_cluster() -> None:
    changed = run(wanted(("routers:", "timeouts: {operation_ms: 4000}\nrouters:")), previous=run())
    assert changed.settings.timeouts.operation_ms == 4000


def test_cluster_returns_to_a_configured_port_once_the_port_is_free() -> None:
    first = run(busy=[7201, 7211, 8100])
    taken = {"n1.metrics_port", "r1.metrics_port", "r1.grpc_port"}
    assert {name for name, port in ports(first).items() if port != CONFIGURED[name]} == taken
    assert ports(run(previous=first, busy=[7201, 7211, 8100])) == ports(first), (
        "the replacements are kept while the ports are busy"
    )
    assert ports(run(previous=first)) == CONFIGURED


def test_ports_are_not_reassigned_while_any_cluster_process_is_running() -> None:
    first = run(busy=[7211, 7212])
    assert ports(run(previous=first, running=["n1"])) == ports(first)


def test_fallback_port_is_kept_after_the_default_port_becomes_free() -> None:
    first = run(busy=[7101])
    assert ports(run(previous=first))["n1.port"] == ports(first)["n1.port"] != 7101
    second = run(http_port=9000)
    assert ports(run(previous=second)) == ports(second)


def test_port_conflict_hint_includes_the_custom_data_directory() -> None:
    commands = Commands("trizone up --data 'my data'", "trizone down --data 'my data'")
    busy = refusal(run, busy=[8000], commands=commands)
    assert busy.error.hint.endswith("trizone up --data 'my data' --http-port 9000")
    running = refusal(run, previous=run(), running=["r1"], http_port=9000, commands=commands)
    assert "`trizone down --data 'my data'`" in running.error.hint


@pytest.mark.parametrize(("written", "expected"), [("", "az-a"), (" az: '',", ""), (" az: az-c,", "az-c")])
def test_router_keeps_its_previous_az_if_the_settings_file_omits_the_az(written: str, expected: str) -> None:
    resolved = run(wanted(("id: r1, az: az-a,", f"id: r1,{written}")), previous=run())
    assert resolved.settings.routing_zones == {"r1": expected, "r2": "az-b"}


def test_saving_settings_does_not_assign_an_az_to_a_router_without_one() -> None:
    settings = wanted(("id: r1, az: az-a,", "id: r1,"))
    resolved = run(settings, previous=run(settings))
    stored = load_settings(resolved.settings.model_dump_json(), "cluster.yaml", is_resolved=True)
    assert stored.routing_zones == {"r1": "", "r2": "az-b"}
