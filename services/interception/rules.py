"""The rules that inject faults into individual requests, and the state of each rule. Pure.

Invariant: given the same requests in the same order, a rule selects the same ones.
"""

import random
import re
from typing import Annotated, Any, Final

from pydantic import BaseModel, BeforeValidator, ConfigDict, Field, ValidationError

from dynamo.requests import operation_names
from runtime.spelling import did_you_mean
from runtime.texts import printable
from services.interception.errors import ERRORS
from services.interception.facts import INDEX_READS, INVOKE_FUNCTION, ITEM_WRITES, PAGED, READS, WRITES, RequestFacts
from topology.base.faults import KINDS, REQUEST_SECONDS_MAX
from topology.settings.cluster import FaultInjectionSettings

DELAY_MS_MAX: Final = 60_000
NAMES_MAX: Final = 100
SHAPES_MAX: Final = 10_000
# The kinds that hold the followers back.
LAGGING: Final = ("stale-read", "index-lag")

_WRITING: Final = (*ITEM_WRITES, "TransactWriteItems", "ExecuteStatement", "ExecuteTransaction")
# The operations that each kind applies to. Kinds that are not listed apply to all operations.
_OPERATIONS: Final = {
    "lost-response": (*_WRITING, "BatchWriteItem", "BatchExecuteStatement"),
    "stale-read": ("GetItem", "BatchGetItem", *PAGED, "BatchExecuteStatement"),
    "index-lag": INDEX_READS,
    "short-page": PAGED,
    "unprocessed": ("BatchGetItem", "BatchWriteItem"),
    "reorder": ("BatchGetItem",),
    "conflict": (*_WRITING, "TransactGetItems"),
    "duplicate": (INVOKE_FUNCTION,),
}
# The names that select all reads or all writes of items, which includes the PartiQL statements of that sort.
_GROUPS: Final = {"reads": READS, "writes": frozenset(WRITES)}
# Maps each kind-specific option to the kinds that accept it.
_OPTIONS: Final = {
    "index": ("index-lag", "short-page", "throttle", "error", "delay"),
    "skip_writes": LAGGING,
    "entries": ("unprocessed",),
    "error": ("error",),
    "delay_ms": ("delay",),
    "close": ("lost-response",),
}

# For each kind, what it applies to and what happens to that.
_WORDS: Final = {
    "lost-response": ("write", "lose its response"),
    "stale-read": ("eventually consistent read", "be stale"),
    "index-lag": ("index read", "be stale"),
    "short-page": ("paged read", "return a short page"),
    "unprocessed": ("batch", "leave entries unprocessed"),
    "reorder": ("batch read", "return its items in reverse order"),
    "conflict": ("write or transaction", "fail with a conflict"),
    "throttle": ("request", "be throttled"),
    "error": ("request", "fail with {rule.error}"),
    "delay": ("request", "be delayed by {rule.delay_ms:,} ms"),
    "duplicate": ("batch of stream records", "be delivered twice"),
}

_Name = Annotated[str, Field(min_length=1, max_length=255)]


def _as_names(value: object) -> object:
    return (value,) if isinstance(value, str) else tuple(value) if isinstance(value, list) else value


# One name or a list of alternatives. Without any, every request matches.
_Names = Annotated[tuple[_Name, ...], Field(min_length=1, max_length=NAMES_MAX), BeforeValidator(_as_names)]


class Rule(BaseModel):
    """A rule that selects requests and injects one kind of fault. See docs/testing/request_faults.md."""

    model_config = ConfigDict(strict=True, extra="forbid", frozen=True)

    kind: _Name
    operation: _Names = ()
    table: _Names = ()
    index: _Names = ()
    region: _Names = ()
    shapes: list[Annotated[str, Field(pattern="^[0-9a-f]{8}$")]] | None = Field(
        None, min_length=1, max_length=SHAPES_MAX
    )
    skip: int = Field(0, ge=0)
    # 0: no limit.
    count: int = Field(1, ge=0)
    probability: float | None = Field(None, gt=0, le=1)
    seed: int = 0
    spare_retries: bool = False
    skip_writes: int = Field(0, ge=0)
    entries: int = Field(1, ge=1, le=99)
    error: _Name = "InternalServerError"
    delay_ms: int = Field(1000, ge=1, le=DELAY_MS_MAX)
    close: bool = False
    # 0: until the rule is cleared.
    seconds: float = Field(600, ge=0, le=REQUEST_SECONDS_MAX)
    lasting: bool = False

    def __str__(self) -> str:
        given = self.model_dump(exclude_defaults=True, exclude={"kind", "seconds"})
        given |= {name: ",".join(value) for name, value in given.items() if isinstance(value, tuple)}
        return printable(" ".join([self.kind, *(f"{name}={value}" for name, value in given.items())]))

    @property
    def sentence(self) -> str:
        """Describe the rule for the list of active faults."""
        (noun, effect), chance = _WORDS[self.kind], self.probability or 1
        operations = [name.removesuffix("s") if name in _GROUPS else name for name in self.operation]
        words = (
            "a" if self.count or self.shapes or self.spare_retries or chance < 1 else "every",
            f"{' or '.join(operations)} request" if operations else noun,
            self.index and f"on index {' or '.join(self.index)}",
            self.table and f"{'of' if self.index else 'on'} table {' or '.join(self.table)}",
            self.region and f"in {' or '.join(self.region)}",
            f"will {effect.format(rule=self)}",
        )
        limits = (
            chance < 1 and f"with a probability of {100 * chance:g} %",
            self.skip and f"after the first {self.skip:,}",
            self.count and f"{'once' if self.count == 1 else f'{self.count:,} times'} per router",
        )
        text = ", ".join([" ".join(str(word) for word in words if word), *(str(limit) for limit in limits if limit)])
        return printable(re.sub("^a (?=[eiEIU])", "an ", text))

    @property
    def fails_every_write(self) -> bool:
        selecting = self.model_dump(exclude_defaults=True, exclude={"kind", "error", "seed", "seconds", "lasting"})
        if "writes" in self.operation:
            del selecting["operation"]
        is_unlimited = selecting in ({"count": 0}, {"count": 0, "probability": 1})
        return is_unlimited and self.kind in ("error", "throttle", "conflict")


def parse_rule(members: dict[str, Any]) -> Rule:
    """Parse and validate a rule, ignoring fields that are None. Raises ValueError with the reason."""
    members = {name: value for name, value in members.items() if value is not None}
    try:
        rule = Rule.model_validate({"count": 0} | members if "probability" in members else members)
    except ValidationError as error:
        first = error.errors()[0]
        name = str(first["loc"][0])
        if first["type"] == "extra_forbidden":
            raise ValueError(f"unknown option {name!r}{did_you_mean(name, Rule.model_fields)}") from None
        raise ValueError(f"{name}: {first['msg'].lower()}") from None
    if cause := _contradiction(rule):
        raise ValueError(cause)
    return rule


def error_rate_rules(settings: FaultInjectionSettings, seed: int) -> dict[str, Rule]:
    """Return the rules, by id, that a router starts with."""
    rates = {"read": settings.read_error_rate, "write": settings.write_error_rate}
    common = {"kind": "throttle", "seconds": 0, "lasting": True}
    return {
        f"{sort}-error-rate": parse_rule(common | {"operation": f"{sort}s", "probability": rate, "seed": seed + at})
        for at, (sort, rate) in enumerate(rates.items())
        if rate
    }


def _contradiction(rule: Rule) -> str:
    kind = rule.kind
    for what, given, names in (("kind", kind, KINDS), ("error", rule.error, ERRORS)):
        if given not in names:
            return f"unknown {what} {given!r}" + (did_you_mean(given, names) or f"; expected one of {', '.join(names)}")
    for option, kinds in _OPTIONS.items():
        if kind not in kinds and getattr(rule, option) != Rule.model_fields[option].default:
            return f"{option} does not apply to {kind}, only to {', '.join(kinds)}"
    if rule.seed and rule.probability is None:
        return "seed needs a probability"
    if any(":" in table or "/" in table for table in rule.table):
        return "table must be a name, not an ARN"
    return next(filter(None, (_unsuitable(rule, operation) for operation in rule.operation)), "")


def _unsuitable(rule: Rule, operation: str) -> str:
    kind, members = rule.kind, _GROUPS.get(operation, {operation})
    if kind in _OPERATIONS and members.isdisjoint(_OPERATIONS[kind]):
        return f"{kind} does not apply to {operation}, only to {', '.join(_OPERATIONS[kind])}"
    if kind not in _OPERATIONS and operation not in _GROUPS:
        known = {*operation_names(), *operation_names("dynamodbstreams")}
        if operation not in known:
            return f"unknown operation {operation!r}{did_you_mean(operation, [*known, *_GROUPS])}"
    return f"{operation} does not read an index" if rule.index and members.isdisjoint(INDEX_READS) else ""


class RuleState:
    def __init__(self, rule: Rule, expires_at_s: float) -> None:
        self.rule = rule
        self.expires_at_s = expires_at_s
        self.injections = 0
        # Selected requests that are still running. A request that fails anyway does not count as an injection.
        self.in_flight = 0
        # Whether the followers have been held back for this rule since its last injection.
        self.is_lagging = False
        self._matches = 0
        self._writes = 0
        self._shapes = frozenset(rule.shapes or ())
        self._spared: set[str] = set()
        self._random = random.Random(rule.seed)

    @property
    def is_used_up(self) -> bool:
        return 0 < self.rule.count <= self.injections

    def wants_lag(self) -> bool:
        """Count a write, and return whether the followers must be held back before it."""
        self._writes += 1
        return self.rule.kind in LAGGING and self._writes > self.rule.skip_writes and not self.is_used_up

    def selects(self, operation: str, facts: RequestFacts, region: str = "", attempt: int = 1, line: str = "") -> bool:
        """Return whether a request should get the fault. A request that matches the rule is counted either way."""
        rule, sender = self.rule, self._sender(facts.shape, line)
        is_spared = sender in self._spared
        self._spared.discard(sender)
        if not self._fits(operation, facts, region):
            return False
        self._matches += 1
        if self._matches <= rule.skip or (rule.spare_retries and (is_spared or attempt > 1)):
            return False
        if rule.probability is not None and self._random.random() >= rule.probability:
            return False
        return not 0 < rule.count <= self.injections + self.in_flight

    def _fits(self, operation: str, facts: RequestFacts, region: str) -> bool:
        rule, group = self.rule, "writes" if facts.is_write else None if facts.consistent is None else "reads"
        return (
            rule.kind in facts.faults
            and (not rule.operation or operation in rule.operation or group in rule.operation)
            and (not rule.table or any(table in rule.table for table in facts.tables))
            and (not rule.index or facts.index in rule.index)
            and (not rule.region or region in rule.region)
            and (not self._shapes or facts.shape in self._shapes)
        )

    def injected(self, shape: str, line: str = "") -> None:
        self.injections += 1
        if self.rule.spare_retries and len(self._spared) < SHAPES_MAX:
            self._spared.add(self._sender(shape, line))

    def _sender(self, shape: str, line: str) -> str:
        """Exploration selects by shape, and must reach every calling line that sends one."""
        return shape + line if self._shapes else shape
