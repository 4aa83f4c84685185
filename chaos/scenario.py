"""The schema of scenario files, and a loader that reports each error with its line number.

The loader rejects any scenario that could not run.
"""

from collections.abc import Sequence
from pathlib import Path
from typing import Annotated, Any

from pydantic import Field, ValidationError
from pydantic_core import ErrorDetails

from chaos import victims
from chaos.clients.session import TABLE
from chaos.faults.base import ChaosFault
from chaos.faults.membership import REPLACE_AFTER_MS_MAX, AddNode, LoseNode, RemoveNode
from chaos.faults.regions import KillRegion
from chaos.faults.registry import class_of
from chaos.faults.requests import RequestFault
from chaos.rehearsal import StartingCluster, impossible_faults
from chaos.targets.local import ROUTERS
from chaos.targets.roster import members_of
from local.settings.region_layout import REGIONS_MAX
from runtime.files import read_limited
from services.interception.rules import Rule
from testbed.harness.settings import settings_text
from topology.settings.cluster import ClusterSettings, MembershipSettings, SettingsError, load_settings
from topology.settings.error_messages import model_error_reason
from topology.settings.functions import must_be
from topology.settings.regions import REGION_NAME, REGION_NAME_RULE
from topology.settings.values import Section
from topology.settings.yaml_lines import Document, InvalidFile, Problem, parse
from topology.settings.yaml_lines import Path as KeyPath

FOLDER = Path(__file__).with_name("scenarios")
SECONDS_MAX = 3600
ADDED_NODES_MAX = 200
# The sections of cluster.yaml that a scenario may override. The target defines the processes and their addresses.
SETTINGS = frozenset(ClusterSettings.model_fields) - {"cluster", "nodes", "routers"}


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


class ScenarioError(InvalidFile):
    """An invalid scenario file."""


def load(text: str | bytes, source: str, cluster: StartingCluster | None = None) -> Scenario:
    """Parse and validate a scenario. `source` names the file in error messages. `cluster` defaults to a local one.

    Raises ScenarioError with all the problems that were found.
    """
    document = parse(text)
    problems = list(document.problems)
    if not isinstance(document.value, dict):
        problems = problems or [Problem(1, (), "expected a mapping of name, about, seconds, workload, faults, expect")]
        raise ScenarioError(source, problems)
    given = dict(document.value)
    faults, fault_problems = _faults(document, given.get("faults") or ())
    problems += fault_problems
    given["faults"] = ()
    # A workload with an empty value, such as `eventual:`, uses its defaults.
    if isinstance(given.get("workload"), dict):
        given["workload"] = {name: {} if part is None else part for name, part in given["workload"].items()}
    scenario = None
    try:
        scenario = Scenario.model_validate(given)
    except ValidationError as error:
        problems += [_problem(document, Scenario, details, ()) for details in error.errors(include_url=False)]
    if scenario is not None:
        scenario = scenario.model_copy(update={"faults": tuple(faults)})
        problems += _relations(document, scenario) + _regions(document, scenario) + _requests(document, scenario)
        if not problems:
            problems = _membership(document, scenario) + _hot_partition(document, scenario)
            problems = problems or _impossible_faults(document, scenario, cluster)
    if scenario is None or problems:
        raise ScenarioError(source, problems)
    return scenario


def load_file(path: Path, cluster: StartingCluster | None = None) -> Scenario:
    """Read a scenario file. Raises ScenarioError or OSError."""
    return load(read_limited(path), str(path), cluster)


def names() -> list[str]:
    return sorted(path.stem for path in FOLDER.glob("*.yaml"))


def _faults(document: Document, given: Any) -> tuple[list[ChaosFault], list[Problem]]:
    if not isinstance(given, list | tuple):
        return [], [Problem(document.line_of(("faults",)), ("faults",), "must be a list")]
    made: list[ChaosFault] = []
    problems: list[Problem] = []
    for number, values in enumerate(given):
        path: KeyPath = ("faults", number)
        line = document.line_of(path)
        type_name = values.get("fault") if isinstance(values, dict) else None
        try:
            fault = (kind := class_of(type_name)).model_validate(values)
        except ValidationError as error:
            problems += [_problem(document, kind, details, path) for details in error.errors()]
            continue
        except ValueError as error:
            problems.append(Problem(line, path, str(error)))
            continue
        made.append(fault)
        if fault.needs_duration and fault.for_ is None:
            problems.append(Problem(line, path, "`for:` is required; set it to the fault's duration in seconds"))
        if fault.is_permanent and fault.for_ is not None:
            reason = f"{type_name} is never undone and ends by itself; remove `for:`"
            problems.append(Problem(document.line_of((*path, "for")), (*path, "for"), reason))
        if fault.times > 1 and fault.every is None:
            problems.append(Problem(line, path, "`times:` requires `every:`, the interval in seconds"))
    return made, problems


def _relations(document: Document, scenario: Scenario) -> list[Problem]:
    problems = []
    labels = [fault.name for fault in scenario.faults]
    for number, fault in enumerate(scenario.faults):
        path: KeyPath = ("faults", number)
        if fault.name and fault.name in labels[:number]:
            problems.append(Problem(document.line_of(path), path, f"duplicate fault name {fault.name!r}"))
        problems += [Problem(document.line_of(path), path, reason) for reason in _wrong_victims(fault, labels[:number])]
        last_s = fault.at.high + (fault.times - 1) * (fault.every.high if fault.every else 0)
        if last_s > scenario.seconds:
            reason = f"the fault can start as late as {last_s:g} s, but the scenario ends at {scenario.seconds:g} s"
            problems.append(Problem(document.line_of(path), path, reason))
    expect = scenario.expect
    for section, keys in (("node_exits", expect.node_exits), ("rebuilt", expect.rebuilt), ("effects", expect.effects)):
        for key in keys:
            if key not in labels:
                where = ("expect", section)
                problems.append(Problem(document.line_of(where), where, f"no fault is named {key!r}"))
    if (expect.locked_ms or expect.recovered_transactions) and not scenario.workload.transfers:
        problems.append(
            Problem(document.line_of(("expect",)), ("expect",), "only transfers lock items; add `transfers:`")
        )
    problems += _settings(document, scenario.settings)
    if scenario.needs_containers and scenario.needs_local:
        reason = "cannot combine faults that require containers with faults or workloads that require local processes"
        problems.append(Problem(document.line_of(("faults",)), ("faults",), reason))
    if scenario.workload.eventual and not scenario.workload.registers:
        path = ("workload", "eventual")
        problems.append(Problem(document.line_of(path), path, "this workload reads the registers; add `registers:`"))
    if scenario.workload.backups and not scenario.workload.transfers:
        path = ("workload", "backups")
        problems.append(Problem(document.line_of(path), path, "backups are checked by bank totals; add `transfers:`"))
    if scenario.workload.everything and not (scenario.workload.regions and scenario.workload.backups):
        path = ("workload", "everything")
        problems.append(Problem(document.line_of(path), path, "this workload also requires `regions:` and `backups:`"))
    return problems


def _regions(document: Document, scenario: Scenario) -> list[Problem]:
    spec = scenario.workload.regions
    known = spec.names if spec else ()
    wrong: list[tuple[KeyPath, str]] = [
        (("faults", number), f"region {part.region!r} is not listed in `workload.regions.names`")
        for number, fault in enumerate(scenario.faults)
        for part in fault.parts
        if isinstance(part, KillRegion) and part.region not in known
    ]
    if spec and not 2 <= len(set(known)) == len(known) <= REGIONS_MAX:
        wrong.append((("workload", "regions", "names"), f"expected 2 to {REGIONS_MAX} distinct regions"))
    if spec and scenario.workload.encryption:
        wrong.append((("workload", "encryption"), "cannot change the keys of a global table; remove `regions:`"))
    if spec and scenario.workload.streams:
        wrong.append((("workload", "streams"), "disables the stream that `regions:` needs; remove one of the two"))
    return [Problem(document.line_of(path), path, reason) for path, reason in wrong]


def _requests(document: Document, scenario: Scenario) -> list[Problem]:
    """Find the faults for requests that could not work, or that a workload would mistake for a defect."""
    workload, reasons = scenario.workload, []
    for rule in scenario.request_rules:
        if workload.regions and not set(rule.region) <= set(workload.regions.names[:1]):
            reasons.append("faults for requests apply only to the first region")
        if workload.tables and not rule.table:
            reasons.append("the `tables` workload would miss its time limit; select other requests with `table`")
        if workload.backups and rule.error == "ResourceNotFoundException":
            reasons.append(f"the `backups` workload takes {rule.error} to mean that a table was deleted")
    return [Problem(document.line_of(("faults",)), ("faults",), reason) for reason in reasons]


def _membership(document: Document, scenario: Scenario) -> list[Problem]:
    """Find the changes of membership that could never finish, in an otherwise valid scenario."""
    replace_after_ms = MembershipSettings.model_validate(scenario.settings.get("membership") or {}).replace_after_ms
    spare = sum(fault.times for fault in scenario.faults if isinstance(fault, AddNode))
    wrong: list[tuple[KeyPath, str]] = []
    if spare > ADDED_NODES_MAX:
        wrong.append((("faults",), f"a scenario can add at most {ADDED_NODES_MAX} nodes, not {spare:,}"))
    for number, fault in enumerate(scenario.faults):
        if isinstance(fault, RemoveNode | LoseNode):
            spare -= fault.times
            if spare < 0:
                reason = "this would leave fewer than three nodes, but each AZ needs one; add an `add_node` step"
                wrong.append((("faults", number), reason))
        if isinstance(fault, LoseNode) and replace_after_ms > REPLACE_AFTER_MS_MAX:
            reason = (
                f"the cluster would wait {replace_after_ms / 1000:g} s before it rebuilds the node's replicas; "
                f"set `settings.membership.replace_after_ms` to at most {REPLACE_AFTER_MS_MAX}"
            )
            wrong.append((("faults", number), reason))
    return [Problem(document.line_of(path), path, reason) for path, reason in wrong]


def _hot_partition(document: Document, scenario: Scenario) -> list[Problem]:
    """Validate the `hot` workload of an otherwise valid scenario."""
    hot, count = scenario.workload.hot, _cluster_settings(scenario.settings).partitions.count
    path: KeyPath
    if hot is None and scenario.expect.throttled_percent_after_split is not None:
        path, reason = ("expect", "throttled_percent_after_split"), "this measures a hot partition; add `hot:`"
    elif hot is not None and hot.partition > count:
        path, reason = ("workload", "hot", "partition"), f"the cluster starts with partitions 1 to {count}"
    else:
        return []
    return [Problem(document.line_of(path), path, reason)]


def _impossible_faults(document: Document, scenario: Scenario, cluster: StartingCluster | None) -> list[Problem]:
    settings = _cluster_settings(scenario.settings, routers=1 if scenario.workload.regions else ROUTERS)
    cluster = cluster or StartingCluster(members_of(settings.nodes, settings.routers))
    may_split = settings.splits.automatic and (scenario.workload.hot or "splits" in scenario.settings)
    last_partition = None if may_split or cluster.is_running else settings.partitions.count
    reasons = impossible_faults(scenario.faults, cluster, last_partition)
    return [Problem(document.line_of(("faults", index)), ("faults", index), text) for index, text in reasons.items()]


def _cluster_settings(given: dict[str, Any], routers: int = 1) -> ClusterSettings:
    return load_settings(settings_text(nodes=3, routers=routers, overrides=given, data_folders={}), "settings")


def _wrong_victims(fault: ChaosFault, labels: Sequence[str]) -> list[str]:
    """Return the errors in a fault's victim expressions. `labels` has the names of the earlier faults."""
    reasons = []
    for part in fault.parts:
        texts = [str(getattr(part, field, None) or "") for field in ("victim", "to")]
        named = [label for label in map(victims.label_in, texts) if label and label not in labels]
        reasons += [f"no earlier fault is named {label!r}" for label in named]
    return reasons


def _settings(document: Document, given: dict[str, Any]) -> list[Problem]:
    """Validate the overrides of cluster.yaml now, instead of when the cluster fails to start."""
    unknown = [key for key in given if key not in SETTINGS]
    if unknown:
        known = f"unknown key; expected one of: {', '.join(sorted(SETTINGS))}"
        return [Problem(document.line_of(("settings", key)), ("settings", key), known) for key in unknown]
    try:
        _cluster_settings(given)
    except SettingsError as error:
        paths: list[tuple[KeyPath, str]] = [(("settings", *one.path), one.reason) for one in error.problems]
        return [Problem(document.line_of(path), path, reason) for path, reason in paths]
    return []


def _problem(document: Document, model: type, details: ErrorDetails, prefix: KeyPath) -> Problem:
    path: KeyPath = (*prefix, *details["loc"])
    reason = model_error_reason(model, details).removeprefix("Value error, ")
    return Problem(document.line_of(path), path, reason)
