"""A held message is released once a completed sync covers its batch. Messages keep their order."""

import pytest

from node.hosting.durability import Durability

pytestmark = pytest.mark.unit


def run_steps(steps: str) -> list[str]:
    """Run the steps, and return the messages released by each step that released any (`-` for a sync that did not).

    `j` changes the journal, `w` writes the batch, `s` starts a sync and `e` ends it. Any other letter is a message,
    which is sent immediately unless it must be held.
    """
    durability: Durability[str] = Durability()
    released: list[str] = []
    for step in steps:
        if step == "j":
            durability.journal_changed()
        elif step == "w":
            durability.batch_written()
        elif step == "s":
            durability.start_sync()
        elif step == "e":
            released.append("".join(durability.sync_ended()) or "-")
        elif durability.must_hold:
            durability.hold(step)
        else:
            released.append(step)
    return released


@pytest.mark.parametrize(
    ("steps", "released"),
    [
        pytest.param("A", ["A"], id="sent at once if the journal is unchanged"),
        pytest.param("jAwse", ["A"], id="held until its batch is synced"),
        pytest.param("jwAse", ["A"], id="held if its batch is written but not synced"),
        pytest.param("jwsAe", ["A"], id="a running sync covers an earlier batch"),
        pytest.param("jwsjAwe", ["-"], id="a running sync does not cover a later batch"),
        pytest.param("jwsjAwese", ["-", "A"], id="the next sync covers a later batch"),
        pytest.param("jwsjAese", ["-", "-"], id="no sync covers an unwritten batch"),
        pytest.param("jAwsjBwCese", ["A", "BC"], id="released in order, each by the sync of its batch"),
        pytest.param("jwseA", ["-", "A"], id="sent at once after the sync"),
        pytest.param("wA", ["A"], id="a batch without journal changes holds nothing"),
        pytest.param("jwswAe", ["A"], id="a batch without journal changes needs no further sync"),
    ],
)
def test_outgoing_message_is_held_until_its_write_batch_is_fsynced(steps: str, released: list[str]) -> None:
    assert run_steps(steps) == released


def test_fsync_starts_only_when_there_are_unsynced_writes_and_no_fsync_is_running() -> None:
    durability: Durability[str] = Durability()
    assert not durability.start_sync()
    durability.journal_changed()
    assert not durability.start_sync()
    durability.batch_written()
    assert durability.start_sync()
    durability.journal_changed()
    durability.batch_written()
    assert not durability.start_sync()
    durability.sync_ended()
    assert durability.start_sync()
    durability.sync_ended()
    assert not durability.start_sync()


def test_message_does_not_wait_for_an_unnecessary_second_fsync() -> None:
    durability: Durability[str] = Durability()
    durability.journal_changed()
    durability.batch_written()
    assert durability.start_sync()
    durability.hold("A")
    assert durability.sync_ended() == ["A"]
    assert not durability.start_sync()


def test_messages_waiting_for_a_disk_sync_are_counted() -> None:
    durability: Durability[str] = Durability()
    durability.journal_changed()
    for name in "ABC":
        durability.hold(name)
    assert len(durability) == 3
    durability.batch_written()
    durability.start_sync()
    durability.sync_ended()
    assert len(durability) == 0


def test_messages_waiting_for_a_disk_sync_are_dropped_when_their_raft_group_is_removed() -> None:
    durability: Durability[str] = Durability()
    durability.journal_changed()
    for name in ("gone 1", "here", "gone 2"):
        durability.hold(name)
    durability.revise(lambda held: None if held.startswith("gone") else held)
    durability.batch_written()
    durability.start_sync()
    assert durability.sync_ended() == ["here"]
