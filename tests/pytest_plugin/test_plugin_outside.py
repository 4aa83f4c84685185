"""An exploration sends nothing off this machine more often than a plain run does."""

import json
import os
import shutil
import sysconfig
from contextlib import closing
from pathlib import Path

import pytest
from outside_mock import OUTSIDE, run_with_mock
from pytest_trizone.errors import InvalidUsage
from pytest_trizone.explore.firewall import is_allowed, programs_in, proxied_to
from pytest_trizone.explore.outside import SENDS_OUTSIDE, Gate, hosts_in, own_hosts
from pytest_trizone.explore.runs import Run
from pytest_trizone.request_log import Request

EXPLORE = ("--trizone-explore", "--trizone-json=found.json")


@pytest.fixture
def run_pytest(tmp_path):
    project = shutil.copytree(Path(__file__).with_name("outside_project"), tmp_path / "project")
    (project / "as_conftest.py").rename(project / "conftest.py")
    environment = {name: value for name, value in os.environ.items() if not name.startswith(("AWS_", "PYTEST_"))}
    environment["PATH"] = f"{sysconfig.get_path('scripts')}:{os.environ['PATH']}"

    def run(*options):
        ended, received = run_with_mock(["pytest", *options], project, environment)
        return ended, received, json.loads((project / "found.json").read_text()) if EXPLORE[0] in options else None

    return run


@pytest.mark.cluster
def test_exploration_sends_each_message_once_and_still_explores_tests_that_use_loopback(run_pytest):
    ended, received, report = run_pytest(*EXPLORE)
    assert "14 passed" in ended.stdout
    assert received.pop("/emulator") > 1
    # The process of the stream function imports the application too.
    assert received == {
        **dict.fromkeys(("/direct", "/thread", "/asyncio", "datagram", "/kept-alive", "/tunneled"), 1),
        **dict.fromkeys(("http://proxied.test/", "/module-fixture", "/teardown", "/function"), 1),
        **dict.fromkeys(("/import", "tunnel.test:443", "/tunneled-at-import"), 2),
    }
    refused = {
        (what.split()[0], what.partition("add -o trizone_allow_hosts=")[2]): count
        for what, count in report["left_out"].items()
        if SENDS_OUTSIDE in what
    }
    assert refused.pop(("reruns", OUTSIDE)) >= 1
    assert refused == {
        ("tests", OUTSIDE): 8,
        ("tests", "proxied.test"): 1,
        ("tests", "tunnel.test"): 1,
        ("tests", "program:timeit"): 1,
        ("tests", f"{OUTSIDE},tunnel.test"): 1,
    }
    findings = [result["test"] for result in report["results"] if result["verdict"] != "advice"]
    assert findings == ["case_notifier.py::test_pay"]


@pytest.mark.cluster
def test_exploration_that_leaves_out_every_test_fails_until_the_host_is_allowed(run_pytest):
    ended, _, report = run_pytest(*EXPLORE, "-k", "direct")
    assert (ended.returncode, SENDS_OUTSIDE in report["blind"]) == (1, True)
    _, received, report = run_pytest(*EXPLORE, "-k", "direct", "-o", f"trizone_allow_hosts={OUTSIDE}")
    assert (report["blind"], received["/direct"] > 1) == (None, True)


@pytest.mark.cluster
def test_replay_blocks_an_alert_that_its_fault_causes_and_names_the_option(run_pytest):
    ended, received, _ = run_pytest("-k", "register", "--trizone-replay=lost-response:PutItem:1")
    assert (ended.returncode, "/alert" in received) == (1, False)
    assert f"add -o trizone_allow_hosts={OUTSIDE}" in ended.stdout


@pytest.mark.unit
@pytest.mark.parametrize(
    ("data", "target"),
    [
        (b"CONNECT a.test:443 HTTP/1.1\r\n", ("a.test", 443)),
        (b"POST http://user:secret@[2001:db8::1]/hook?a=b HTTP/1.1\r\n", ("2001:db8::1", 80)),
        (b"\x05\x01\x00\x03\x06a.test\x01\xbb", ("a.test", 443)),
        (b"\x05\x01\x00\x01\xc0\x00\x02\x01\x00\x50", (OUTSIDE, 80)),
        (b"GET /?next=http://a.test/ HTTP/1.1\r\n", None),
    ],
)
def test_request_to_a_proxy_shows_its_target(data, target):
    assert proxied_to(data) == target


@pytest.mark.unit
@pytest.mark.parametrize(
    ("command", "programs"),
    [
        ([Path("/a b/curl"), "a;b"], ["curl"]),
        (["/bin/python3", "-P", "-m", "moto.server"], ["moto.server"]),
        ("moto_server -p 5000 >log 2>&1 &", ["moto_server"]),
        (["/bin/sh", "-c", "docker ps && curl $(hostname)"], ["docker", "curl", "hostname"]),
    ],
)
def test_every_program_of_a_command_is_named(command, programs):
    assert programs_in(command) == programs


@pytest.mark.unit
@pytest.mark.parametrize(
    ("name", "expected"),
    [("db.test:8999", True), ("db.test:80", False), ("bucket.s3.test:4566", True), ("aws.test:443", False)],
)
def test_only_the_ports_of_the_cluster_and_of_other_services_are_allowed(name, expected):
    environment = {
        "TRIZONE_CONTROL_URL": "http://root:secret@db.test:8999",
        "TRIZONE_OTHER_SERVICES": "http://s3.test:4566/",
        "AWS_ENDPOINT_URL": "https://aws.test:443",
    }
    assert is_allowed([name], own_hosts(environment)) is expected


@pytest.mark.unit
def test_url_in_place_of_a_host_is_refused():
    assert hosts_in(["a.test,*.b.test:443", "program:git"], "option") == ["a.test", "*.b.test:443", "program:git"]
    with pytest.raises(InvalidUsage, match="option takes names"):
        hosts_in(["https://a.test"], "option")


@pytest.mark.unit
def test_run_whose_requests_come_from_an_unknown_process_is_left_out_unless_that_is_allowed():
    run = Run([Request(operation="PutItem", keys=[{"table": "t"}])])
    with closing(Gate("--allow-hosts=")) as gate:
        assert gate.marked(run, ()).obstacle.endswith("add --allow-hosts=program:unknown")
        gate.allow(["*"])
        assert gate.marked(run, ()) == run
