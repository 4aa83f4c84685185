"""Victims: the processes that a fault affects. Scenarios name them by role, resolved at injection time. Pure.

Called by chaos.faults to validate a victim and by chaos.arena to resolve it. Invariant: the same text, view and random
state select the same victims.

    n2, r1                       the process with that name
    leader of partition 3        its current leader; also `leader of the catalog`
    follower of partition 3      a node that holds one of its replicas and is not its leader
    any node, any router         a random node or router, based on the seed
    any leader                   a node that leads at least one data partition
    any new voter                the destination of a move, while the replica that it replaces is still a voter
    az-b, any az                 every process in an AZ
    az of leader of partition 3  every process in the AZ of any of the above
    node in az-b                 the nodes of an AZ, without its routers
    same as NAME                 the victims of the fault with that name
    other than NAME              a node in a different AZ from those victims
"""

import random
import re
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field

from chaos.targets.roster import Member
from topology.placement.assignment import CATALOG_PARTITION

ROLES = (
    "`leader of partition 3`, `leader of the catalog`, `follower of partition 3`,"
    " `any node`, `any router`, `any leader`, `any new voter`, `any az`, `az of ...`, `node in ...`,"
    " `same as NAME` or `other than NAME`"
)
GRAMMAR = f"a process (n2, r1), an AZ (az-b), {ROLES}"


class NoVictim(Exception):
    """No process currently matches a victim expression."""


class NoVictimYet(NoVictim):
    """No node has the role at the moment, but one may have it soon."""


@dataclass(frozen=True, slots=True)
class ClusterView:
    """A snapshot of the cluster, against which victim expressions are resolved."""

    members: Sequence[Member]
    # The leader of each partition, or "" if it has none. Partition 0 is the catalog.
    leaders: Mapping[int, str]
    # The victims of earlier faults, by the fault's name.
    victims_by_label: Mapping[str, Sequence[str]] = field(default_factory=dict)
    # Processes that are not running. Random choices avoid them if possible.
    down: frozenset[str] = frozenset()
    # Nodes that were removed or lost.
    former: Sequence[Member] = ()
    # The nodes that hold each partition. A partition that is missing here is on all nodes.
    replicas: Mapping[int, Sequence[str]] = field(default_factory=dict)
    new_voters: Sequence[str] = ()

    def az_of(self, name: str) -> str:
        """The AZ of a current or former process. Raises NoVictim."""
        for member in (*self.members, *self.former):
            if member.name == name:
                return member.az
        raise NoVictim(f"unknown process {name!r}")

    @property
    def nodes(self) -> list[str]:
        return [member.name for member in self.members if not member.is_router]

    @property
    def routers(self) -> list[str]:
        return [member.name for member in self.members if member.is_router]

    @property
    def zones(self) -> list[str]:
        return list(dict.fromkeys(member.az for member in self.members))

    def up(self, names: Sequence[str]) -> list[str]:
        """Return the named processes that are running, or all of `names` if none is running."""
        return [name for name in names if name not in self.down] or list(names)

    def in_az(self, az: str) -> list[str]:
        return [member.name for member in self.members if member.az == az]


_Rule = tuple[re.Pattern[str], Callable[[ClusterView, re.Match[str], random.Random], list[str]]]


def _partition(match: re.Match[str]) -> int:
    return CATALOG_PARTITION if match["catalog"] else int(match["partition"])


def _leader(view: ClusterView, match: re.Match[str], rng: random.Random) -> list[str]:
    del rng
    partition = _partition(match)
    leader = view.leaders.get(partition, "")
    if not leader:
        raise NoVictimYet(f"partition {partition} currently has no leader")
    return [leader]


def _follower(view: ClusterView, match: re.Match[str], rng: random.Random) -> list[str]:
    leader = _leader(view, match, rng)[0]
    holders = view.replicas.get(_partition(match), view.nodes)
    return [_choose(view.up([name for name in view.nodes if name != leader and name in holders]), rng)]


def _any(view: ClusterView, match: re.Match[str], rng: random.Random) -> list[str]:
    wanted = match["wanted"]
    if wanted == "node":
        return [_choose(view.up(view.nodes), rng)]
    if wanted == "router":
        return [_choose(view.up(view.routers), rng)]
    if wanted == "new voter":
        if not view.new_voters:
            raise NoVictimYet("no move currently has a new voter")
        return [_choose(view.new_voters, rng)]
    if wanted == "az":
        alive = [az for az in view.zones if not view.down.issuperset(view.in_az(az))]
        return view.in_az(_choose(alive or view.zones, rng))
    led = {leader for partition, leader in view.leaders.items() if leader and partition != CATALOG_PARTITION}
    return [_choose(sorted(led), rng)]


def _az_of(view: ClusterView, match: re.Match[str], rng: random.Random) -> list[str]:
    return view.in_az(view.az_of(choose(match["rest"], view, rng)[0]))


def _node_in(view: ClusterView, match: re.Match[str], rng: random.Random) -> list[str]:
    nodes = set(view.nodes)
    return [name for name in choose(match["rest"], view, rng) if name in nodes]


def _victims_of(view: ClusterView, label: str) -> Sequence[str]:
    if label not in view.victims_by_label:
        raise NoVictim(f"no fault named {label!r} has been injected yet")
    return view.victims_by_label[label]


def _same(view: ClusterView, match: re.Match[str], rng: random.Random) -> list[str]:
    del rng
    return list(_victims_of(view, match["label"]))


def _other(view: ClusterView, match: re.Match[str], rng: random.Random) -> list[str]:
    zones = {view.az_of(name) for name in _victims_of(view, match["label"])}
    return [_choose([name for name in view.nodes if view.az_of(name) not in zones], rng)]


def _named(view: ClusterView, match: re.Match[str], rng: random.Random) -> list[str]:
    del rng
    name = match["name"]
    if name in view.zones:
        return view.in_az(name)
    known = [*(member.name for member in view.members), *view.zones]
    if name not in (*known, *(member.name for member in view.former)):
        raise NoVictim(f"unknown process or AZ {name!r}; expected one of {', '.join(known)}, or a role: {ROLES}")
    return [name]


_ROLE = r"of (?:partition (?P<partition>\d+)|(?P<catalog>the catalog))"
_RULES: tuple[_Rule, ...] = (
    (re.compile(rf"leader {_ROLE}"), _leader),
    (re.compile(rf"follower {_ROLE}"), _follower),
    (re.compile(r"any (?P<wanted>node|router|az|leader|new voter)"), _any),
    (re.compile(r"az of (?P<rest>.+)"), _az_of),
    (re.compile(r"node in (?P<rest>.+)"), _node_in),
    (re.compile(r"same as (?P<label>[a-z0-9-]+)"), _same),
    (re.compile(r"other than (?P<label>[a-z0-9-]+)"), _other),
    (re.compile(r"(?P<name>[a-z0-9-]+)"), _named),
)


def choose(text: str, view: ClusterView, rng: random.Random) -> list[str]:
    """Resolve the victim expression `text` to process names. Raises NoVictim."""
    for pattern, rule in _RULES:
        match = pattern.fullmatch(text)
        if match is not None:
            found = rule(view, match, rng)
            if not found:
                raise NoVictim(f"no process currently matches {text!r}")
            return found
    raise NoVictim(f"invalid victim {text!r}; expected {GRAMMAR}")


def is_valid(text: str) -> bool:
    for pattern, rule in _RULES:
        match = pattern.fullmatch(text)
        if match is not None:
            return is_valid(match["rest"]) if rule in (_az_of, _node_in) else True
    return False


def label_in(text: str) -> str:
    """Return the name of the fault that a victim expression refers to, or "" if there is none."""
    match = re.search(r"(?:same as|other than) ([a-z0-9-]+)$", text)
    return match[1] if match else ""


def _choose(names: Sequence[str], rng: random.Random) -> str:
    if not names:
        raise NoVictim("there are no matching processes to choose from")
    return rng.choice(list(names))
