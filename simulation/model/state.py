"""The state of the model: four nodes, a partition and its child. Everything is immutable and cheap to hash."""

from dataclasses import dataclass
from functools import cache
from typing import NamedTuple

from replication.membership import Membership, first_membership
from replication.raft.log_survey import LogCondition

NODES = ("a", "b", "c", "d")
FOUNDERS, MOVED = ("a", "b", "c"), ("a", "b", "d")
ZONES = (("a",), ("b",), ("c", "d"))
PARENT, CHILD = 0, 1
GROUP_NAMES = ("parent", "child")
INTACT, TAIL_LOST, DISK_LOST = LogCondition.INTACT, LogCondition.TAIL_LOST, LogCondition.DISK_LOST


@dataclass(frozen=True, slots=True, eq=False)
class Log:
    """A log, represented by its last entry. Equal logs are the same object."""

    before: Log | None
    term: int
    index: int
    membership: Membership
    split: Log | None  # the Split entry, if it is before the last entry
    is_split: bool

    def prefixes(self) -> list[Log]:
        """Return this log and all its prefixes, longest first."""
        return [self, *(self.before.prefixes() if self.before else ())]

    def contains(self, other: Log | None) -> bool:
        log: Log | None = self
        while log is not None and log is not other:
            log = log.before
        return log is other

    @property
    def position(self) -> tuple[int, int]:
        return self.term, self.index

    @property
    def split_entry(self) -> Log | None:
        return self if self.is_split else self.split


@cache
def first_log(term: int, index: int, voters: tuple[str, ...]) -> Log:
    return Log(None, term, index, first_membership(voters), None, False)


@cache
def _appended(log: Log, term: int, index: int, membership: Membership | None, is_split: bool) -> Log:
    return Log(log, term, index, membership.at(index) if membership else log.membership, log.split_entry, is_split)


def append(log: Log, term: int, membership: Membership | None = None, *, skip: int = 1, is_split: bool = False) -> Log:
    return _appended(log, term, log.index + skip, membership and membership.at(0), is_split)


# EMPTY is the log of a replica that was opened by an incoming message. FOUNDING is a founding node's initial log.
EMPTY, FOUNDING = first_log(0, 1, ()), first_log(0, 1, FOUNDERS)


class Replica(NamedTuple):
    log: Log | None = None  # None: the node has no replica of the group
    term: int = 0
    mark: LogCondition = INTACT
    former: Log | None = None  # the log of a deleted replica; its last position is stored as the floor
    has_split: bool = False  # whether the replica has applied the Split entry
    leads: bool = False
    commit: Log | None = None  # only on a leader that has committed an entry in its term
    is_elector: bool = False  # whether it had a rebuild mark when it voted in this term's recovery election


class Group(NamedTuple):
    replicas: tuple[Replica, ...] = (Replica(),) * len(NODES)
    # Read only by the property checks: the longest committed log, and the term of every leader so far.
    committed: Log | None = None
    terms: tuple[int, ...] = ()

    def by_node(self) -> dict[str, Replica]:
        return dict(zip(NODES, self.replicas, strict=True))


class Catalog(NamedTuple):
    replicas: tuple[str, ...] = FOUNDERS
    wanted: tuple[str, ...] = FOUNDERS
    generation: int = 1
    child_replicas: tuple[str, ...] = ()
    is_upgraded: bool = True  # False while an older release without joint memberships writes the log


class Bounds(NamedTuple):
    """How many more times each event may happen."""

    moves: int = 0  # the first moves a replica from c to d; the second cancels or reverses it
    losses: int = 0
    cuts: int = 0
    splits: int = 0
    leases: int = 0  # a flag rather than a count: 1 enables leases
    leader_changes: int = 0  # a leader restarts, transfers leadership, or is deposed without noticing
    outages: int = 0  # an AZ fails and never returns
    upgrades: int = 0  # if 1, the cluster starts on a release without joint memberships


class State(NamedTuple):
    groups: tuple[Group, ...]
    left: Bounds
    catalog: Catalog = Catalog()
    promises: frozenset[tuple[str, str]] = frozenset()  # (follower, leader): the parent's leases
    undecided: tuple[str, ...] = ()  # during a power cut, the nodes whose outcome has not been chosen yet
    down: tuple[str, ...] = ()  # the nodes of the AZ that has failed

    def with_group(self, group: int, changed: Group) -> State:
        groups = (changed, self.groups[CHILD]) if group == PARENT else (self.groups[PARENT], changed)
        return State(groups, self.left, self.catalog, self.promises, self.undecided, self.down)

    def with_replica(self, group: int, node: str, replica: Replica) -> State:
        (replicas, committed, terms), at = self.groups[group], NODES.index(node)
        return self.with_group(group, Group((*replicas[:at], replica, *replicas[at + 1 :]), committed, terms))

    def replica(self, group: int, node: str) -> Replica:
        return self.groups[group].replicas[NODES.index(node)]

    def spend(self, event: str) -> State:
        return self._replace(left=self.left._replace(**{event: getattr(self.left, event) - 1}))


class Step(NamedTuple):
    text: str
    state: State
    is_fault: bool = False  # liveness must not depend on such a step


def first_state(bounds: Bounds) -> State:
    """Return the initial state, in which node a leads and all founding nodes have its first entry."""
    log = append(FOUNDING, 1)
    replicas = (Replica(log, 1, leads=True, commit=log), Replica(log, 1), Replica(log, 1), Replica())
    return State((Group(replicas, log, (1,)), Group()), bounds, Catalog(is_upgraded=not bounds.upgrades))
