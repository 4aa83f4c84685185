"""Three regions of a strong table in virtual time: the real protocol and acceptors, and replicas that are dicts.

Every write appends its request id to an item, so an item holds its complete history. A write with a size first
replaces the item with that many zero bytes.
"""

import asyncio
import heapq
import random
from collections.abc import Awaitable, Callable, Coroutine, Sequence
from contextlib import suppress
from copy import deepcopy
from itertools import count
from typing import Any

from dynamo.errors import DynamoError, service_unavailable
from node.evaluation.acceptor import Acceptor
from router.routing.pending import Failure
from runtime.clock import ManualClock
from services.global_tables.strong.forwarder import WriteOutcome
from services.global_tables.strong.quorum import Trimmed
from services.global_tables.strong.roles import Roles
from services.global_tables.strong.trimming import slot_to_trim
from simulation.base.loop import VirtualLoop
from topology.base.journals import BASE_SLOT
from wire import data_pb2
from wire import journal_pb2 as pb

OPERATION_TIMEOUT_S = 1.5


class World:
    """Members 0, 1 and 2, of which the last may be a witness."""

    def __init__(self, seed: int = 0, *, has_witness: bool = False) -> None:
        self.rng, self.clock = random.Random(seed), ManualClock()
        self.replica_members = [0, 1] if has_witness else [0, 1, 2]
        self.rows: list[dict[str, bytes]] = [{}, {}, {}]
        # For each member, a map from key to (version, item).
        self.items: list[dict[bytes, tuple[bytes, bytes]]] = [{}, {}, {}]
        self.cut: list[set[int]] = []
        # The probability that a message is lost, is delayed by seconds, or goes to another router.
        self.fault_rate = 0.0
        self.copied_pages = 0
        # The time that it takes to try, accept or merge a MiB.
        self.seconds_per_mib = 0.0
        self._by_version: dict[bytes, int] = {}
        self._events: list[tuple[float, int, Callable[[], None]]] = []
        self._numbers = count(1)
        self._errors: list[BaseException] = []
        self.loop = VirtualLoop(self._later, self.clock, self._errors.append)
        self.routers = [[self.new_roles(member), self.new_roles(member)] for member in self.replica_members]
        for member in range(3):
            self.handle(member, pb.JournalRequest(open=True))
        for member in self.replica_members:
            self.handle(member, pb.JournalRequest(news=pb.JournalHead(applied_slot=BASE_SLOT)))

    def _later(self, delay_s: float, action: Callable[[], None]) -> None:
        heapq.heappush(self._events, (self.clock.now_s + max(delay_s, 1e-6), next(self._numbers), action))

    def run[T](self, scenario: Coroutine[Any, Any, T]) -> T:
        task = self.loop.create_task(scenario)
        while not task.done() and not self._errors:
            self.clock.now_s, _, action = heapq.heappop(self._events)
            self.loop.run(action)
        if self._errors:
            raise self._errors[0]
        self.loop.shut_down()
        result: T = task.result()
        return result

    def start(self, work: Coroutine[Any, Any, None]) -> None:
        def on_done(task: asyncio.Task[None]) -> None:
            if not task.cancelled() and (error := task.exception()):
                self._errors.append(error)

        self.loop.create_task(work).add_done_callback(on_done)

    def new_roles(self, member: int) -> Roles:
        return Roles(_Site(self, member))

    def isolate(self, member: int) -> None:
        self.cut = [{member, other} for other in range(3) if other != member]

    def has_fault(self) -> bool:
        return self.rng.random() < self.fault_rate

    def handle(self, member: int, request: pb.JournalRequest) -> pb.JournalReply:
        acceptor = Acceptor(lambda name: self.rows[member].get(name, b""))
        reply = acceptor.handle(deepcopy(request))
        self.rows[member].update(acceptor.changes)
        return reply

    def item(self, member: int, key: bytes) -> bytes:
        return self.items[member].get(key, (b"", b""))[1]

    def merge(self, member: int, rows: data_pb2.VersionedRows) -> None:
        for key, item, version in zip(rows.keys, rows.items, rows.versions, strict=True):
            assert self._by_version.setdefault(version, hash(item)) == hash(item), (
                "two entries were chosen for one slot"
            )
            self.items[member][key] = max(self.items[member].get(key, (b"", b"")), (version, item))

    async def _travel(self, source: int, target: int) -> bool:
        usual_s = 0.002 if source == target else 0.03
        await asyncio.sleep(self.rng.uniform(0, 3) if self.has_fault() else usual_s * self.rng.uniform(0.5, 1))
        return {source, target} not in self.cut and not self.has_fault()

    async def call[T](self, source: int, target: int, serve: Callable[[], Awaitable[T]], timeout_s: float = 0.5) -> T:
        """A delayed request is still delivered after its sender has timed out."""
        responses: asyncio.Queue[T] = asyncio.Queue()

        async def deliver() -> None:
            if await self._travel(source, target):
                response = await serve()
                if await self._travel(target, source):
                    responses.put_nowait(response)

        self.start(deliver())
        try:
            async with asyncio.timeout(timeout_s):
                return await responses.get()
        except TimeoutError:
            raise service_unavailable() from None

    def new_write(self, key: bytes, *, is_from_client: bool = False, size_bytes: int = 0) -> data_pb2.Operation:
        write = data_pb2.Operation(kind=data_pb2.UPDATE, key=key, request_id=b"<%d>" % next(self._numbers))
        write.item = bytes(size_bytes)
        if is_from_client:
            write.owner, write.issued_at = data_pb2.CLIENT, self.clock.wall_ms() << 16
        return write

    async def write(self, member: int, write: data_pb2.Operation) -> WriteOutcome:
        outcomes: asyncio.Queue[WriteOutcome] = asyncio.Queue()
        router = self.rng.choice(self.routers[member])
        router.forwarder.write(deepcopy(write), self.clock.now_s + 2 * OPERATION_TIMEOUT_S, outcomes.put_nowait)
        return await outcomes.get()

    async def read(self, member: int, key: bytes) -> bytes | None:
        passed: asyncio.Queue[Failure | None] = asyncio.Queue()
        router = self.rng.choice(self.routers[member])
        router.barrier.wait(self.clock.now_s + 2 * OPERATION_TIMEOUT_S, passed.put_nowait)
        return self.item(member, key) if await passed.get() is None else None

    async def run_job(self, member: int) -> None:
        """Run the member's background job, as if its journal were always too full to wait for a third replica."""
        roles = self.new_roles(member)
        while True:
            await asyncio.sleep(1)
            with suppress(DynamoError):
                try:
                    await roles.learner.catch_up(await roles.barrier.find_end())
                except Trimmed:
                    await roles.learner.copy_replica()
                await roles.learner.save()
            heads = deepcopy(roles.quorum.heads)
            heads[member].size_bytes = 1 << 40
            head = pb.JournalHead(trimmed_slot=slot_to_trim(heads, self.replica_members, ()))
            roles.quorum.broadcast(pb.JournalRequest(news=head))


class _Site:
    def __init__(self, world: World, member: int) -> None:
        self._world, self.own_index, self.rng = world, member, world.rng
        self.replica_members: Sequence[int] = world.replica_members

    def now_s(self) -> float:
        return self._world.clock.now_s

    def timeout_s(self) -> float:
        return OPERATION_TIMEOUT_S

    def start(self, work: Coroutine[Any, Any, None]) -> None:
        self._world.start(work)

    async def _at[T](self, member: int, act: Callable[[], T], size_bytes: int = 0) -> T:
        async def serve() -> T:
            return act()

        if self._world.seconds_per_mib:
            await asyncio.sleep(self._world.seconds_per_mib * size_bytes / (1 << 20))
        return await self._world.call(self.own_index, member, serve)

    async def call(self, member: int, request: pb.JournalRequest, issued_at: int = 0) -> pb.JournalReply:
        return await self._at(member, lambda: self._world.handle(member, request), request.accept.size_bytes)

    async def submit(self, member: int, submission: pb.Submission) -> pb.SubmissionReply:
        proposer = self._world.routers[member][self._world.has_fault()].proposer
        timeout_s = submission.patience_ms / 1000 + 0.25
        try:
            return await self._world.call(self.own_index, member, lambda: proposer.serve(submission), timeout_s)
        except DynamoError:
            return pb.SubmissionReply(results=[data_pb2.Result(status=data_pb2.UNKNOWN)] * len(submission.writes))

    async def try_writes(self, writes: Sequence[data_pb2.Operation]) -> dict[int, pb.TriedWrite]:
        world, size_bytes = self._world, sum(len(write.item) for write in writes)
        items = await self._at(
            self.own_index, lambda: {write.key: world.item(self.own_index, write.key) for write in writes}, size_bytes
        )
        tried = {}
        for write in writes[: len(writes) if world.seconds_per_mib else self.rng.choice((1, len(writes), len(writes)))]:
            item = items[write.key] = (write.item or items[write.key]) + write.request_id
            result = data_pb2.Result(status=data_pb2.OK, item=item[item.rfind(0) + 1 :])
            tried[write.id] = pb.TriedWrite(result=result, item=item)
        return tried

    async def merge(self, rows: data_pb2.VersionedRows) -> None:
        await self._at(self.own_index, lambda: self._world.merge(self.own_index, rows), rows.ByteSize())

    async def copy_page(self, member: int, request: pb.CopyRequest) -> pb.CopyPage:
        items = await self._at(member, self._world.items[member].copy)
        keys = sorted(key for key in items if key > request.after)[:2]
        self._world.copied_pages += 1
        versions, values = [items[key][0] for key in keys], [items[key][1] for key in keys]
        return pb.CopyPage(rows=data_pb2.VersionedRows(keys=keys, items=values, versions=versions), partitions=1)
