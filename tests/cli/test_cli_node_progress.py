"""The progress that `trizone node` shows while replicas move, and when it stops waiting."""

import itertools
from dataclasses import replace
from pathlib import Path

import pytest
from in_process_cli import run_trizone
from layouts import layout_of, survey_of
from refusals import refusal
from rich.console import Console

from cli.members.listing import node_list, node_table, notes
from cli.members.waiting import bars, lines, until_complete
from local.base.errors import CommandError
from local.clients.status_probe import NodeResponse
from local.status.node_changes import Progress, is_settled, progress
from wire import catalog_pb2 as pb

pytestmark = pytest.mark.unit

ALL_PARTITIONS = set(range(5))


def draining() -> pb.Catalog:
    """One replica of n1 has moved to n4, and a second one is moving."""
    layout = layout_of(4)
    layout.nodes[0].state = pb.NODE_DRAINING
    layout.partitions[0].replicas[0] = "n4"
    layout.partitions[1].target_replicas.extend(["n4", "n2", "n3"])
    return layout


def test_drain_progress_shows_replica_moves_and_the_running_copy() -> None:
    survey = survey_of(draining())
    survey.leaders[1].copies.add(node_id="n4", percent=40, sent_bytes=1 << 20)
    state = progress(survey, "n1", "drained", ALL_PARTITIONS)
    assert (state.is_complete, state.obstacle) == (False, "")
    assert lines("draining n1", None, state) == ["draining n1: 1 of 5 moves done", "moving partition 1 from n1 to n4"]
    assert lines("draining n1", state, progress(survey_of(draining()), "n1", "drained", ALL_PARTITIONS)) == []
    console = Console(width=120)
    with console.capture() as shown:
        console.print(bars("draining n1", state))
    overall, copy = shown.get().splitlines()
    assert "1 of 5 moves" in overall
    assert "copying, 1.0 MiB (about 40 %)" in copy
    assert notes(node_list(survey), "")[-1] == "3 moves not started yet"


def test_node_is_reported_as_drained_but_not_removed_once_its_replicas_have_moved() -> None:
    layout = draining()
    assert not is_settled(layout)
    for partition in layout.partitions:
        partition.replicas[0] = "n4"
        del partition.target_replicas[:]
    assert is_settled(layout)
    assert progress(survey_of(layout), "n1", "drained", ALL_PARTITIONS).is_complete
    assert not progress(survey_of(layout), "n1", "removed", ALL_PARTITIONS).is_complete


@pytest.mark.parametrize(
    ("silent", "leaderless", "obstacle"),
    [
        (["n1"], [], ""),
        (["n1", "n2", "n3", "n4"], [], "no node is responding"),
        ([], [0], "the catalog has no leader"),
        (["n4"], [], "node n4, which is to receive partition 1, is not responding"),
        ([], [1, 2, 3, 4], "partition 1 has no leader"),
    ],
)
def test_blocked_drain_reports_what_blocks_it(silent: list[str], leaderless: list[int], obstacle: str) -> None:
    survey = survey_of(draining(), silent=silent, leaderless=leaderless)
    assert progress(survey, "n1", "drained", ALL_PARTITIONS).obstacle == obstacle


def test_drain_is_reported_as_blocked_once_only_stalled_moves_remain() -> None:
    layout = draining()
    layout.partitions[1].is_move_stalled = True
    assert progress(survey_of(layout), "n1", "drained", ALL_PARTITIONS).obstacle == ""
    for partition in (0, 2, 3, 4):
        layout.partitions[partition].replicas[0] = "n4"
    survey = survey_of(layout)
    assert (
        progress(survey, "n1", "drained", ALL_PARTITIONS).obstacle
        == "the move of partition 1 from n1 to n4 has stalled"
    )
    assert notes(node_list(survey), "") == ["moving partition 1 from n1 to n4: stalled"]


def test_node_list_distinguishes_a_timeout_from_a_stopped_node() -> None:
    survey = survey_of(layout_of(3))
    silent = NodeResponse("n1", None, "timed out"), NodeResponse("n3", None, "no connection")
    table = node_table(node_list(replace(survey, responses=(*silent, survey.responses[1]))))
    assert list(table.columns[3].cells) == ["[red]not responding[/]", "up", "[red]down[/]"]


def test_blocked_join_drain_or_removal_reports_the_reason() -> None:
    layout = layout_of(4)
    assert progress(survey_of(layout), "n1", "drained", ALL_PARTITIONS).obstacle == "node n1 is now active"
    layout.nodes[3].state = pb.NODE_JOINING
    assert progress(survey_of(layout, silent=["n4"]), "n4", "joined", set()).obstacle == "node n4 is not responding"
    layout.nodes[3].full = True
    assert "too full to receive replicas" in progress(survey_of(layout), "n4", "joined", set()).obstacle
    layout.nodes[3].full = False
    layout.nodes[0].state, layout.nodes[3].lost = pb.NODE_LEAVING, True
    survey = survey_of(layout, silent=["n4"])
    assert progress(survey, "n1", "removed", ALL_PARTITIONS).obstacle.startswith("az-a needs another node")
    assert notes(node_list(survey), " --data x") == ["az-a needs a node: trizone node add --az az-a --data x"]
    assert survey.written_off == {"n4"}


def test_waiting_for_a_membership_change_fails_if_it_stays_blocked_too_long() -> None:
    moving = Progress(is_complete=False, running=[], planned=[], done=0, obstacle="")
    blocked = replace(moving, obstacle="the catalog has no leader")
    states = [blocked, moving, blocked, moving, blocked, replace(moving, is_complete=True)]
    assert list(until_complete(iter(states).__next__, itertools.count(step=10).__next__, "")) == states
    with pytest.raises(CommandError, match="cannot make progress: the catalog has no leader"):
        list(until_complete(lambda: blocked, itertools.count(step=10).__next__, ""))


@pytest.mark.parametrize(
    ("arguments", "reason"),
    [
        (("add", "--port", "7104"), "--port can only be used with --join"),
        (("add", "--join", "somewhere"), "expected HOST:PORT"),
        (("remove",), "missing argument NAME"),
    ],
)
def test_node_command_explains_why_its_arguments_are_invalid(
    tmp_path: Path, arguments: tuple[str, ...], reason: str
) -> None:
    assert reason in refusal(run_trizone, "node", *arguments, "--data", tmp_path).usage_message
