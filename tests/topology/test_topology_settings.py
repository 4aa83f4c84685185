"""cluster.yaml: valid files, defaults, and the line number and message of each error."""

from collections.abc import Iterator
from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st

from topology.settings.archive import ArchiveSettings, S3Settings
from topology.settings.capacity import CapacitySettings
from topology.settings.cluster import ClusterSettings
from topology.settings.dax import DaxSettings
from topology.settings.loader import SettingsError, load_settings
from topology.settings.partitions import SplitSettings
from topology.settings.regions import RegionSettings
from topology.settings.security import KmsSettings, SecuritySettings
from topology.settings.yaml_lines import parse

pytestmark = pytest.mark.unit

# Lines 1 to 6; `extra` begins on line 7.
GOOD = """\
nodes:
  - {id: n1, az: az-a, port: 7101, metrics_port: 7201}
  - {id: n2, az: az-b, port: 7102, metrics_port: 7202}
  - {id: n3, az: az-c, port: 7103, metrics_port: 7203}
routers:
  - {id: r1, http_port: 8000, grpc_port: 8100, metrics_port: 7211}
"""


def problems(text: str) -> list[str]:
    with pytest.raises(SettingsError) as caught:
        load_settings(text, "cluster.yaml")
    lines = str(caught.value).splitlines()
    assert len(lines) == len(caught.value.problems)
    return lines


def test_cluster_yaml_in_the_repository_matches_the_defaults() -> None:
    path = Path(__file__).parents[2] / "cluster.yaml"
    shipped = load_settings(path.read_text(), "cluster.yaml")
    assert shipped == load_settings(GOOD, "good")
    assert {node.id: node.az for node in shipped.nodes} == {"n1": "az-a", "n2": "az-b", "n3": "az-c"}


@pytest.mark.parametrize("text", ["", "# only a comment\n", "nodes:\nrouters:\n", "partitions: {count: 1}\n"])
def test_omitted_nodes_and_routers_sections_get_the_defaults(text: str) -> None:
    found, built_in = load_settings(text, "cluster.yaml"), load_settings(GOOD, "good")
    assert (found.nodes, found.routers) == (built_in.nodes, built_in.routers)
    assert found.partitions.count == (1 if "count" in text else 6)


def test_config_file_may_omit_either_the_nodes_or_the_routers_section() -> None:
    nodes, _, routers = GOOD.replace("az-a", "east").partition("routers:")
    assert load_settings(nodes, "cluster.yaml").zones == {"n1": "east", "n2": "az-b", "n3": "az-c", "r1": "east"}
    assert load_settings(f"routers:{routers}", "cluster.yaml").zones["n1"] == "az-a"


def test_saved_cluster_settings_without_a_nodes_section_are_refused() -> None:
    with pytest.raises(SettingsError, match="nodes: required"):
        load_settings("", "data/cluster.yaml", is_resolved=True)


def test_defaults_are_the_documented_ones() -> None:
    settings = load_settings(GOOD, "good")
    local_key = {"access_key_id": "local", "secret_access_key": "local"}
    assert settings.model_dump(exclude={"nodes", "routers"}) == {
        "account_id": "000000000000",
        "cluster": {"name": "trizone"},
        "partitions": {"count": 6, "count_max": 64, "replicas": 3, "leaders": "auto"},
        "splits": SplitSettings().model_dump(),
        "replication": {
            "election_timeout_min_ms": 500,
            "election_timeout_max_ms": 1000,
            "heartbeat_ms": 100,
            "append_bytes_max": 262144,
            "append_window_entries": 4096,
            "log_entries_kept": 20000,
            "log_bytes_kept": 16777216,
            "snapshot_chunk_bytes": 262144,
            "read_lease": "auto",
            "pacing_us": 0,
            "replica_delay_ms": 0,
        },
        "durability": "sync",
        "storage": {
            "memtable_bytes": 67108864,
            "block_cache_bytes": 134217728,
            "wal_recycle_files": 1,
            "on_damage": "rebuild",
        },
        "timeouts": {
            "operation_ms": 3000,
            "connect_ms": 1000,
            "drain_ms": 5000,
            "table_activation_ms": 2000,
            "index_wait_ms": 0,
        },
        "limits": {
            "request_body_bytes_max": 16777216,
            "operations_in_flight_max": 8192,
            "proposals_in_flight_max": 4096,
            "connections_max": 4096,
            "tables_max": 2500,
            "function_processes_max": 32,
            "node_memory_bytes": 0,
            "router_memory_bytes": 0,
        },
        "background": {"ttl_sweep_interval_ms": 60000},
        "membership": {"replace_after_ms": 300000, "copy_bytes_per_s": 4194304, "rebuild_bytes_per_s": 16777216},
        "vectors": {"search_bytes_max": 536870912, "creating_ms": 2000, "backfilling_ms": 6000},
        "streams": {
            "retention_ms": 86400000,
            "delay_ms": 0,
            "shard_ms": 14400000,
            "node_bytes_max": 8589934592,
            "when_full": "throttle",
        },
        "functions": (),
        "failure_destinations": (),
        "kinesis": {"endpoint": ""} | local_key,
        "archive": ArchiveSettings().model_dump(),
        "s3": S3Settings().model_dump(),
        "regions": RegionSettings().model_dump(),
        "security": SecuritySettings(encryption="requested", root_key_file="", access_file="").model_dump(),
        "private_links": (),
        "kms": KmsSettings().model_dump(),
        "dax": DaxSettings().model_dump(),
        "capacity": CapacitySettings().model_dump(),
        "dynamodb_local": {"shared_db": False, "reject_ping": False, "accept_empty_parameters": False},
        "fault_injection": {"enabled": False, "read_error_rate": 0, "write_error_rate": 0},
        "logging": {"level": "info"},
    }


def test_saved_settings_omit_unused_sections() -> None:
    written = load_settings(GOOD + "streams: {delay_ms: 5}", "good").model_dump(mode="json")
    newer_sections = {"streams", "functions", "failure_destinations", "kinesis", "security", "kms"}
    assert written.keys() & newer_sections == {"streams"}
    assert "splits" not in written


@pytest.mark.parametrize(("given", "limit"), [("{}", 64), ("{count: 100}", 100), ("{count: 2, count_max: 3}", 3)])
def test_maximum_partition_count_is_never_below_the_initial_count(given: str, limit: int) -> None:
    resolved = load_settings(f"partitions: {given}", "good").model_dump_json()
    assert load_settings(resolved, "resolved", is_resolved=True).partitions.count_limit == limit


@pytest.mark.parametrize(
    ("extra", "message"),
    [
        ("functions: [{name: a, target: a.py}]", "must be file.py:handler, module.handler or a URL"),
        ("functions: [{name: a, target: a.b, env: {DEBUG: true}}]", "the value of DEBUG must be text in quotes"),
        ("functions: [{name: a, target: 'http://127.0.0.1', python: python3}]", "apply to Python functions"),
        ("functions: [{name: ../a, target: 'a.py:b'}]", "must be 1 to 64 letters"),
        ("functions: [{name: a, target: 'a.py:b', timeout: 1}]", 'did you mean "timeout_ms"'),
        ("failure_destinations: [{name: a, target: b}, {name: a, target: c}]", "already the name"),
        ("kinesis: {endpoint: 'http://localhost:port'}", "must be a URL"),
        ("security: {root_key_file: root.key}", "must be an absolute path"),
        ("kms: {credential_chain: true, secret_access_key: other}", "kms.credential_chain: cannot be combined"),
    ],
)
def test_invalid_function_kinesis_and_kms_settings_are_refused(extra: str, message: str) -> None:
    with pytest.raises(SettingsError, match=message):
        load_settings(GOOD + extra, "bad")


def test_nodes_and_routers_are_looked_up_by_id() -> None:
    text = GOOD.replace("{id: n2, az: az-b,", '{id: n2, az: az-b, host: "::1", data: /fast/n2,')
    settings = load_settings(text, "good")
    assert (settings.node("n1").address, settings.node("n1").data_folder) == ("127.0.0.1:7101", "nodes/n1")
    assert (settings.node("n2").address, settings.node("n2").data_folder) == ("[::1]:7102", "/fast/n2")
    assert settings.router("r1").endpoint == "http://127.0.0.1:8000"
    with pytest.raises(KeyError, match="n9"):
        settings.node("n9")
    with pytest.raises(KeyError, match="n1"):
        settings.router("n1")


@pytest.mark.parametrize(
    ("leaders", "router_az", "expected"),
    [
        ("one_az", "az-b", "az-b"),
        pytest.param("one_az", "az-x", "az-a", id="no node in the router's AZ: the first AZ by name"),
        pytest.param("one_az", "", "az-a", id="a regional router: the first AZ by name"),
        ("spread", "az-b", ""),
        pytest.param("auto", "az-b", "", id="auto is not resolved yet"),
    ],
)
def test_leaders_in_single_az_mode_are_placed_in_the_az_of_the_first_router(
    leaders: str, router_az: str, expected: str
) -> None:
    text = GOOD.replace("id: r1", f"id: r1, az: '{router_az}'")
    text += "  - {id: r2, az: az-c, http_port: 8001, metrics_port: 7212}\n"
    settings = load_settings(f"{text}partitions: {{leaders: {leaders}}}\n", "good")
    assert settings.leaders_az == expected


@pytest.mark.parametrize(
    ("leaders", "first_az", "expected"),
    [
        ("spread", "", ["az-a", "az-b", "az-c", "az-a"]),
        ("spread", "az-c", ["az-c", "az-a", "az-b", "az-c"]),
        ("one_az", "", ["az-a"] * 4),
        ("one_az", "az-c", ["az-c"] * 4),
    ],
)
def test_router_without_a_configured_az_gets_a_default_az_for_reads(
    leaders: str, first_az: str, expected: list[str]
) -> None:
    text = GOOD.replace("id: r1", f"id: r1, az: '{first_az}'")
    text += "".join(
        f"  - {{id: r{number}, http_port: 800{number}, metrics_port: 721{number}}}\n" for number in (2, 3, 4)
    )
    settings = load_settings(f"{text}partitions: {{leaders: {leaders}}}\n", "good")
    assert [settings.read_az_of(router.id) for router in settings.routers] == expected
    assert settings.azs == ["az-a", "az-b", "az-c"]


def test_process_binds_to_its_host_unless_listen_host_is_set() -> None:
    text = GOOD.replace("{id: n2, az: az-b,", "{id: n2, az: az-b, host: n2, listen_host: 0.0.0.0,")
    settings = load_settings(text, "good")
    assert settings.node("n1").bind_host == settings.node("n1").host
    assert (settings.node("n2").address, settings.node("n2").bind_host) == ("n2:7102", "0.0.0.0")
    assert settings.router("r1").bind_host == "127.0.0.1"


@pytest.mark.parametrize(
    "extra",
    [
        pytest.param("limits:\n  # tables_max: 3\n", id="a section with every key commented out is its defaults"),
        pytest.param("partitions: &p\n  count: 3\n", id="anchors are plain YAML"),
        pytest.param("replication: {heartbeat_ms: 166}\n", id="an election timeout of just over three heartbeats"),
        pytest.param("timeouts: {operation_ms: 1001}\n", id="operations one millisecond longer than an election"),
        pytest.param("replication: {append_window_entries: 20000}\n", id="a window as long as the log kept"),
        pytest.param("durability: os\n", id="durability os"),
        pytest.param("limits: {request_body_bytes_max: 33554432}\n", id="request bodies of 32 MiB"),
    ],
)
def test_valid_edge_cases_of_settings_are_accepted(extra: str) -> None:
    assert isinstance(load_settings(GOOD + extra, "good"), ClusterSettings)


def test_same_port_on_different_hosts_is_accepted() -> None:
    text = GOOD.replace("port: 7102, metrics_port: 7202", "host: 10.0.0.2, port: 7101, metrics_port: 7201")
    assert load_settings(text, "good").nodes[1].port == 7101


def mistakes() -> Iterator[object]:
    """The cases of settings_mistakes.txt: the text of each file and its expected problems."""
    blocks = (Path(__file__).parent / "settings_mistakes.txt").read_text().split("\n## ")[1:]
    for block in blocks:
        name, *lines = block.splitlines()
        text = GOOD
        for line in lines:
            if line.startswith("~ "):
                old, new = line[2:].split(" => ")
                assert text.count(old) == 1, name
                text = text.replace(old, new)
        extra = "\n".join(line[2:] for line in lines if line.startswith("+ "))
        expected = [f"cluster.yaml:{line[2:]}" for line in lines if line.startswith("= ")]
        assert expected, name
        yield pytest.param(text + extra, expected, id=name)


@pytest.mark.parametrize(("text", "expected"), list(mistakes()))
def test_settings_mistake_is_reported_with_its_line_number(text: str, expected: list[str]) -> None:
    assert sorted(problems(text)) == sorted(expected)


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        pytest.param("nodes: 3", ["cluster.yaml:1: nodes: must be a list, not 3"], id="nodes is not a list"),
        pytest.param("nodes: []", ["cluster.yaml:1: nodes: must have at least one entry"], id="no nodes"),
        pytest.param("\n- a", ["cluster.yaml:2: expected a mapping of settings, such as `nodes: ...`"], id="a list"),
        pytest.param(
            "nodes:\n\t- a",
            ["cluster.yaml:2: not valid YAML: the line is indented with a tab; use spaces"],
            id="a tab",
        ),
        pytest.param(
            "nodes: [\n",
            ["cluster.yaml:2: not valid YAML: expected the node content, but found '<stream end>'"],
            id="an open bracket",
        ),
        pytest.param(
            "a: 1\n---\nb: 2\n",
            ["cluster.yaml:2: not valid YAML: but found another document"],
            id="two documents",
        ),
        pytest.param(
            "durability: !!python/name:os.system x",
            [
                "cluster.yaml:1: not valid YAML: could not determine a constructor for the tag "
                "'tag:yaml.org,2002:python/name:os.system'"
            ],
            id="a tag that would import",
        ),
        pytest.param(
            "a: &x [*x]", ["cluster.yaml:1: not valid YAML: nested too deeply or too large"], id="an alias to itself"
        ),
        # One brace per line, because the scanner takes quadratic time for those on the same line.
        pytest.param("{\n" * 3000, ["cluster.yaml:1: not valid YAML: nested too deeply"], id="thousands of braces"),
        pytest.param(
            "a: &a [1,1,1,1,1,1,1,1,1,1]\nb: &b [*a,*a,*a,*a,*a,*a,*a,*a,*a,*a]\n"
            "c: &c [*b,*b,*b,*b,*b,*b,*b,*b,*b,*b]\nd: &d [*c,*c,*c,*c,*c,*c,*c,*c,*c,*c]\n"
            "e: [*d,*d,*d,*d,*d,*d,*d,*d,*d,*d]\n",
            ["cluster.yaml:1: not valid YAML: nested too deeply or too large"],
            id="exponentially expanding aliases",
        ),
        pytest.param(
            "nodes: []\nrouters: 5\n",
            [
                "cluster.yaml:1: nodes: must have at least one entry",
                "cluster.yaml:2: routers: must be a list, not 5",
            ],
            id="no nodes, and routers is not a list",
        ),
    ],
)
def test_invalid_yaml_or_structure_is_reported_with_its_line_number(text: str, expected: list[str]) -> None:
    assert problems(text) == expected


def test_all_config_errors_are_reported_together_in_line_order() -> None:
    text = GOOD.replace("7102", "0").replace("id: r1", "id: R1") + "durability: x\nlimits:\n  tables_max: y\n"
    assert [line.split(": ")[0:2] for line in problems(text)] == [
        ["cluster.yaml:3", "nodes[1].port"],
        ["cluster.yaml:6", "routers[0].id"],
        ["cluster.yaml:7", "durability"],
        ["cluster.yaml:9", "limits.tables_max"],
    ]


@given(st.text(alphabet=st.sampled_from("abno:-[]{}&*!|>#\n\t 01'\"?,\\~<%@`"), max_size=80))
def test_random_text_is_refused_with_a_line_number_and_never_crashes_the_parser(text: str) -> None:
    with pytest.raises(SettingsError, match=r"^f:\d+: "):
        load_settings(text, "f", is_resolved=True)


def test_settings_cannot_be_changed_after_loading() -> None:
    settings = load_settings(GOOD, "good")
    with pytest.raises(ValueError, match="frozen"):
        settings.durability = "os"  # type: ignore[misc]


LINK = "private_links:\n  - {name: a, host: 127.0.0.1, http_port: 9000, client_ca_file: ca.pem}\n"


@pytest.mark.parametrize(
    ("text", "problem"),
    [
        (LINK.replace("9000", "8000"), "private_links[0].http_port"),
        (LINK.replace("name: a", "name: a, router: r9"), "'r9' is not one of: r1"),
        (LINK.replace("name: a", "name: a, cert_file: a.crt"), "cert_file: requires key_file"),
        (LINK + LINK.partition("\n")[2].replace("9000", "9001"), "is already the name of private_links[0]"),
    ],
)
def test_invalid_private_link_settings_are_refused_with_the_cause(text: str, problem: str) -> None:
    assert [link.name for link in load_settings(LINK, "cluster.yaml").links_of("r1")] == ["a"]
    with pytest.raises(SettingsError) as caught:
        load_settings(text, "cluster.yaml")
    assert problem in str(caught.value)


def test_settings_that_enable_encryption_stay_readable_by_the_last_release() -> None:
    written = load_settings("security: {encryption: all}", "cluster.yaml").model_dump(mode="json")
    assert written["security"].keys() == {"encryption", "root_key_file"}


def test_error_rate_without_fault_injection_is_refused() -> None:
    with pytest.raises(SettingsError, match="an error rate requires `enabled: true`"):
        load_settings("fault_injection: {write_error_rate: 0.1}", "cluster.yaml")


def test_parsing_stops_at_the_first_value_beyond_the_limit() -> None:
    (problem,) = parse("- 1\n" * 100 + "- [never closed", values_max=10).problems
    assert (problem.line, problem.reason) == (11, "not valid YAML: the file has more than 10 values")
