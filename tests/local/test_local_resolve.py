"""Ports and folders of a cluster: free, remembered, and refused when they no longer fit."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import Any

import pytest

from local.base.errors import CommandError
from local.base.invocation import DEFAULT_COMMANDS, Commands
from local.settings.resolve import PreviousRun, Resolved, resolve
from topology.settings.cluster import ClusterSettings, load_settings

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
FOLDER = Path("/data/one")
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
        folder=FOLDER,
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


ASKED = {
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


def test_free_ports_are_taken_as_asked_and_folders_become_absolute() -> None:
    resolved = run()
    assert ports(resolved) == ASKED
    assert [node.data for node in resolved.settings.nodes] == ["/data/one/nodes/n1", "/data/one/nodes/n2", "/fast/n3"]


def test_the_settings_have_the_ports_that_are_remembered() -> None:
    resolved = run(busy=[7102, 7211])
    assert resolved.settings.node("n2").port == resolved.ports["n2.port"].given == FIRST
    assert resolved.settings.router("r1").metrics_port == resolved.ports["r1.metrics_port"].given == FIRST + 1
    assert resolved.ports["n2.port"].asked == 7102
    load_settings(resolved.settings.model_dump_json(), "resolved")


def test_busy_ports_of_a_new_folder_are_replaced_by_free_ones_and_no_others() -> None:
    resolved = run(busy=[7101, 7203, FIRST])
    assert ports(resolved) == ASKED | {"n1.port": FIRST + 1, "n3.metrics_port": FIRST + 2}


def test_a_second_cluster_leaves_every_port_of_the_file_to_the_first() -> None:
    given = ports(run(http_port=9000))
    assert (given["r1.http_port"], given["r2.http_port"]) == (9000, 9001)
    others = [port for name, port in given.items() if not name.endswith("http_port")]
    assert sorted(others) == list(range(FIRST, FIRST + 10))


def test_the_port_of_the_file_given_by_option_is_the_first_cluster() -> None:
    assert ports(run(http_port=8000)) == ASKED | {"r2.http_port": 8001}


def test_a_folder_from_before_the_sdk_gets_ports_for_it_and_keeps_the_others() -> None:
    first = run(http_port=9000)
    old = {name: use for name, use in first.ports.items() if not name.endswith("grpc_port")}
    again = run(previous=Resolved(first.settings, old), busy=[8100])
    assert ports(again) == ports(first) | {"r1.grpc_port": FIRST + 8, "r2.grpc_port": 8110}
    assert ports(run(previous=again)) == ports(again)


def test_a_port_for_the_sdk_that_the_file_does_not_name_gives_way_to_those_it_does() -> None:
    assert ports(run(wanted(("8010", "8100")))) == ASKED | {
        "r2.http_port": 8100,
        "r1.grpc_port": FIRST,
        "r2.grpc_port": 8200,
    }


def test_a_chosen_port_is_never_one_the_file_asks_for() -> None:
    settings = wanted(("7203", str(FIRST)))
    assert ports(run(settings, busy=[7101]))["n1.port"] == FIRST + 1


@pytest.mark.parametrize("name", ["n1.metrics_port", "n3.metrics_port", "r1.grpc_port"])
def test_a_busy_port_is_not_replaced_by_a_remembered_one(name: str) -> None:
    first = run(http_port=9000)
    again = run(previous=first, busy=[ports(first)[name]])
    assert ports(again) == ports(first) | {name: FIRST + 10}


def test_choosing_goes_round_when_the_end_is_reached() -> None:
    assert ports(run(busy=[7101, END - 1], spare_ports=[END - 1, FIRST]))["n1.port"] == FIRST


@pytest.mark.parametrize("host", ["listen_host: 0.0.0.0", "http_host: localhost"])
def test_no_port_is_chosen_twice_whatever_the_hosts_are(host: str) -> None:
    chosen = list(ports(run(wanted(("id: r1,", f"id: r1, {host},")), http_port=9000)).values())
    assert len(set(chosen)) == len(chosen)


def test_no_free_port_is_said() -> None:
    with pytest.raises(CommandError, match="no free port"):
        run(busy=[7101, *range(FIRST, END)])


def test_a_folder_keeps_its_ports_from_one_up_to_the_next() -> None:
    first = run(http_port=9000, busy=[7101])
    assert ports(run(previous=first)) == ports(first)
    assert ports(run(previous=run(previous=first), spare_ports=range(FIRST + 50, END))) == ports(first)


def test_members_that_run_keep_ports_that_look_busy() -> None:
    first = run()
    assert ports(run(previous=first, running=["n1", "r1"], busy=[7101, 7201, 8000, 7211])) == ASKED


def test_an_http_port_asked_for_again_replaces_the_remembered_one() -> None:
    first = run(http_port=9000)
    again = run(previous=first, http_port=9100)
    assert (ports(again)["r1.http_port"], ports(again)["r2.http_port"]) == (9100, 9101)
    assert ports(again)["n1.port"] == ports(first)["n1.port"]


def test_a_port_changed_in_the_file_replaces_the_remembered_one() -> None:
    first = run(http_port=9000)
    again = run(wanted(("8000", "8500"), ("7211", "7311")), previous=first)
    assert ports(again)["r1.http_port"] == 8500
    assert ports(again)["r1.metrics_port"] == 7311
    assert ports(again)["r2.http_port"] == 9001


def test_a_metrics_port_busy_later_is_replaced() -> None:
    assert ports(run(previous=run(), busy=[7201])) == ASKED | {"n1.metrics_port": FIRST}


def test_a_router_may_be_added() -> None:
    text = TEXT + "  - {id: r3, az: az-c, http_port: 8020, metrics_port: 7213}\n"
    again = run(load_settings(text, "cluster.yaml"), previous=run())
    assert ports(again) == ASKED | {"r3.http_port": 8020, "r3.metrics_port": 7213, "r3.grpc_port": 8120}


@pytest.mark.parametrize(
    ("arguments", "message", "exit_code"),
    [
        pytest.param({"busy": [8000]}, "port 8000 for router r1 is in use", 1, id="busy HTTP port"),
        pytest.param({"http_port": 9000, "busy": [9001]}, "port 9001 for router r2 is in use", 1, id="busy second one"),
        pytest.param(
            {"previous": run(), "busy": [7102]}, "port 7102 of node n2 is in use", 1, id="busy node of a folder"
        ),
        pytest.param(
            {"previous": run(), "http_port": 9000, "running": ["r1"]},
            "already listening on port 8000",
            2,
            id="router runs",
        ),
        pytest.param({"http_port": 65535}, "leaves no port for router r2", 2, id="no room to count up"),
        pytest.param({"previous": run(), "http_port": 7102}, "would both use port 7102", 2, id="a node's port"),
        pytest.param(
            {"previous": run(), "settings": wanted(("7102", "7109"))},
            "n2: port was 7102 when",
            2,
            id="node port changed",
        ),
    ],
)
def test_refused(arguments: dict[str, object], message: str, exit_code: int) -> None:
    with pytest.raises(CommandError, match=message) as caught:
        run(**arguments)  # type: ignore[arg-type]
    assert caught.value.exit_code == exit_code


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
def test_settings_that_do_not_fit_the_data_are_refused_with_what_changed(
    changes: list[tuple[str, str]], line: str
) -> None:
    with pytest.raises(CommandError) as caught:
        run(wanted(*changes), previous=run())
    assert f"  {line}" in str(caught.value).splitlines()
    assert "--data" in caught.value.hint
    assert caught.value.exit_code == 2


def leaders(*, cores: int = 2, **arguments: Any) -> str:
    return run(cores=cores, **arguments).settings.partitions.leaders


def asking(wish: str) -> ClusterSettings:
    return wanted(("routers:", f"partitions: {{leaders: {wish}}}\nrouters:"))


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
        pytest.param(asking("auto"), 2, "one_az", id="auto is the default"),
        pytest.param(asking("spread"), 2, "spread", id="asked to spread"),
        pytest.param(asking("one_az"), 64, "one_az", id="asked for one AZ"),
    ],
)
def test_a_new_folder_says_where_leaders_are_preferred(settings: ClusterSettings, cores: int, expected: str) -> None:
    assert leaders(settings=settings, cores=cores) == expected


def test_a_folder_keeps_where_its_leaders_are_preferred_on_any_machine() -> None:
    few, many = run(cores=2), run(cores=8)
    assert leaders(cores=8, previous=few) == "one_az"
    assert leaders(cores=2, previous=many) == "spread"
    assert leaders(cores=8, previous=few, settings=asking("one_az")) == "one_az"


def test_in_a_folder_from_before_there_was_a_choice_leaders_are_spread() -> None:
    made = run()
    text = made.settings.model_dump_json(exclude={"partitions": {"leaders"}})
    before = Resolved(load_settings(text, "cluster.yaml"), made.ports)
    assert leaders(cores=2, previous=before) == "spread"
    with pytest.raises(CommandError, match=r"partitions\.leaders: was spread, now one_az"):
        run(asking("one_az"), previous=before)


def test_timeouts_and_limits_may_change() -> None:
    changed = run(wanted(("routers:", "timeouts: {operation_ms: 4000}\nrouters:")), previous=run())
    assert changed.settings.timeouts.operation_ms == 4000


def test_a_port_goes_back_to_that_of_the_file_when_it_is_free_again() -> None:
    first = run(busy=[7201, 7211, 8100])
    taken = {"n1.metrics_port", "r1.metrics_port", "r1.grpc_port"}
    assert {name for name, port in ports(first).items() if port != ASKED[name]} == taken
    assert ports(run(previous=first, busy=[7201, 7211, 8100])) == ports(first), "still taken: no third one"
    assert ports(run(previous=first)) == ASKED


def test_ports_stay_while_anything_of_the_cluster_runs() -> None:
    first = run(busy=[7211, 7212])
    assert ports(run(previous=first, running=["n1"])) == ports(first)


def test_a_nodes_grpc_port_is_part_of_it_and_a_second_cluster_keeps_all() -> None:
    first = run(busy=[7101])
    assert ports(run(previous=first))["n1.port"] == ports(first)["n1.port"] != 7101
    second = run(http_port=9000)
    assert ports(run(previous=second)) == ports(second)


def test_what_is_refused_names_the_commands_of_this_folder() -> None:
    commands = Commands("trizone up --data 'my data'", "trizone down --data 'my data'")
    with pytest.raises(CommandError) as busy:
        run(busy=[8000], commands=commands)
    assert busy.value.hint.endswith("trizone up --data 'my data' --http-port 9000")
    with pytest.raises(CommandError) as running:
        run(previous=run(), running=["r1"], http_port=9000, commands=commands)
    assert "`trizone down --data 'my data'`" in running.value.hint


@pytest.mark.parametrize(("written", "expected"), [("", "az-a"), (" az: '',", ""), (" az: az-c,", "az-c")])
def test_router_keeps_its_stored_az_unless_the_settings_give_one(written: str, expected: str) -> None:
    resolved = run(wanted(("id: r1, az: az-a,", f"id: r1,{written}")), previous=run())
    assert resolved.settings.routing_zones == {"r1": expected, "r2": "az-b"}


def test_regional_router_stays_regional_in_the_stored_settings() -> None:
    settings = wanted(("id: r1, az: az-a,", "id: r1,"))
    resolved = run(settings, previous=run(settings))
    stored = load_settings(resolved.settings.model_dump_json(), "cluster.yaml", is_resolved=True)
    assert stored.routing_zones == {"r1": "", "r2": "az-b"}
