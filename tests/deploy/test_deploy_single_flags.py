"""The single container's command line, and the settings that follow from it."""

import json
import shlex
from pathlib import Path

import pytest
from refusals import refusal, refused

from deploy.single.flags import parse, usage
from deploy.single.settings import default_control_port, like_dynamodb_local, opened, with_file_values
from local.base.errors import CommandError
from local.settings.config_file import SHIPPED_CONFIG, read_settings
from local.settings.region_layout import connected
from local.settings.resolve import with_ports
from local.start.options import StartOptions
from topology.settings.loader import load_settings

pytestmark = pytest.mark.unit

JAR = "-jar DynamoDBLocal.jar"
DEFAULT = load_settings("", "cluster.yaml")
CLOSED = with_ports(DEFAULT, {"r1.http_port": 20000, "r1.grpc_port": 20001, "r1.metrics_port": 20002})


@pytest.mark.parametrize(
    ("command", "db_path", "shared_db", "port"),
    [
        ("", None, False, None),
        (JAR, ".", False, None),
        (f"{JAR} -sharedDb", ".", True, None),
        (f"{JAR} -inMemory", None, False, None),
        (f"{JAR} -sharedDb -dbPath ./data", "data", True, None),
        ("-jar ./DynamoDBLocal.jar -port 4569 -sharedDb -inMemory", None, True, 4569),
        ("-jar /home/dynamodblocal/DynamoDBLocal.jar --sharedDb --dbPath=/data/ --port=9000", "/data", True, 9000),
        ("-Djava.library.path=./DynamoDBLocal_lib -jar -Xmx1G DynamoDBLocal.jar -dbPath .", ".", False, None),
        ("-sharedDb --http-port 8001", None, True, 8001),
    ],
)
def test_common_dynamodb_local_command_lines_are_supported(command, db_path, shared_db, port) -> None:
    launch = parse(shlex.split(command))
    assert (launch.action, launch.shared_db, launch.options.http_port) == ("serve", shared_db, port)
    assert launch.db_path == (db_path and Path(db_path))


def test_default_command_of_the_image_is_temporary_unless_the_variable_names_a_directory() -> None:
    dockerfile = (Path(__file__).parents[2] / "deploy" / "Dockerfile").read_text()
    command = json.loads(dockerfile.partition('ENTRYPOINT ["java"]')[2].partition("\nCMD ")[2].splitlines()[0])
    assert (parse(command).db_path, parse(command, "-dbPath data").db_path) == (None, Path("data"))


def test_each_ignored_dynamodb_local_flag_is_reported_once() -> None:
    flags = ["-Xmx1G", "-delayTransientStatuses", "-disableTelemetry", "-optimizeDbBeforeStartup"]
    launch = parse(shlex.split(f"-Xmx1G {JAR} -cors '*' {' '.join(flags[1:])} -disableTelemetry -sharedDb"))
    assert [note.partition(" has no effect: ")[0] for note in launch.notes] == flags
    assert all(flag in usage() for flag in flags[1:])


def test_cors_lists_the_allowed_origins_and_refuses_other_text() -> None:
    assert parse(["-cors", "https://a.example, b.example"]).allowed_origins == ("https://a.example", "b.example")
    with pytest.raises(CommandError, match="-cors must be"):
        parse(["-cors", "https://a.example/login"])


def test_command_line_flags_are_merged_with_environment_flags_and_take_precedence() -> None:
    variable = "--seed '/my seed' -port 1 --secure --partitions 4 --regions a,b --seed-parameter Stage=a=b"
    launch = parse(
        shlex.split(
            "--seed /more -port 2 --no-secure --dax --durability sync --fault-injection --account-id 111122223333"
        ),
        variable,
    )
    assert launch.options == StartOptions(
        http_port=2,
        regions="a,b",
        fault_injection=True,
        secure=False,
        dax=True,
        partitions=4,
        durability="sync",
        account_id="111122223333",
        seeds=(Path("/my seed"), Path("/more")),
        seed_parameters=("Stage=a=b",),
    )


@pytest.mark.parametrize(("flag", "action"), [("-help", "help"), ("--help", "help"), ("-version", "version")])
def test_help_and_version_start_nothing(flag: str, action: str) -> None:
    assert parse([*JAR.split(), flag]).action == action


@pytest.mark.parametrize(
    ("command", "variable", "message"),
    [
        ("-shareDb", "", 'unknown option -shareDb; did you mean "-sharedDb"?'),
        ("-DbPath=./data", "", "unknown option -DbPath"),
        ("-jar other.jar", "", "unexpected argument 'other.jar'"),
        ("-dbPath -sharedDb", "", "-dbPath needs a value"),
        ("-dbPath ''", "", "-dbPath needs a value"),
        ("-port", "", "-port needs a value"),
        ("-port 0", "", "-port must be a number from 1 to 65535, not '0'"),
        ("-port ８０００", "", "-port must be a number"),
        ("--durability fast", "", "--durability must be sync or os"),
        ("-sharedDb=false", "", "-sharedDb does not take a value"),
        ("-inMemory", "-dbPath data", "-inMemory cannot be combined with -dbPath"),
        (JAR, "--control-port 9000", "--control-port needs -inMemory"),
        ("-sharedDb --regions a,b", "", "-sharedDb cannot be combined with --regions"),
        ("", "--seed 'open", "cannot read TRIZONE_OPTIONS: no closing quotation"),
    ],
)
def test_invalid_argument_is_named_in_a_usage_error(command: str, variable: str, message: str) -> None:
    assert refusal(parse, shlex.split(command), variable).usage_message.startswith(message)


def test_settings_file_overrides_defaults_and_flags_override_the_file() -> None:
    settings = load_settings("partitions: {count: 3}\ndynamodb_local: {reject_ping: false}", "cluster.yaml")
    assert with_file_values(StartOptions(), settings).partitions is None
    options = with_file_values(StartOptions(config=Path("cluster.yaml")), settings)
    assert (options.partitions, options.durability) == (3, None)
    assert with_file_values(StartOptions(config=Path("cluster.yaml"), partitions=2), settings).partitions == 2
    section = like_dynamodb_local(settings, shared_db=True).dynamodb_local
    assert (section.shared_db, section.reject_ping) == (True, False)
    section = like_dynamodb_local(DEFAULT, shared_db=False).dynamodb_local
    assert (section.shared_db, section.reject_ping) == (False, True)


def ports(settings) -> tuple[int, int, int]:
    [router] = settings.routers
    return router.http_port, router.grpc_port, router.metrics_port


def test_container_exposes_router_ports_but_keeps_storage_nodes_on_loopback() -> None:
    closed = connected({"east": CLOSED, "west": CLOSED}, "0123456789abcdef")
    clusters = opened(closed, DEFAULT.routers[0], "::", lambda _host, _port: True)
    assert [ports(settings) for settings in clusters.values()] == [(8000, 8100, 7211), (8001, 8101, 7212)]
    east = clusters["east"]
    assert [process.bind_host for process in (*east.routers, *east.nodes)] == ["::", *["127.0.0.1"] * 3]
    assert (east.regions.others[0].routers, east.regions.token) == (("127.0.0.1:8101",), "0123456789abcdef")


def test_container_picks_a_free_port_for_any_busy_port_except_http() -> None:
    first = DEFAULT.routers[0].model_copy(update={"http_port": 8100})
    assert ports(opened({"": CLOSED}, first, "::", lambda _host, port: port != 7211)[""]) == (8100, 20001, 20002)
    with refused(message_part="port 8100 is not available"):
        opened({"": CLOSED}, first, "::", lambda _host, port: port != 8100)


@pytest.mark.parametrize(
    ("http_port", "routers", "is_unused", "expected"),
    [(8000, 1, True, 8999), (8000, 1, False, 0), (8999, 1, True, 0), (8998, 1, True, 8999), (8998, 2, True, 0)],
)
def test_control_api_uses_its_default_port_only_if_the_port_is_available(http_port, routers, is_unused, expected):
    first = read_settings(SHIPPED_CONFIG).routers[0].model_copy(update={"http_port": http_port})
    assert default_control_port(first, routers, is_unused) == expected


def test_repeated_regions_accumulate_and_replace_those_of_the_variable() -> None:
    assert parse(["--regions", "a,b", "--regions", "b,c"], "--regions x,y").options.regions == "a,b,c"


def test_error_rate_enables_fault_injection_and_must_be_a_share() -> None:
    options = parse(["--read-error-rate", "0.1"], "--write-error-rate=1").options
    assert options.fault_settings == {"enabled": True, "read_error_rate": 0.1, "write_error_rate": 1}
    for text in ("10", "1.5", "nan", "0,1", "10%"):
        assert "must be a number from 0 to 1" in refusal(parse, ["--read-error-rate", text]).usage_message
