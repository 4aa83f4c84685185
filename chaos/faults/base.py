"""The base class of faults.

chaos.executor calls faults on the main thread. `heal` may be called repeatedly and at any time after `inject` has
started, even if `inject` failed partway. A fault acts only through its arena.
"""

from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import Annotated, Any, ClassVar

from pydantic import AfterValidator, Field, field_validator, model_validator

from chaos import victims
from chaos.arena import RunArena
from chaos.spans import SpanField
from chaos.targets.base import TargetError
from local.base.errors import CommandError
from topology.base.faults import normalized
from topology.settings.values import Section

# A long-running fault is a generator. Other faults can act whenever it yields.
Steps = Iterator[None]
Arena = RunArena


def _validate_victim(text: str) -> str:
    if not victims.is_valid(text):
        raise ValueError(f"invalid victim {text!r}; expected {victims.GRAMMAR}")
    return text


Victim = Annotated[str, AfterValidator(_validate_victim)]


class ChaosFault(Section):
    """Every entry of `faults` has these keys, in addition to the parameters of its fault."""

    # The fault's name as results spell it. Set by chaos.faults.registry.
    type_name: ClassVar[str] = ""
    # False for faults that end on their own and so need no `for`.
    needs_duration: ClassVar[bool] = True
    # Whether the fault uses the nodes' fault injection service.
    needs_injection: ClassVar[bool] = False
    # Whether the fault needs a target whose networks can be disconnected.
    needs_containers: ClassVar[bool] = False
    # Whether the fault needs direct access to the cluster's files or processes, which rules out containers.
    needs_local: ClassVar[bool] = False
    # Whether the fault applies only to nodes. If so, a victim that can only be a router is rejected.
    hits_nodes: ClassVar[bool] = False
    # Whether the fault changes the cluster's nodes or partitions and is never healed.
    is_permanent: ClassVar[bool] = False

    # The fault's name.
    fault: str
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

    @field_validator("fault")
    @classmethod
    def _normalize_name(cls, given: str) -> str:
        return cls.type_name or given

    @property
    def is_destructive(self) -> bool:
        """Whether the fault can cause lasting changes. A clock that is ahead, for example, advances hybrid time."""
        return self.is_permanent or self.fault in ("damage", "archive_away", "clock")

    @property
    def parts(self) -> Sequence[ChaosFault]:
        """The faults that may actually be injected: the choices of a mix, or else only this fault."""
        return (self,)

    def inject(self, arena: Arena, state: FaultState) -> Steps | None:
        """Inject the fault. Record each change in `state` before making it, so that `heal` can undo it."""
        raise NotImplementedError

    def heal(self, arena: Arena, state: FaultState) -> None:
        """Undo the changes recorded in `state`. By default, there is nothing to undo."""


class FaultState:
    """The state of one injection, which `inject` records for `heal` and for the report."""

    def __init__(self) -> None:
        self.victims: list[str] = []
        # Set by the executor: the prefix of the injection's rule ids, and its planned duration.
        self.id = ""
        self.for_s = 0.0
        # The fault that a mix chose. The scenario cannot list the exits that it causes in advance.
        self.chosen: ChaosFault | None = None
        # How the report describes the victims. If empty, their names are used.
        self.display_name = ""
        self.detail = ""
        # Set by a fault for requests that matched none.
        self.has_missed = False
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
