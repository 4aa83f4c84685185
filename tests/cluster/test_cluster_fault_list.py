"""The one list of active faults on real processes: `status`, `fault list` and the console show and heal every kind."""

import json
import re
import shlex
import subprocess
from collections.abc import Callable
from pathlib import Path
from urllib.error import HTTPError
from urllib.request import Request, urlopen

import pytest
from console_snapshots import console_snapshot
from in_process_cli import run_trizone
from table_builder import create_table

from local.data_dir.folder import ClusterFolder
from testbed.harness.cluster import LocalCluster
from testbed.harness.waiting import wait_until
from topology.base.faults import FAULTS, Fault
from topology.status.faults import DELAYS

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(180)]

WAIT_S = 30


class Views:
    """The three views of a cluster's faults, each as sentences without the time left."""

    def __init__(self, cluster: LocalCluster) -> None:
        self.cluster = cluster
        self.console = cluster.settings.routers[0].console

    def run(self, words: str):
        return run_trizone(*shlex.split(words), "--data", self.cluster.data)

    def snapshot(self):
        return console_snapshot(self.cluster)

    def read(self) -> list[list[str]]:
        sentence = r"(.*) \((?:\d+ s left|until healed)\)$"
        return [
            re.findall(f"(?m)^fault: {sentence}", self.run("status").out),
            re.findall(f"(?m)^{sentence}", self.run("fault list").out),
            [fault["text"] for fault in self.snapshot()["active_faults"]],
        ]

    def wait_for(self, *choices: list[str]) -> None:
        expected = [[sorted(texts)] * 3 for texts in choices]
        seen = []

        def agree() -> bool:
            seen[:] = map(sorted, self.read())
            return seen in expected

        try:
            wait_until(agree, timeout_s=WAIT_S, what="the views agree")
        finally:
            print(seen)

    def inject(self, words: str) -> str:
        result = self.run(words)
        assert result.code == 0, result
        return re.sub(r" \((\d+ s left|until healed)\)$", "", result.out.splitlines()[0])

    def clear(self) -> subprocess.CompletedProcess[str]:
        return self.cluster.command("fault", "clear")

    def heal_all(self) -> dict[str, str]:
        return self.post({"action": "heal-all"})

    def post(self, request: dict[str, str]) -> dict[str, str]:
        with urlopen(self.console + "api/token") as response:
            headers = {"X-Trizone-Console": json.load(response)["token"]}
        headers["X-Trizone-Fault-Token"] = ClusterFolder(self.cluster.data).fault_token()
        with urlopen(Request(self.console + "api/faults", json.dumps(request).encode(), headers)) as response:
            return {name: why for name, why in json.load(response)["nodes"].items() if why}

    def require_clean(self) -> None:
        assert self.run("fault list").out == "no active faults\n"
        self.wait_for([])
        wait_until(lambda: self.run("status").code == 0, timeout_s=WAIT_S, what="a healthy cluster")


@pytest.fixture(scope="module")
def views(make_cluster: Callable[..., LocalCluster]) -> Views:
    cluster = make_cluster(routers=2, overrides={"fault_injection": {"enabled": True}})
    # The console restarts processes only in a directory of `trizone up`, which it recognizes by this file.
    (cluster.data / "lock").touch()
    for region in ("us-east-1", "us-west-1"):
        create_table(cluster.dynamodb(region=region), "things")
    return Views(cluster)


def test_console_refuses_a_fault_that_is_given_as_an_action(views: Views) -> None:
    with pytest.raises(HTTPError) as refusal:
        views.post({"action": "kill", "target": "n1"})
    with refusal.value as response:
        assert response.code == 400
        assert "unknown action 'kill'; expected restart or heal-all" in json.load(response)["error"]
    views.require_clean()


def command_of(fault: Fault) -> str:
    """The fault's example, made to last as long as it can."""
    length = "ms" if fault.acts_once else "for"
    longest = [f"--{one.name} {one.maximum}" for one in fault.parameters if one.name == length]
    return " ".join(("fault", fault.name, fault.example, *longest))


@pytest.mark.parametrize(
    "command", [*map(command_of, FAULTS), *(f"{kind.replace('-', ' ')} 500" for kind in DELAYS)], ids=str
)
def test_every_kind_of_fault_is_in_all_three_views_until_it_is_cleared(views: Views, command: str) -> None:
    fault = next((one for one in FAULTS if command == command_of(one)), None)
    text = views.inject(command)
    if fault and fault.stops_node:
        views.wait_for([text], ["node n1 is down"])
    # A fault that is over at once is listed for only a second.
    elif not (fault and fault.acts_once and "--ms" not in command):
        views.wait_for([text])
        assert views.snapshot()["needs_attention"]
    assert (cleared := views.clear()).returncode == 0, cleared.stderr
    views.require_clean()


@pytest.mark.parametrize("healer", ["command", "console"])
def test_all_faults_are_healed_together(views: Views, healer: str) -> None:
    commands = [*(f"{kind.replace('-', ' ')} 500" for kind in DELAYS), "fault request throttle --count 0"]
    texts = [*map(views.inject, commands), "the link between us-east-1 and us-west-1 is paused"]
    views.inject("region pause us-east-1 us-west-1")
    status = views.run("status")
    assert (status.code, "r1 fails every write because of a request fault" in status.out) == (1, True)
    assert status.out.count("us-west-1 is paused") == 1
    wait_until(lambda: not views.snapshot()["takes_writes"], timeout_s=WAIT_S, what="the console agrees")
    # The paused node keeps this rule, and cannot report it.
    views.inject("fault clock n3 --drift-ppm 10")
    texts += [views.inject("fault pause n3 --for 60"), views.inject("fault kill n2"), "router r2 is down"]
    views.inject("kill r2")
    views.wait_for(texts)
    assert 0 < next(one["ms_left"] for one in views.snapshot()["active_faults"] if one["kind"] == "pause") < 60_000
    doctor = views.run("doctor")
    assert (doctor.code, "node n2 is down" in doctor.out, "ok       processes" in doctor.out) == (1, True, False)
    if healer == "console":
        assert views.heal_all() == {}
    else:
        assert {f"healed: {text}" for text in texts} <= set(views.clear().stdout.splitlines())
    views.require_clean()


def test_healing_names_a_node_that_it_cannot_start(views: Views, tmp_path: Path) -> None:
    views.inject("fault pause n2")
    views.inject("fault kill n2")
    views.inject("fault slow-disk n1 --ms 5")
    # Without a log, the node seems to run on another machine.
    log = ClusterFolder(views.cluster.data).log_path("n2")
    log.rename(tmp_path / "log")
    cleared = views.clear()
    assert (cleared.returncode, "node n2 is down: start it where it runs" in cleared.stderr) == (1, True)
    assert "healed: node n1 takes 5 ms longer for every disk sync" in cleared.stdout
    assert list(views.heal_all()) == ["n2"]
    (tmp_path / "log").rename(log)
    assert views.clear().returncode == 0
    views.require_clean()


def test_clearing_one_node_heals_both_ends_of_its_links_and_nothing_else(views: Views) -> None:
    cut, other = views.inject("fault cut n1 n2"), views.inject("fault slow-disk n2 --ms 5")
    assert views.run("fault clear n1").out == f"healed: {cut}\ncleared faults on: n1\n"
    views.wait_for([other])
    assert views.heal_all() == {}


def test_the_views_follow_changes_of_the_members(views: Views) -> None:
    for words in ("router add", "router remove r2", "node add --az az-a", "node drain n4"):
        assert (done := views.cluster.command(*words.split())).returncode == 0, done.stderr
    views.wait_for([])
    for heal in (views.clear, views.heal_all):
        views.inject("kill r3")
        views.wait_for([views.inject("fault pause n4 --for 60"), "router r3 is down"])
        heal()
        views.require_clean()
