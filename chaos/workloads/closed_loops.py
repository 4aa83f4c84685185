"""Runs the workloads of testbed.workloads on the test table, with a scenario's options.

Each client sends a request, waits for its response, and pauses. chaos.verdicts checks the recorded history.
"""

import random
import uuid
from collections.abc import Awaitable, Callable, Coroutine, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field
from typing import Any

from chaos.clients.port import SessionClient, Violation
from chaos.clients.session import Session
from chaos.result import Verdict
from chaos.scenario import BankSpec, CountersSpec, EventualSpec, RegistersSpec, SetsSpec, TransfersSpec
from chaos.workloads.base import key_of, randoms, verdict
from runtime.plurals import counted
from testbed.workloads.bank import TOTAL, Bank
from testbed.workloads.counters import Counters
from testbed.workloads.port import Table
from testbed.workloads.registers import Registers
from testbed.workloads.sets import Sets
from testbed.workloads.transfers import ACCOUNTS_MIN, Transfers

# The opening balance of an account of `transfers`, which is enough for most transfers to commit.
OPENING_BALANCE = 100
# How long to retry a transfer. A failed router or node is back or replaced well within this time.
RETRY_TIMEOUT_S = 12.0


@dataclass(slots=True)
class ClosedLoop:
    """The clients of one workload. Implements chaos.workloads.base.Workload."""

    session: Session
    # One random generator for each client.
    rngs: Sequence[random.Random]
    think_ms: float
    request: Callable[[int, random.Random], Awaitable[object]]
    setups: Sequence[Callable[[], Awaitable[None]]] = ()
    finishes: Sequence[Callable[[], Awaitable[None]]] = ()
    # Builds the verdict of a workload that checks its responses itself, from the violations that it found.
    judge: Callable[[list[str]], Verdict] | None = None
    _violations: list[str] = field(default_factory=list, init=False)

    async def setup(self) -> None:
        for setup in self.setups:
            await setup()

    def clients(self) -> list[Coroutine[Any, Any, None]]:
        return [self._run(number, rng) for number, rng in enumerate(self.rngs)]

    async def _run(self, number: int, rng: random.Random) -> None:
        while not self.session.stopping.is_set():
            with self._collecting():
                await self.request(number, rng)
            await self.session.pause(rng.uniform(0.5, 1.5) * self.think_ms / 1000)

    async def check(self) -> list[Verdict]:
        for finish in self.finishes:
            with self._collecting():
                await finish()
        return [self.judge(self._violations)] if self.judge else []

    @contextmanager
    def _collecting(self) -> Iterator[None]:
        try:
            yield
        except Violation as violation:
            if self.judge is None:
                raise
            self._violations.append(str(violation))


class ClosedLoops:
    """Creates the workloads. This can block, because choosing keys for an encrypted table takes requests."""

    def __init__(self, session: Session, zones: Mapping[str, str], seed: int) -> None:
        self._session = session
        self._zones = zones
        self._seed = seed
        self._table = Table(session.table, key_of)

    def _client(self, name: str) -> SessionClient:
        return SessionClient(self._session, name, self._zones, may_conflict=name == "transfer")

    def _loop(self, name: str, clients: int, think_ms: float, **steps: Any) -> ClosedLoop:
        return ClosedLoop(self._session, randoms(self._seed, name, clients), think_ms, **steps)

    def registers(self, spec: RegistersSpec, eventual: EventualSpec | None) -> Iterator[ClosedLoop]:
        """Yield the registers' clients, and then the eventually consistent readers at every router."""
        keys = self._session.choose_keys("register", spec.keys_each)
        registers = Registers(self._client("register"), self._table, keys, always_sees_old=True)
        yield self._loop(
            "registers", spec.clients, spec.think_ms, request=registers.request, finishes=[registers.finish]
        )
        if eventual is not None:
            readers = Registers(self._client("eventual"), self._table, keys)
            yield self._loop(
                "eventual",
                eventual.each * len(self._session.pools),
                eventual.think_ms,
                request=lambda number, rng: readers.get(number, rng.choice(keys), is_strong=False),
            )

    def counters(self, spec: CountersSpec) -> ClosedLoop:
        """No counter is conditional. Their values repeat, so a long history would need too large a search."""
        counters = Counters(self._client("counter"), self._table, self._session.choose_keys("counter", 1))
        return self._loop("counters", spec.clients, spec.think_ms, request=counters.request, finishes=[counters.finish])

    def sets(self, spec: SetsSpec) -> ClosedLoop:
        sets = Sets(self._client("set"), self._table, self._session.choose_keys("set", spec.clients), spec.clients)
        return self._loop("sets", spec.clients, spec.think_ms, request=sets.request, finishes=[sets.finish])

    def bank(self, spec: BankSpec) -> ClosedLoop:
        keys = self._session.choose_keys("bank", 1)
        self._session.log.totals |= dict.fromkeys(keys, TOTAL)
        bank = Bank(self._client("bank"), self._table, keys)

        def judge(violations: list[str]) -> Verdict:
            detail = f"{counted(sum(bank.done.values()), 'transfer')} in {counted(len(keys), 'item')}"
            return verdict("transfers within an item happen once", violations, detail)

        steps = {"setups": [bank.setup], "request": bank.request, "finishes": [bank.finish]}
        return self._loop("bank", spec.clients, spec.think_ms, **steps, judge=judge)

    def transfers(self, spec: TransfersSpec) -> tuple[ClosedLoop, list[Transfers]]:
        """Return the clients and their banks. Each bank has at least one account in every partition."""
        session, client = self._session, self._client("transfer")
        each = -(-ACCOUNTS_MIN // session.partitions)
        keys = sorted(session.choose_keys("account", spec.banks * each), key=session.partition)
        banks = [
            Transfers(
                client,
                f"bank {number}",
                {key: self._table.address(key) for key in keys[number :: spec.banks]},
                opening_balance=OPENING_BALANCE,
                # A cluster remembers the tokens of earlier runs.
                new_token=lambda: uuid.uuid4().hex,
                token_share=1,
                retry_s=RETRY_TIMEOUT_S,
            )
            for number in range(spec.banks)
        ]
        session.log.totals |= {bank.name: bank.total for bank in banks}
        loop = self._loop(
            "transfers",
            spec.clients,
            spec.think_ms,
            setups=[bank.setup for bank in banks],
            request=lambda number, rng: rng.choice(banks).request(number, rng),
            finishes=[bank.finish for bank in banks],
            judge=lambda violations: verdict("transfers happen once", violations, _transfers_detail(banks)),
        )
        return loop, banks


def _transfers_detail(banks: Sequence[Transfers]) -> str:
    done = sum(bank.acknowledged.total() for bank in banks)
    unknown = sum(bank.possible.total() for bank in banks) - done
    return (
        f"{counted(done, 'transfer')} in {counted(len(banks), 'bank')}; {sum(bank.repeated for bank in banks)}"
        f" retried with the same token after an unknown outcome, {unknown} stayed unknown"
    )
