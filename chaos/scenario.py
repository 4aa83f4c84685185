"""The schema of scenario files: the workloads, the faults and the expectations of a run."""

from typing import Annotated, Any

from pydantic import Field

from chaos.clients.session import TABLE
from chaos.faults.base import ChaosFault
from chaos.faults.requests import RequestFault
from services.interception.rules import Rule
from topology.settings.functions import must_be
from topology.settings.regions import REGION_NAME, REGION_NAME_RULE
from topology.settings.values import Section

SECONDS_MAX = 3600

Count = Annotated[int, Field(ge=1, le=1000)]
Rate = Annotated[float, Field(ge=0, le=2000)]
ThinkMs = Annotated[float, Field(ge=0, le=60_000)]


class RegistersSpec(Section):
    """Clients that read, put, delete and compare-and-set registers."""

    keys_each: Count = 2
    clients: Count = 8
    think_ms: ThinkMs = 20


class CountersSpec(Section):
    """Clients that increment counters. Each increment must be applied only once."""

    clients: Count = 3
    think_ms: ThinkMs = 30


class SetsSpec(Section):
    """Clients that add elements to sets."""

    clients: Count = 6
    think_ms: ThinkMs = 30


class BankSpec(Section):
    """Clients that transfer money between the attributes of one item."""

    clients: Count = 3
    think_ms: ThinkMs = 30


class TransfersSpec(Section):
    """Transactions that transfer money between accounts in different partitions, or read all accounts of a bank."""

    banks: Annotated[int, Field(ge=1, le=16)] = 4
    clients: Count = 8
    think_ms: ThinkMs = 20


class BackupsSpec(Section):
    """One backup and one point-in-time restore per interval, checked against the bank totals of `transfers`."""

    every_ms: Annotated[float, Field(ge=500, le=600_000)] = 4000


class StreamsSpec(Section):
    """The streams workload: clients send every kind of write, and a consumer reads the table's stream."""

    clients: Count = 4
    think_ms: ThinkMs = 20


class TablesSpec(Section):
    """Creates, fills and deletes tables with a global index. `step_ms` is the time allowed for each of these steps."""

    step_ms: Annotated[float, Field(gt=0, le=600_000)] = 10_000


class RegionsSpec(Section):
    """One cluster per region and a global table. `clients` is the number of writers in each region."""

    names: tuple[Annotated[str, must_be(REGION_NAME.fullmatch, REGION_NAME_RULE)], ...] = ("us-east-1", "us-west-1")
    clients: Count = 2
    think_ms: ThinkMs = 50
    # One-way delay of every link between regions.
    delay_ms: int = Field(default=0, ge=0, le=5000)
    # If two writes are further apart than this, the later one must win. It must exceed any injected clock offset.
    clock_error_ms: float = Field(default=1000, ge=0)


class EverythingSpec(Section):
    """Adds indexes, a stream, a function and TTL to the table of the workloads `regions`, `transfers` and `backups`."""

    think_ms: ThinkMs = 100


class EncryptionSpec(Section):
    """Encrypts the table, then alternates KMS key changes and root key rotations, each after `pause_ms`."""

    pause_ms: ThinkMs = 1000


class EventualSpec(Section):
    """Eventually consistent readers of the registers. `each` is the number of readers per router."""

    each: Count = 2
    think_ms: ThinkMs = 20


class ProbesSpec(Section):
    """Open-loop probes. Rates are requests per second per key. More keys help to probe both halves of a split."""

    keys_each: Annotated[int, Field(ge=1, le=16)] = 1
    writes: Rate = 20
    reads: Rate = 10
    eventual: Rate = 10


class HotSpec(Section):
    """Open-loop writes, in requests per second, to many keys in one of the partitions that the cluster starts with."""

    partition: int = Field(default=1, ge=1)
    writes: float = Field(default=40, gt=0, le=2000)
    item_bytes: int = Field(default=4500, ge=0, le=100_000)


class WorkloadSpec(Section):
    """The client workloads. A workload that is omitted does not run."""

    registers: RegistersSpec | None = None
    counters: CountersSpec | None = None
    sets: SetsSpec | None = None
    bank: BankSpec | None = None
    transfers: TransfersSpec | None = None
    backups: BackupsSpec | None = None
    streams: StreamsSpec | None = None
    tables: TablesSpec | None = None
    regions: RegionsSpec | None = None
    everything: EverythingSpec | None = None
    encryption: EncryptionSpec | None = None
    eventual: EventualSpec | None = None
    probes: ProbesSpec | None = None
    hot: HotSpec | None = None


class Bounds(Section):
    """Upper bounds for a measurement, across all faults."""

    p50: float | None = Field(default=None, ge=0)
    p99: float | None = Field(default=None, ge=0)
    max: float | None = Field(default=None, ge=0)


class Effect(Section):
    """The minimum effect of each injection of a fault. A run in which the fault had no effect proves nothing.

    List only effects that the fault guarantees, never delays that a slow machine adds.
    """

    # The longest period without a successful write, in the worst partition.
    write_gap_ms: float | None = Field(default=None, gt=0)
    # The p99 latency of writes during the fault, in the slowest partition that its victims led.
    write_p99_ms: float | None = Field(default=None, gt=0)
    # A victim leads a partition again before the workload ends.
    leads_again: bool = False


class Expectations(Section):
    """The conditions that a run must meet, in addition to passing the consistency checks."""

    # The longest time without a successful write in any partition, during a fault and shortly after it.
    write_gap_ms: Bounds | None = None
    # The same for strongly consistent reads.
    read_gap_ms: Bounds | None = None
    # The same for eventually consistent reads.
    eventual_gap_ms: Bounds | None = None
    # The maximum number of new Raft terms, across all groups, while the workload runs.
    elections: int | None = Field(default=None, ge=0)
    # How long a partition locks items for one transaction, across finished and open transactions.
    locked_ms: Bounds | None = None
    # The minimum number of transactions that leaders must finish on behalf of a dead router.
    recovered_transactions: int | None = Field(default=None, ge=0)
    # The most requests that may be refused, have an unknown outcome, or not be sent.
    failed_requests: int | None = Field(default=None, ge=0)
    # The maximum percentage of `hot` writes throttled after the split. Requires throttling before the split.
    throttled_percent_after_split: float | None = Field(default=None, ge=0, le=100)
    # Maps a fault's name to the status with which its victims must exit. Any other exit fails the run.
    node_exits: dict[str, int] = Field(default_factory=dict)
    # The names of faults whose victims must rebuild a replica from their peers.
    rebuilt: tuple[str, ...] = ()
    # Maps a fault's name to its minimum effect.
    effects: dict[str, Effect] = Field(default_factory=dict)
    # The time allowed for all replicas to catch up after the last fault is healed.
    converged_s: float = Field(default=60, gt=0, le=600)


class Scenario(Section):
    """A scenario file. Its cluster has three nodes and three routers, unless it has regions or is already running."""

    name: str = Field(pattern=r"^[a-z0-9-]{1,64}$")
    about: str = Field(min_length=10, max_length=600)
    # The period in which faults can start. The workload continues until they are healed and replicas have caught up.
    seconds: float = Field(gt=0, le=SECONDS_MAX)
    # Sections of cluster.yaml for the scenario's cluster, except `cluster`, `nodes` and `routers`.
    settings: dict[str, Any] = Field(default_factory=dict)
    workload: WorkloadSpec
    faults: tuple[ChaosFault, ...] = ()
    expect: Expectations = Expectations()

    @property
    def needs_injection(self) -> bool:
        return any(part.needs_injection for fault in self.faults for part in fault.parts)

    @property
    def request_rules(self) -> list[Rule]:
        return [part.rule() for fault in self.faults for part in fault.parts if isinstance(part, RequestFault)]

    @property
    def injected_errors(self) -> frozenset[str]:
        """The error codes with which the scenario's own faults refuse the requests of its own clients."""
        own = [rule for rule in self.request_rules if any(name.startswith(TABLE) for name in rule.table or [TABLE])]
        rules = [rule for rule in own if rule.kind in ("error", "conflict")]
        return frozenset(rule.error if rule.kind == "error" else "TransactionConflictException" for rule in rules)

    @property
    def needs_containers(self) -> bool:
        return any(part.needs_containers for fault in self.faults for part in fault.parts)

    @property
    def needs_local(self) -> bool:
        parts = [part for fault in self.faults for part in fault.parts]
        return bool(self.workload.regions or self.workload.encryption) or any(part.needs_local for part in parts)
