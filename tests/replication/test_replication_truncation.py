"""How much of its log a leader keeps for a follower that is catching up."""

from dataclasses import replace

import pytest

from replication.group import ReplicationSettings
from replication.log.records import LOG_KEY, checksum_of
from replication.messages import Kind
from replication.ports import Family
from replication.raft.snapshot import SNAPSHOT_STALL_S
from replication.raft.truncation import entries_to_drop
from simulation.scripted.lone import Lone

pytestmark = pytest.mark.unit

SETTINGS = ReplicationSettings(log_entries_kept=16, log_bytes_kept=1000)


class Log(list):
    first_index = 1

    def __init__(self, entries: int, payload_bytes: int) -> None:
        super().__init__(range(entries))
        self.payload_bytes = payload_bytes


@pytest.mark.parametrize(
    ("entries", "payload_bytes", "is_kept"),
    [(256, 8000, True), (257, 8000, False), (256, 8001, False)],
    ids=["nearly caught up", "too many entries", "too large"],
)
def test_short_log_limit_does_not_force_a_close_follower_to_take_a_snapshot(entries, payload_bytes, is_kept) -> None:
    """Under load, the follower would otherwise need one snapshot after another."""
    log = Log(entries, payload_bytes)
    assert (entries_to_drop(log, SETTINGS, applied_index=entries, absent=[], present=[1]) == 0) is is_kept
    assert entries_to_drop(log, SETTINGS, applied_index=entries, absent=[1], present=[]) > 0


# ---------------------------------------------------------------------------------------------- during a snapshot
def payload(index: int) -> bytes:
    return b"%500d" % index


def write(lone: Lone, count: int) -> None:
    for _ in range(count):
        lone.replica.propose(payload(lone.replica.journal.last_index + 1), lambda *_: None)
        lone.sync()
        lone.acknowledge()


def stored_below_log(lone: Lone) -> int:
    lone.store.write_batch()
    end = LOG_KEY.pack(1, lone.replica.journal.first_index + 1)
    return len(list(lone.store.scan(Family.LOG, LOG_KEY.pack(1, 0), end)))


def to_follower(lone: Lone) -> list:
    sent = [message for target, message, _ in lone.sent if target == "n3"]
    lone.sent.clear()
    return sent


def heartbeat(lone: Lone) -> None:
    lone.acknowledge()
    lone.tick(SETTINGS.heartbeat_s * 1.1)


@pytest.fixture
def copying() -> Lone:
    """A leader that has written seven times its memory limit while n3 has not acknowledged a snapshot."""
    lone = Lone(settings=replace(SETTINGS, append_bytes_max=2000, append_window_bytes=4000))
    term = lone.elect()
    write(lone, 30)
    lone.receive(Kind.APPEND_REJECTED, term, "n3", index=lone.replica.journal.last_index, retry_index=2)
    heartbeat(lone)
    (chunk,) = [message for message in to_follower(lone) if message.kind is Kind.SNAPSHOT_CHUNK]
    lone.snapshot_index = chunk.index
    write(lone, 110)
    assert lone.replica.journal.first_index > chunk.index
    assert lone.replica.journal.payload_bytes <= 8 * SETTINGS.log_bytes_kept
    return lone


def test_follower_gets_the_writes_that_outran_its_snapshot_from_disk(copying: Lone) -> None:
    index, journal = copying.snapshot_index, copying.replica.journal
    copying.sent.clear()
    while index < journal.last_index:
        copying.receive(Kind.APPEND_OK, copying.replica.term, "n3", index=index)
        appends = to_follower(copying)
        assert appends
        for append in appends:
            assert (append.kind, append.index) == (Kind.APPEND, index)
            assert append.log_checksum in (0, checksum_of(b"\x00" + payload(index)))
            for entry in append.entries:
                index += 1
                assert (entry.index, entry.command[1:]) == (index, payload(index))
    copying.receive(Kind.APPEND_OK, copying.replica.term, "n3", index=index)
    heartbeat(copying)
    assert stored_below_log(copying) == 0


def test_lost_appends_from_disk_are_sent_again(copying: Lone) -> None:
    index, term = copying.snapshot_index, copying.replica.term
    copying.receive(Kind.APPEND_OK, term, "n3", index=index)
    for _ in range(3):
        heartbeat(copying)
    empty = to_follower(copying)[-1]
    assert (empty.kind, len(empty.entries)) == (Kind.APPEND, 0)
    copying.receive(Kind.APPEND_REJECTED, term, "n3", index=empty.index, retry_index=index + 1)
    assert to_follower(copying)[0].entries[0].index == index + 1


def outgrow_the_snapshot(lone: Lone) -> None:
    write(lone, 150)


def run_short_of_space(lone: Lone) -> None:
    lone.replica.parts.has_disk_space = lambda: False


def lose_the_follower(lone: Lone) -> None:
    lone.receive(Kind.APPEND_OK, lone.replica.term, "n3", index=lone.snapshot_index)
    lone.replica.peer_disconnected("n3")
    last_chance = lone.clock.monotonic() + SNAPSHOT_STALL_S - 0.15
    while lone.clock.monotonic() < last_chance:
        heartbeat(lone)
    assert stored_below_log(lone) > 0, "it may only have restarted"
    heartbeat(lone)


def step_down(lone: Lone) -> None:
    lone.receive(Kind.HEARTBEAT, lone.replica.term + 1)


def encrypt_a_table(lone: Lone) -> None:
    lone.replica.drop_entries(lone.snapshot_index)


def restart(lone: Lone) -> None:
    lone.replica = lone.make_replica()


@pytest.mark.parametrize(
    "event", [outgrow_the_snapshot, run_short_of_space, lose_the_follower, step_down, encrypt_a_table, restart]
)
def test_entries_that_were_kept_on_disk_are_deleted(copying: Lone, event) -> None:
    heartbeat(copying)
    assert stored_below_log(copying) > 0
    event(copying)
    heartbeat(copying)
    assert stored_below_log(copying) == 0
    assert copying.replica.journal.spill.deletions == (event is not restart), "a compaction must free the space"
