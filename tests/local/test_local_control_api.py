"""The control API's guards, arguments, uploads and lock, with a real HTTP server but without a cluster."""

import json
import socket
from base64 import b64encode
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from http import HTTPStatus
from http.client import HTTPConnection
from pathlib import Path
from types import SimpleNamespace

import pytest
from pytest_trizone.control import Control
from pytest_trizone.errors import InvalidUsage
from refusals import refusal, refused
from table_builder import table_definition

from local.base.errors import EXIT_USAGE, CommandError
from local.control import seeds
from local.control.controller import METHODS, Controller
from local.control.description import endpoints_of
from local.control.http import BODY_BYTES_MAX, Application, ControlServer
from local.control.serving import execute
from local.reset.layers import TableChange, applied
from local.seed.model import Seed
from local.settings.config_file import SHIPPED_CONFIG, read_settings

pytestmark = pytest.mark.integration

ROOT = {"Authorization": f"Basic {b64encode(b'key:se/cr:et').decode()}"}
JSON = ROOT | {"Content-Type": "application/json; charset=utf-8"}


@pytest.fixture(scope="module")
def api():
    calls = []

    def call(method, arguments):
        calls.append(method)
        return HTTPStatus.OK, arguments

    listener = socket.create_server(("127.0.0.1", 0))
    server = ControlServer(listener, Application(lambda *login: login == ("key", "se/cr:et"), call), None)
    server.start()
    port = listener.getsockname()[1]
    yield SimpleNamespace(port=port, calls=calls, control=Control(f"http://key:se%2Fcr%3Aet@127.0.0.1:{port}/", ""))
    server.stop()


@pytest.mark.parametrize(
    ("method", "path", "body", "headers", "status"),
    [
        ("POST", "/v1/reset", None, ROOT | {"Origin": "http://example.invalid"}, 403),
        ("POST", "/v1/reset", None, ROOT | {"Origin": "null"}, 403),
        ("GET", "/v1/reset", None, ROOT, 405),
        ("POST", "/v1/reset", b"{}", ROOT | {"Content-Type": "text/plain"}, 415),
        ("POST", "/v1/reset", b"{}", ROOT, 415),
        ("POST", "/v1/reset", None, {}, 401),
        ("POST", "/v1/lock", None, {"Authorization": "Basic \xff"}, 401),
        ("POST", "/v2/reset", None, ROOT, 404),
        ("POST", "/v1/reset", b"[]", JSON, 400),
        ("POST", "/v1/reset", b"[" * 100_000, JSON, 400),
        ("POST", "/v1/reset", None, JSON | {"Content-Length": str(BODY_BYTES_MAX + 1)}, 413),
        ("POST", "/v1/reset", None, JSON | {"Content-Length": "some"}, 411),
        ("POST", "/v1/reset", b"2\r\n{}0\r\n\r\n", JSON | {"Transfer-Encoding": "chunked"}, 400),
        ("POST", "/v1/reset", None, JSON | {"Transfer-Encoding": "gzip"}, 501),
    ],
    ids=lambda value: str(value)[:24],
)
def test_a_refused_request_has_no_effect(api, method, path, body, headers, status):
    api.calls.clear()
    with closing(HTTPConnection("127.0.0.1", api.port, timeout=30)) as connection:
        connection.request(method, path, body, headers)
        response = connection.getresponse()
        assert (response.status, response.getheader("Trizone-Control-Version")) == (status, "1")
        assert json.load(response)["error"]
    assert api.calls == []


def test_describe_call_is_given_the_host_name_used_by_the_client(api):
    assert api.control.call("describe", region="r") == {"host": "127.0.0.1", "region": "r"}


def test_errors_do_not_show_the_password(api):
    for url in (f"http://key:wrong-secret@127.0.0.1:{api.port}", "http://key:wrong-secret@host:port"):
        with pytest.raises(InvalidUsage) as raised:
            Control(url, "").call("reset")
        assert "wrong-secret" not in str(raised.value)


def test_control_api_lock_is_held_by_one_client_at_a_time(api):
    inside = []

    def take_turn(number):
        with api.control.locked():
            inside.append(number)
            api.control.call("settle")
            inside.append(number)

    with ThreadPoolExecutor(4) as pool:
        list(pool.map(take_turn, range(8)))
    assert inside[::2] == inside[1::2]


@pytest.mark.parametrize(
    ("method", "arguments", "status", "text"),
    [
        ("close", {}, 404, "unknown method 'close'"),
        ("kill", {}, 400, "node: missing"),
        ("kill", {"node": 1}, 400, "node: input should be a valid string"),
        ("heal", {"faults": 1}, 400, "faults: unexpected"),
        ("heal", {"self": 1}, 400, "self"),
        ("reset", {"region": "eu west"}, 400, "region: string should match"),
        ("reset", {"seed": "tables.json"}, 400, "seed: input should be a valid list"),
        ("requests", {"last": 10**30}, 400, "last: integer exceeds"),
        ("split", {"region": "x" * 70_000}, 400, "region: string should have at most"),
        ("reset", {"layers": [[{"region": "r", "name": "\ud800"}]]}, 400, "layers: str is not valid"),
        ("reset", {"layers": json.loads("[" * 400 + "]" * 400)}, 400, "layers: recursion limit"),
    ],
)
def test_invalid_control_argument_is_named_in_the_error(method, arguments, status, text):
    reply = execute(SimpleNamespace(reload=lambda: None, reset_error=None), method, arguments)
    assert (reply[0], text in reply[1]["error"]) == (status, True), reply


def test_error_of_a_reset_that_has_already_returned_is_reported_by_later_methods():
    def finish():
        raise CommandError("cannot reset the cluster")

    controller = SimpleNamespace(_is_resetting=True, _resetter=SimpleNamespace(finish=finish))
    Controller.finish_reset(controller)
    for method in ("settle", "repair"):
        assert execute(controller, method, {}) == (503, {"error": "cannot reset the cluster", "hint": ""})


def test_every_method_is_documented():
    page = (Path(__file__).parents[2] / "docs" / "testing" / "control_api.md").read_text()
    assert [method for method in METHODS if f"`{method}`" not in page] == []


@pytest.mark.parametrize(
    "seed",
    [
        ["/tables.json"],
        [{"../a.json": ""}],
        [{"/a.json": ""}],
        [{"a\0": ""}],
        [{"a": "?"}],
        [{"a": "", "a/b": ""}],
        [{}],
        [{"path": "../..", "files": {"a": ""}}],
        [{"path": "a", "files": {"../a": ""}}],
        [{"a": {"b": ""}}],
    ],
)
def test_upload_with_an_unsafe_or_invalid_path_is_refused(tmp_path, seed):
    for _ in range(2):
        with refused(EXIT_USAGE):
            seeds.store(seed, tmp_path / "seed", takes_paths=False)
    assert {path.name for path in tmp_path.iterdir()} <= {"seed"}


@pytest.mark.parametrize(
    ("element", "cause"),
    [
        ({"x" * 300: ""}, "too long"),
        ({"\u65e5" * 100: ""}, "too long"),
        ({"d/" * 1500 + "a.json": ""}, "too long"),
        ({"path": "\ud800", "files": {"a": ""}}, "invalid character"),
        ("/a\0", "invalid character"),
    ],
)
def test_seed_file_name_that_is_too_long_or_has_invalid_characters_is_a_usage_error(tmp_path, element, cause):
    assert cause in refusal(seeds.store, [element], tmp_path, takes_paths=True).usage_message


def test_malformed_item_in_seed_data_is_a_usage_error():
    request = json.loads((Path(__file__).with_name("seeds") / "create_table.json").read_text())
    item = {key["AttributeName"]: 1 for key in request["KeySchema"]}
    change = TableChange(region="r", name=request["TableName"], settings={"request": request}, put=[item])
    assert refusal(applied, Seed(), "r", [[change]]).code == EXIT_USAGE


def test_new_seed_upload_replaces_the_previous_upload(tmp_path):
    def table(name):
        return json.dumps(table_definition(name))

    for name in ("first", "second"):
        source = seeds.store([{"d/t.json": b64encode(table(name).encode()).decode()}], tmp_path, takes_paths=False)
    with pytest.raises(CommandError):
        seeds.store([{"t.json": "!!"}], tmp_path, takes_paths=False)
    seeds.keep_only(source.paths, tmp_path)
    (file,) = tmp_path.rglob("t.json")
    seed = seeds.seed_in(source)
    assert seeds.seed_in(source) is seed
    file.write_text(table("a-third"))
    assert [seeded.name for seeded in seeds.seed_in(source).tables] == ["a-third"]


def test_api_advertises_endpoint_urls_that_the_client_can_reach():
    local = read_settings(SHIPPED_CONFIG)
    public = local.model_copy(update={"routers": (local.routers[0].model_copy(update={"listen_host": "::"}),)})
    assert endpoints_of({"": local}, "db", ()) == {"": ["http://127.0.0.1:8000"]}
    assert endpoints_of({"": public}, "db", ()) == {"": ["http://db:8000"]}
    assert endpoints_of({"a": public, "b": public}, "db", ["x/", "y"]) == {"a": ["x"], "b": ["y"]}
    with pytest.raises(CommandError, match="one URL for each router"):
        endpoints_of({"": public}, "db", ["x", "y"])
