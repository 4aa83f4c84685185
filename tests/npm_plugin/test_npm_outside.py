"""`trizone explore` sends nothing off this machine more often than a plain run does."""

import json
import shutil
from pathlib import Path

import pytest
from outside_mock import OUTSIDE, run_with_mock
from pytest_trizone.explore.outside import SENDS_OUTSIDE

pytestmark = [
    pytest.mark.cluster,
    pytest.mark.timeout(400),
    pytest.mark.rotating("plugins/npm", "local/explore", "cli/explore.py", separate=True),
]

VITEST = ("node", "node_modules/vitest/vitest.mjs", "run")
JEST = ("node", "node_modules/jest/bin/jest.js")


@pytest.fixture
def trizone(project):
    shutil.copytree(Path(__file__).with_name("outside"), project.path / "outside")
    return lambda *words, **more: run_with_mock(["trizone", *words], project.path, project.environment | more)


@pytest.mark.parametrize("runner", [VITEST, JEST], ids=["vitest", "jest"])
def test_exploration_sends_each_message_once_and_still_explores_tests_that_use_loopback(project, trizone, runner):
    _, received = trizone("explore", "--json=found.json", "--", *runner, "outside/")
    report = json.loads((project.path / "found.json").read_text())
    assert received.pop("/emulator") > 1
    assert received == {
        **dict.fromkeys(("/direct", "/kept-alive", "/fetch", "/named", "datagram", "/before-all"), 1),
        **dict.fromkeys(("http://proxied.test/", "tunnel.test:443"), 1),
    }
    hosts = {what.partition("add --allow-hosts=")[2] for what in report["left_out"] if SENDS_OUTSIDE in what}
    assert hosts == {OUTSIDE, "named.test", "proxied.test", "tunnel.test", "program:sleep"}
    assert report["tests"] == 2
    findings = [result["test"] for result in report["results"] if result["verdict"] != "advice"]
    assert findings == ["outside/ways.test.cjs::pays"]


def test_global_setup_that_sends_makes_the_exploration_blind_until_its_host_is_allowed(trizone):
    command = (
        "explore",
        "--fault=lost-response",
        "--",
        *("env", "NODE_OPTIONS=", *JEST),
        "--preset=trizone-test",
        "--globalSetup=./outside/global.cjs",
        "ways",
        "-t",
        "pays",
    )
    ended, received = trizone(*command)
    assert (ended.returncode, received["/global-setup"], "was blind" in ended.stdout) == (1, 1, True)
    assert f"add --allow-hosts={OUTSIDE}" in ended.stdout
    ended, received = trizone(*command, OPTIONS=json.dumps({"allowHosts": [OUTSIDE]}))
    assert (received["/global-setup"], f"trizone run --allow-hosts {OUTSIDE} " in ended.stdout) == (2, True)


def test_replay_blocks_an_alert_that_its_fault_causes_and_names_the_option(trizone):
    token = "lost-response:PutItem:1@outside/ways.test.cjs::registers"
    ended, received = trizone("run", "--replay", token, "--", *JEST, "ways")
    assert (ended.returncode, received, f"add --allow-hosts={OUTSIDE}" in ended.stderr) == (1, {}, True)


def test_command_that_reports_no_tests_runs_once_and_is_then_refused(trizone):
    ended, received = trizone(
        "explore", "--seed=seed", "--", "node", "-e", "require('./outside/shop.cjs').order('direct')"
    )
    assert (ended.returncode, received, "--allow-hosts='*'" in ended.stderr) == (2, {"/direct": 1}, True)
