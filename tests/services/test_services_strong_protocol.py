"""The journal of a strong table, with lost and delayed messages."""

import asyncio
from collections import Counter

import pytest
from property_tests import examples
from strong_world import World

from router.routing.pending import Failure
from services.global_tables.strong.forwarder import WriteOutcome
from services.global_tables.strong.job import IDLE_AFTER_S, keep_following
from services.global_tables.strong.receipts import BODY_BYTES_MAX
from topology.base.request_ids import REQUEST_MEMORY_MS
from wire import data_pb2
from wire import journal_pb2 as pb

pytestmark = pytest.mark.unit

KEYS = (b"a", b"b", b"c")
REQUEST_EXPIRED_S = REQUEST_MEMORY_MS / 1000 + 1


def name_of(outcome: WriteOutcome) -> str:
    return outcome.name if isinstance(outcome, Failure) else data_pb2.ResultStatus.Name(outcome.status)


async def append(world: World, member: int, key: bytes = b"a") -> str:
    return name_of(await world.write(member, world.new_write(key)))


class Clients:
    """Checks linearizability: an item's values form one history, and no response is older than an earlier one."""

    def __init__(self, world: World) -> None:
        self.world = world
        self.newest = dict.fromkeys(KEYS, b"")
        self.outcomes: dict[bytes, str] = {}

    def observe(self, key: bytes, before: bytes, item: bytes) -> None:
        assert item.startswith(before), "stale"
        shorter, self.newest[key] = sorted((item, self.newest[key]), key=len)
        assert self.newest[key].startswith(shorter), "forked"

    async def write(self, member: int, key: bytes) -> None:
        before, write = self.newest[key], self.world.new_write(key, is_from_client=self.world.rng.random() < 0.5)
        outcome = await self.world.write(member, write)
        if outcome is Failure.UNKNOWN and write.owner:
            write.owner = data_pb2.CLIENT_AGAIN
            again = await self.world.write(member, write)
            outcome = outcome if isinstance(again, Failure) else again
        self.outcomes[write.request_id] = name_of(outcome)
        if not isinstance(outcome, Failure) and outcome.status == data_pb2.OK:
            assert outcome.item.endswith(write.request_id)
            self.observe(key, before, outcome.item)

    async def work(self, member: int, until_s: float) -> None:
        while self.world.clock.now_s < until_s:
            await asyncio.sleep(self.world.rng.uniform(0, 1))
            key = self.world.rng.choice(KEYS)
            before = self.newest[key]
            if self.world.rng.random() < 0.6:
                await self.write(member, key)
            elif (item := await self.world.read(member, key)) is not None:
                self.observe(key, before, item)


async def inject_faults(world: World, until_s: float) -> None:
    rng = world.rng
    while world.clock.now_s < until_s:
        world.fault_rate = rng.choice((0, 0.01, 0.05))
        world.cut = rng.sample([{0, 1}, {0, 2}, {1, 2}], rng.randrange(3))
        if rng.random() < 0.3:
            member = rng.choice(world.replica_members)
            world.routers[member][0] = world.new_roles(member)
        await asyncio.sleep(rng.uniform(0.1, 5))
    world.fault_rate, world.cut = 0, []


async def run_with_faults(world: World) -> dict[bytes, str]:
    clients, until_s = Clients(world), world.clock.now_s + 60
    for member in world.replica_members:
        world.start(world.run_job(member))
    await asyncio.gather(
        inject_faults(world, until_s), *[clients.work(member, until_s) for member in world.replica_members * 3]
    )
    await asyncio.sleep(10)
    *survivors, lost = world.rng.sample(world.replica_members, len(world.replica_members))
    world.isolate(lost)
    for member in survivors:
        assert await append(world, member, b"last") == "OK"
        for key in KEYS:
            item = await world.read(member, key)
            assert item is not None
            clients.observe(key, clients.newest[key], item)
    applied = b"".join(clients.newest.values())
    for request_id, outcome in clients.outcomes.items():
        assert applied.count(request_id) in {"OK": (1,), "UNKNOWN": (0, 1)}.get(outcome, (0,)), (request_id, outcome)
    return clients.outcomes


# At least one run with a witness and one without.
@pytest.mark.parametrize("seed", range(max(2, examples(6))))
def test_operations_stay_linearizable_and_report_correct_outcomes_under_faults(seed: int) -> None:
    world = World(seed, has_witness=seed % 3 == 0)
    assert Counter(world.run(run_with_faults(world)).values())["OK"] > 20


@pytest.mark.slow
def test_same_seed_reproduces_the_run() -> None:
    first, second = World(1), World(1)
    assert first.run(run_with_faults(first)) == second.run(run_with_faults(second))


def test_concurrent_writes_to_an_item_conflict_only_if_sent_to_different_regions() -> None:
    async def scenario() -> None:
        assert await asyncio.gather(*[append(world, 0) for _ in range(5)]) == ["OK"] * 5
        for router in (*world.routers[1], *world.routers[2]):
            await router.barrier.find_end()
        for expected in ("REPLICATED_CONFLICT", "OK"):
            outcomes = await asyncio.gather(append(world, 0), append(world, 1), append(world, 2, b"b"))
            assert list(outcomes) == ["OK", expected, "OK"]

    world = World()
    world.run(scenario())


def test_two_regions_cut_off_from_each_other_keep_writing_through_the_witness() -> None:
    async def writes(member: int) -> None:
        assert [await append(world, member, KEYS[member]) for _ in range(100)].count("OK") >= 95

    async def scenario() -> None:
        world.cut = [{0, 1}]
        await asyncio.gather(writes(0), writes(1))

    world = World(has_witness=True)
    world.run(scenario())


def test_strong_read_completes_even_if_another_region_is_the_paxos_proposer(monkeypatch: pytest.MonkeyPatch) -> None:
    async def rival_goes_first(_submission: pb.Submission) -> None:
        world.handle(2, pb.JournalRequest(accept=pb.JournalEntry(slot=2, ballot=6)))
        await asyncio.Event().wait()

    world = World(has_witness=True)
    world.cut = [{0, 1}]
    world.handle(2, pb.JournalRequest(accept=pb.JournalEntry(slot=2, ballot=3)))
    world.handle(2, pb.JournalRequest(prepare=6))
    monkeypatch.setattr(world.routers[1][0].proposer, "serve", rival_goes_first)
    assert world.run(world.read(1, b"a")) == b""


def promised(world: World) -> int:
    return world.handle(2, pb.JournalRequest()).head.promised


def test_third_region_leads_when_the_other_two_cannot_reach_each_other() -> None:
    async def writes(member: int) -> None:
        assert [await append(world, member, KEYS[member]) for _ in range(100)].count("OK") >= 95

    async def scenario() -> None:
        world.cut = [{0, 1}]
        await asyncio.gather(writes(0), writes(1))
        ballot = promised(world)
        await asyncio.gather(writes(0), writes(1))
        assert (promised(world), ballot % 3) == (ballot, 2)

    world = World()
    world.run(scenario())


def test_strong_read_sees_the_latest_write_without_a_new_paxos_round() -> None:
    rows = data_pb2.Rows(keys=[b"a"], items=[b"acknowledged"])
    entry = pb.JournalEntry(slot=2, ballot=3, body=pb.JournalBody(rows=rows).SerializeToString(), issued_at=[0] * 3)
    entry.forgotten.slot = 1
    world = World(has_witness=True)
    for member in (0, 2):
        world.handle(member, pb.JournalRequest(accept=entry))
    world.cut = [{0, 1}]
    assert world.run(world.read(1, b"a")) == b"acknowledged"
    assert promised(world) == 3


@pytest.mark.parametrize("has_witness", [False, True], ids=["from a copy", "from the retained journal"])
@pytest.mark.slow
def test_replica_catches_up_after_a_long_disconnection(has_witness: bool) -> None:
    async def scenario() -> None:
        for member in world.replica_members:
            world.start(world.run_job(member))
        world.isolate(1)
        for key in KEYS:
            assert await append(world, 0, key) == "OK"
            await asyncio.sleep(REQUEST_EXPIRED_S)
        assert await world.read(1, b"a") is None
        assert await append(world, 1) == "NOT_DONE"
        world.isolate(0)
        await asyncio.sleep(30)
        assert world.items[1] == world.items[0]
        assert bool(world.copied_pages) != has_witness
        world.cut = []
        await asyncio.sleep(10)
        assert sum(map(bool, world.rows[2].values())) == 5, "the head, and two rows of each of the last two entries"

    world = World(has_witness=has_witness)
    world.run(scenario())


def test_retried_write_returns_the_original_result_after_a_failover() -> None:
    async def scenario() -> None:
        await append(world, 0, b"b")
        write = world.new_write(b"a", is_from_client=True)
        outcome = await world.write(1, write)
        world.isolate(0)
        write.owner = data_pb2.CLIENT_AGAIN
        assert await world.write(1, write) == outcome
        await asyncio.sleep(REQUEST_EXPIRED_S)
        assert [await append(world, member, b"b") for member in (1, 1, 2)] == ["OK"] * 3
        world.routers[1][0] = world.new_roles(1)
        assert await world.write(1, write) is Failure.UNKNOWN
        assert await world.read(2, b"a") == write.request_id

    world = World()
    world.run(scenario())


def test_replica_polls_an_idle_journal_less_often() -> None:
    polls: list[pb.JournalReply] = []

    async def follow() -> None:
        polls.append(await roles.quorum.call(1, pb.JournalRequest()))

    async def polls_per_second(after_s: float) -> int:
        await asyncio.sleep(after_s)
        polls.clear()
        await asyncio.sleep(1)
        return len(polls)

    async def scenario() -> None:
        world.start(keep_following(roles, follow))
        assert 1 <= await polls_per_second(IDLE_AFTER_S + 1) <= 2
        await append(world, 0)
        assert await polls_per_second(1) >= 9

    world = World()
    roles = world.new_roles(1)
    world.run(scenario())


def test_log_is_not_trimmed_on_the_basis_of_an_uncommitted_paxos_entry() -> None:
    world = World()
    entry = pb.JournalEntry(slot=9, ballot=3, forgotten=pb.ForgottenWrites(slot=7))
    assert world.handle(0, pb.JournalRequest(accept=entry)).head.forgotten_slot == 0


def test_first_write_of_a_new_paxos_proposer_evicts_old_request_ids() -> None:
    world = World()
    for slot in (2, 3, 4):
        entry = pb.JournalEntry(slot=slot, ballot=3, issued_at=[0] * 3, size_bytes=BODY_BYTES_MAX // 2)
        entry.forgotten.CopyFrom(pb.ForgottenWrites(slot=1, issued_at=[0] * 3))
        for member in range(3):
            world.handle(member, pb.JournalRequest(accept=entry))
    assert world.run(append(world, 0)) == "OK"
    assert world.routers[0][0].quorum.forgotten_slot == 2


def test_region_that_leaves_strong_replication_has_every_committed_write() -> None:
    async def scenario() -> None:
        world.isolate(1)
        assert await append(world, 0) == "OK"
        world.isolate(0)
        await world.new_roles(1).seal()
        assert world.items[1] == world.items[0] != {}
        world.cut = []
        assert await append(world, 0) != "OK"
        assert await world.read(0, b"a") is None
        world.isolate(1)
        await world.new_roles(1).seal()

    world = World(has_witness=True)
    world.run(scenario())


def test_paxos_acceptor_refuses_stale_ballots() -> None:
    world = World()
    refused = [world.handle(0, pb.JournalRequest(prepare=ballot)).is_refused for ballot in (6, 6, 3, 9)]
    assert refused == [False, True, True, False]
    for ballot in (6, 9):
        entry = pb.JournalEntry(slot=2, ballot=ballot, body=b"x", size_bytes=1)
        assert world.handle(0, pb.JournalRequest(accept=entry)).is_refused == (ballot == 6)
    assert world.handle(0, pb.JournalRequest(close=True)).head.size_bytes == 0
    assert not world.handle(0, pb.JournalRequest(open=True)).head.is_open
    assert [name for name, row in world.rows[0].items() if row] == ["head"]
