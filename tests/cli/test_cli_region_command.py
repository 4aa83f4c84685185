"""`trizone region` on two real clusters: a paused link, replication lag and a lost region."""

import json
from pathlib import Path
from typing import Any
from urllib.request import urlopen

import pytest
from in_process_cli import CommandResult, run_trizone
from refusals import refusal
from table_builder import create_table

from cli.regions.commands import delay_ms_of
from local.data_dir.folder import ClusterFolder
from testbed.harness.regions import running_regions
from testbed.harness.waiting import wait_until

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(300), pytest.mark.rotating("cli")]

EAST, WEST = "us-east-1", "us-west-1"


def test_replication_delay_is_parsed_as_milliseconds_by_default() -> None:
    assert [delay_ms_of(text) for text in ("0", "250", "250ms", "1.005s", "60s")] == [0, 250, 250, 1005, 60_000]


@pytest.mark.parametrize("text", ["", "1.5", "61s", "60001", "1m", "nan"])
def test_invalid_delay_is_refused_before_any_region_is_contacted(text: str, tmp_path: Path) -> None:
    error = refusal(run_trizone, "region", "delay", EAST, WEST, text, "--data", tmp_path)
    assert "expected 0 to 60s" in error.usage_message


def test_region_command_shows_paused_replication_and_lost_regions(tmp_path: Path) -> None:
    root = ClusterFolder(tmp_path / "world")

    def region(*arguments: str) -> CommandResult:
        return run_trizone("region", "--data", root.path, *arguments)

    def shown(part: str) -> Any:
        return json.loads(region("--json").out)[part]

    def wait_for_pairs(state: str, *, is_behind: bool) -> None:
        def has_state() -> bool:
            return [(pair["state"], bool(pair["lag_ms"])) for pair in shown("pairs")][:1] == [(state, is_behind)]

        wait_until(has_state, timeout_s=90, what=f"the link from {EAST} to be {state}")

    def metrics() -> str:
        with urlopen(f"http://127.0.0.1:{regions[EAST].settings.routers[0].metrics_port}/metrics") as response:
            return str(response.read().decode())

    with running_regions(tmp_path, (EAST, WEST), overrides={"partitions": {"count": 1}}) as regions:
        root.path.mkdir()
        for name in (EAST, WEST):
            root.region(name).path.symlink_to(regions[name].data)
        root.remember_regions([EAST, WEST])
        assert "no global table" in region().out
        assert "trizone_region_lag" not in metrics()
        assert [region("pause", WEST, other).code for other in (WEST, "us-eats-1", "East")] == [2, 2, 2]

        east = regions.dynamodb(EAST, retries=True)
        create_table(east, "Hits")
        east.update_table(TableName="Hits", ReplicaUpdates=[{"Create": {"RegionName": WEST}}])
        wait_for_pairs("replicating", is_behind=False)
        assert region("pause", WEST, EAST).code == 0
        assert "is paused, delayed by 20 ms each way" in region("delay", EAST, WEST, "20ms").out
        east.put_item(TableName="Hits", Item={"pk": {"S": "held back"}})
        wait_for_pairs("paused", is_behind=True)
        line = f'trizone_region_lag_seconds{{source="{EAST}",table="Hits",target="{WEST}"}}'
        wait_until(lambda: line in metrics(), timeout_s=30, what="the lag metric")

        link = {"first": EAST, "second": WEST, "delay_ms": 20, "is_paused": False, "is_uneven": False}
        assert json.loads(region("resume", EAST, WEST, "--json").out) == {"link": link, "missed": {}}
        wait_for_pairs("replicating", is_behind=False)

        regions.kill(EAST)
        wait_for_pairs("lost", is_behind=False)
        listed, changed = region("list"), region("delay", EAST, WEST, "0")
        assert (listed.code, "lost: " in listed.out, "unknown" in listed.out) == (1, True, True)
        assert f"warning: region {EAST} is lost" in run_trizone("status", "--data", regions[WEST].data).out
        assert (changed.code, f"retry when {EAST} is reachable" in changed.err) == (1, True)
        assert shown("links") == []
