"""The base class of faults, and the interface through which they reach the cluster.

chaos.executor calls faults on the main thread. `heal` may be called repeatedly and at any time after `inject` has
started, even if `inject` failed partway. A fault acts only through its arena.
"""

from __future__ import annotations

import random
from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import Annotated, Any, ClassVar, Protocol

from pydantic import AfterValidator, Field, model_validator

from chaos import victims
from chaos.spans import SpanField
from chaos.targets.base import Target, TargetError
from chaos.victims import ClusterView
from local.base.errors import CommandError
from topology.base.faults import fault_name, normalized
from topology.settings.values import Section

# A long-running fault is a generator. Other faults can act whenever it yields.
Steps = Iterator[None]


class FaultServices(Protocol):
    """The fault injection services of all nodes. Implemented by chaos.injection."""

    def set_rules(self, node: str, rules: Sequence[Any]) -> None:
        """Add fault rules to a node. Raises TargetError."""

    def clear_rules(self, node: str, ids: Sequence[str]) -> None:
        """Remove fault rules from a node. Raises TargetError."""

    def left(self) -> list[str]:
        """Describe each rule that is still active."""

    def close(self) -> None:
        """Close the connections to the nodes."""


class Arena(Protocol):
    """The part of a run that faults can access."""

    target: Target
    rng: random.Random

    def view(self) -> ClusterView:
        """Return the cluster's current members and leaders."""

    def pick(self, text: str) -> list[str]:
        """Resolve a victim expression to process names. Raises victims.NoVictim."""

    def note(self, text: str) -> None:
        """Add a line to the report."""

    def expect_exit(self, name: str, *, status: int, is_counted: bool = True) -> None:
        """Expect a process to exit with `status`. If `is_counted`, the scenario must list it in `node_exits`."""

    def set_rules(self, node: str, rules: Sequence[Any]) -> None:
        """Add fault rules (local.clients.faults) to a node. Raises TargetError."""

    def clear_rules(self, node: str, ids: Sequence[str]) -> None:
        """Remove fault rules from a node. Does nothing if the node is down, because its rules ended with it."""

    def ensure_running(self, names: Sequence[str]) -> None:
        """Start the named processes that are not running, and wait until they respond."""

    def wait(self, condition: Callable[[], bool], what: str, timeout_s: float) -> Steps:
        """Yield until `condition` holds. Raises TargetError on timeout."""


def _validate_victim(text: str) -> str:
    if not victims.is_valid(text):
        raise ValueError(f"invalid victim {text!r}; expected {victims.GRAMMAR}")
    return text


Victim = Annotated[str, AfterValidator(_validate_victim)]


class ChaosFault(Section):
    """Every entry of `faults` has these keys, in addition to the parameters of its fault."""

    # False for faults that end on their own and so need no `for`.
    needs_duration: ClassVar[bool] = True
    # Whether the fault uses the nodes' fault injection service.
    needs_injection: ClassVar[bool] = False
    # Whether the fault needs a target whose networks can be disconnected.
    needs_containers: ClassVar[bool] = False
    # Whether the fault applies only to nodes. If so, a victim that can only be a router is rejected.
    hits_nodes: ClassVar[bool] = False
    # Whether the fault changes the cluster's nodes or partitions and is never healed.
    is_permanent: ClassVar[bool] = False

    # The fault's name.
    fault: Annotated[str, AfterValidator(str.casefold)]
    # Seconds from the start of the workload until the fault is injected.
    at: SpanField
    # Seconds until the fault is healed. Required unless the fault ends by itself.
    for_: SpanField | None = Field(default=None, alias="for")
    # Seconds between injections.
    every: SpanField | None = None
    # The number of injections. More than one requires `every`.
    times: int = Field(default=1, ge=1, le=1000)
    # Wait until the cluster is healthy and leadership is stable, so that only this fault's effect is measured.
    when_settled: bool = False
    # A label by which later victims and `expect` refer to this fault.
    name: str = Field(default="", pattern=r"^[a-z0-9-]{0,32}$")

    @model_validator(mode="before")
    @classmethod
    def _normalize_keys(cls, given: Any) -> Any:
        return normalized(given) if isinstance(given, dict) else given

    @property
    def is_destructive(self) -> bool:
        """Whether the fault can cause lasting changes. A clock that is ahead, for example, expires items early."""
        return self.is_permanent or fault_name(self.fault) in ("damage", "archive-away", "clock", "clock-skew")

    @property
    def uses_injection(self) -> bool:
        """Whether this fault, or any fault that it may choose, uses the nodes' fault injection service."""
        return self.needs_injection

    @property
    def parts(self) -> Sequence[ChaosFault]:
        """The faults that may actually be injected: the choices of a mix, or else only this fault."""
        return (self,)

    @property
    def needs_local(self) -> bool:
        """Whether the fault needs direct access to the cluster's files or processes, which rules out containers."""
        return False

    def prepare(self, arena: Arena) -> None:
        """Prepare the fault before the load begins."""

    def inject(self, arena: Arena, state: FaultState) -> Steps | None:
        """Inject the fault. Record each change in `state` before making it, so that `heal` can undo it."""
        raise NotImplementedError

    def heal(self, arena: Arena, state: FaultState) -> None:
        """Undo the changes recorded in `state`."""
        raise NotImplementedError


class FaultState:
    """The state of one injection, which `inject` records for `heal` and for the report."""

    def __init__(self) -> None:
        self.victims: list[str] = []
        # Set by the executor: the prefix of the injection's rule ids, and its planned duration.
        self.id = ""
        self.for_s = 0.0
        # If a mix chose the fault, the scenario cannot list the resulting exits in advance.
        self.is_from_mix = False
        # The fault type to report, if it differs from the scenario's (as for a mix).
        self.type_name = ""
        # How the report describes the victims. If empty, their names are used.
        self.display_name = ""
        self.detail = ""
        # The ids of the rules that were set, by node.
        self.rules: dict[str, list[str]] = {}
        # Any other data that `heal` needs.
        self.saved: dict[str, Any] = {}

    @property
    def subject(self) -> str:
        return self.display_name or ", ".join(self.victims)


def on_each(names: Iterable[str], act: Callable[[str], object]) -> None:
    """Call `act` for every name, even if some calls fail. Raises one TargetError that lists all failures."""
    failures = []
    for name in list(names):
        try:
            act(name)
        except (TargetError, CommandError, OSError) as error:
            failures.append(str(error))
    if failures:
        raise TargetError("; ".join(failures))


def heal_rules(arena: Arena, state: FaultState) -> None:
    """Remove an injection's rules from all nodes. Rules that cannot be removed stay in `state` for a retry."""

    def clear(node: str) -> None:
        arena.clear_rules(node, state.rules[node])
        del state.rules[node]

    on_each(state.rules, clear)


def running_only(arena: Arena, names: Sequence[str], act: str) -> list[str]:
    """Return the named processes that are running. Raises TargetError if none is running."""
    found = [name for name in names if arena.target.is_running(name)]
    if not found:
        raise TargetError(f"no process to {act}: {', '.join(names)} {'is' if len(names) == 1 else 'are'} not running")
    return found


def nodes_only(arena: Arena, names: Sequence[str]) -> list[str]:
    """Return the nodes among `names`, or raise TargetError if there are none. Routers have no disk or fault service."""
    nodes = set(arena.view().nodes)
    found = [name for name in names if name in nodes]
    if not found:
        if gone := [member.name for member in arena.view().former if member.name in names]:
            raise TargetError(f"the victim is no longer in the cluster: {', '.join(gone)}")
        raise TargetError(f"this fault applies only to nodes, not to {', '.join(names)}")
    return found
