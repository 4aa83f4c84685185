"""Runs a scenario's workloads on an event loop in a separate thread.

Faults and clients never wait for each other. When the load has stopped, no client has a request in flight.
"""

import asyncio
import threading
import time
from collections.abc import Coroutine, Mapping
from functools import partial
from typing import Any

import uvloop

from chaos.clients.log import ClientLog
from chaos.clients.placement import find_partition
from chaos.clients.port import WorkloadError
from chaos.clients.session import TABLE, Session
from chaos.result import Verdict
from chaos.scenario import WorkloadSpec
from chaos.targets.base import Target, TargetError
from chaos.targets.local import LocalTarget
from chaos.targets.regions import regions_of
from chaos.workloads.agreement import agreement, compare_partitions, stale_reads
from chaos.workloads.backups import Backups
from chaos.workloads.base import Workload
from chaos.workloads.closed_loops import ClosedLoops
from chaos.workloads.encryption import Encryption
from chaos.workloads.everything import Everything
from chaos.workloads.hot import HotPartition
from chaos.workloads.probes import Probes
from chaos.workloads.regions import Regions
from chaos.workloads.streams import Streams
from chaos.workloads.tables import Tables
from router.http.authorization import DEFAULT_REGION
from testbed.harness.connection import Pool
from testbed.harness.http import ConnectionLost, HttpConnection

SETUP_TIMEOUT_S = 120.0
# The response timeout plus a margin.
END_TIMEOUT_S = 20.0
CHECK_TIMEOUT_S = 180.0
TABLE_ATTEMPTS = 50
TABLE_PAUSE_S = 0.2


class WorkloadRunner:
    def __init__(self, target: Target, spec: WorkloadSpec, seed: int, log: ClientLog, table: str) -> None:
        self._table = table
        self._target = target
        self._spec = spec
        self._seed = seed
        self._log = log
        self._loop = uvloop.new_event_loop()
        self._thread = threading.Thread(target=self._loop.run_forever, name="clients", daemon=True)
        self._regions: Mapping[str, Target] = regions_of(target).regions if spec.regions else {DEFAULT_REGION: target}
        # One session per region. Single-region workloads use the first.
        self._sessions: list[Session] = []
        self._workloads: list[Workload] = []
        self._running: Any = None

    def setup(self) -> None:
        """Create the table and set up the workloads. Raises TargetError."""
        make_table(self._target, next(iter(self._regions)), self._table)
        self._thread.start()
        try:
            self._await(self._setup(), SETUP_TIMEOUT_S)
        except WorkloadError as error:
            raise TargetError(str(error)) from error

    def start(self, zero_s: float) -> None:
        """Start the clients. The monotonic time `zero_s` is the origin of the run's clock."""
        for session in self._sessions:
            session.begin(zero_s)
        self._running = asyncio.run_coroutine_threadsafe(self._run(), self._loop)

    def stop(self) -> None:
        """Stop the clients and await their last responses. Raises TargetError on timeout, or a client's error."""
        if self._running is None:
            return
        for session in self._sessions:
            self._loop.call_soon_threadsafe(session.stopping.set)
        running, self._running = self._running, None
        try:
            running.result(END_TIMEOUT_S)
        except TimeoutError:
            raise TargetError(f"the clients did not stop within {END_TIMEOUT_S:g} s") from None

    def check(self) -> list[Verdict]:
        """Run the workloads' final checks, after all faults have been healed. Raises TargetError."""
        for session in self._sessions:
            session.is_measuring = False
        try:
            found = self._await(self._check(), CHECK_TIMEOUT_S)
            # With several regions, `Regions` compares the regions instead.
            if self._spec.regions is None:
                partitions = compare_partitions(self._target)
                found.append(agreement(partitions, self._await(stale_reads(self._sessions[0]), CHECK_TIMEOUT_S)))
        except WorkloadError as error:
            raise TargetError(str(error)) from error
        return found

    def close(self) -> None:
        if self._thread.is_alive():
            asyncio.run_coroutine_threadsafe(self._end_loop(), self._loop)
            self._thread.join(END_TIMEOUT_S)
        if not self._thread.is_alive():
            self._loop.close()

    def _await[Result](self, work: Coroutine[Any, Any, Result], timeout_s: float) -> Result:
        future = asyncio.run_coroutine_threadsafe(work, self._loop)
        try:
            return future.result(timeout_s)
        except TimeoutError:
            future.cancel()
            raise TargetError(f"the clients did not finish within {timeout_s:g} s") from None

    async def _end_loop(self) -> None:
        """Cancel leftover tasks and stop the loop. An aborted run may still be waiting for restores, for example."""
        others = asyncio.all_tasks() - {asyncio.current_task()}
        for task in others:
            task.cancel()
        await asyncio.gather(*others, return_exceptions=True)
        for session in self._sessions:
            for pool in session.pools:
                pool.close()
        self._loop.stop()

    async def _setup(self) -> None:
        for region, target in self._regions.items():
            access, routers = target.roster.access, [one for one in target.members if one.is_router]
            pools = [Pool(one.name, one.az, *target.http_address(one.name), tls=access.tls) for one in routers]
            self._sessions.append(Session(pools, self._log, target.partitions, region, access.credentials, self._table))
        self._workloads = await asyncio.to_thread(self._make_workloads, self._sessions[0])
        if self._spec.regions is not None:
            self._workloads.append(Regions(self._sessions, regions_of(self._target), self._spec.regions, self._seed))
        if self._spec.everything is not None:
            # `everything` must follow `regions` and `backups`: its setup needs the table's replicas, and its check
            # needs the restores to be finished.
            backups = next(workload for workload in self._workloads if isinstance(workload, Backups))
            data, think_ms = regions_of(self._target).data, self._spec.everything.think_ms
            self._workloads.append(Everything(self._sessions, backups, data, seed=self._seed, think_ms=think_ms))
        if self._spec.encryption is not None:
            assert isinstance(self._target, LocalTarget), "the scenario requires local processes"
            self._workloads.append(Encryption(self._sessions[0], self._target, **dict(self._spec.encryption)))
        for workload in self._workloads:
            await workload.setup()

    def _make_workloads(self, session: Session) -> list[Workload]:
        """Create the workloads. This can block, because choosing keys for an encrypted table takes requests."""
        with _first_router(self._target) as http:
            if self._target.roster.settings.security.encryption == "all":
                session.locate = partial(find_partition, http, session.region, self._table, session.partitions)
            return make_workloads(self._spec, session, self._target.roster.zones, self._seed)

    async def _run(self) -> None:
        async with asyncio.TaskGroup() as tasks:
            for workload in self._workloads:
                for client in workload.clients():
                    tasks.create_task(client)

    async def _check(self) -> list[Verdict]:
        found: list[Verdict] = []
        for workload in self._workloads:
            found += await workload.check()
        return found


def make_workloads(spec: WorkloadSpec, session: Session, zones: dict[str, str], seed: int) -> list[Workload]:
    """Create the single-region workloads that a scenario enables."""
    made: list[Workload] = []
    loops = ClosedLoops(session, zones, seed)
    if spec.registers is not None:
        made += loops.registers(spec.registers, spec.eventual)
    if spec.counters is not None:
        made.append(loops.counters(spec.counters))
    if spec.sets is not None:
        made.append(loops.sets(spec.sets))
    if spec.bank is not None:
        made.append(loops.bank(spec.bank))
    if spec.transfers is not None:
        transfers, banks = loops.transfers(spec.transfers)
        made.append(transfers)
        if spec.backups is not None:
            made.append(Backups(session, banks, **dict(spec.backups)))
    if spec.streams is not None:
        made.append(Streams(session, seed=seed, **dict(spec.streams)))
    if spec.tables is not None:
        made.append(Tables(session, **dict(spec.tables)))
    if spec.probes is not None:
        made.append(Probes(session, **dict(spec.probes)))
    if spec.hot is not None:
        made.append(HotPartition(session, **dict(spec.hot)))
    return made


def _first_router(target: Target) -> HttpConnection:
    address = target.http_address(next(member.name for member in target.members if member.is_router))
    return HttpConnection(*address, tls=target.roster.access.tls, credentials=target.roster.access.credentials)


def make_table(target: Target, region: str = DEFAULT_REGION, table: str = TABLE) -> None:
    """Create the test table and wait until it is active. Raises TargetError."""
    request = {
        "TableName": table,
        "KeySchema": [{"AttributeName": "pk", "KeyType": "HASH"}],
        "AttributeDefinitions": [{"AttributeName": "pk", "AttributeType": "S"}],
        "BillingMode": "PAY_PER_REQUEST",
    }
    last = ""
    with _first_router(target) as http:
        for _ in range(TABLE_ATTEMPTS):
            try:
                response = http.call("CreateTable", request, region=region)
                if response.status != 200 and response.error[0] != "ResourceInUseException":
                    last = f"CreateTable: {response.status} {response.body[:200]!r}"
                else:
                    response = http.call("DescribeTable", {"TableName": table}, region=region)
                    if response.status == 200 and response.json["Table"]["TableStatus"] == "ACTIVE":
                        return
                    last = f"DescribeTable: {response.status} {response.body[:200]!r}"
            except ConnectionLost as lost:
                last = str(lost)
            # There is no notification when a table becomes active, so poll.
            time.sleep(TABLE_PAUSE_S)
    raise TargetError(f"the test table did not become active: {last}")
