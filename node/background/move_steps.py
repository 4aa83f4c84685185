"""Decides the next membership change that moves a partition's replicas to the nodes in the catalog. Pure.

Invariant: every step is derived from the group's current membership and the catalog. A new leader therefore continues
where the old one stopped, and the same steps clean up after an abandoned move.
"""

from collections.abc import Callable, Container, Mapping
from dataclasses import dataclass
from types import MappingProxyType
from typing import Final

from replication.membership import ChangeKind, Membership, MembershipChange
from topology.placement.assignment import REPLICAS
from topology.placement.moves import find, wanted_replicas, yields_to_split
from wire import catalog_pb2, data_pb2

_NO_ZONES: Final[Mapping[str, str]] = MappingProxyType({})


@dataclass(frozen=True, slots=True)
class TransferLeadership:
    """The leader must leave the group, so it first transfers leadership. `targets` is ordered best first."""

    targets: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class Wait:
    """The move cannot continue until this learner has caught up."""

    learner: str


Step = MembershipChange | TransferLeadership | Wait


def zones_of(catalog: catalog_pb2.Catalog | None) -> Mapping[str, str]:
    """Return the AZ of each node."""
    return {node.id: node.az for node in catalog.nodes} if catalog is not None else _NO_ZONES


def next_step(
    membership: Membership,
    partition: catalog_pb2.Partition,
    leader: str,
    is_caught_up: Callable[[str], bool],
    lost: Container[str] = (),
    is_rebuilding: Callable[[str], bool] = lambda _: False,
    zones: Mapping[str, str] = _NO_ZONES,
) -> Step | None:
    """Return the leader's next step, or None if the members already match the catalog.

    Voters are replaced one at a time. A new voter shares a vote with the voter in its AZ, or else with any departing
    voter, until one of the two is removed. So no AZ has two votes. Older releases gave the new voter a vote of its
    own, or removed a lost voter first, so a stored membership can also have four or two plain voters.

    A `lost` voter is removed before the promotion if the learner `is_rebuilding`, because a rebuild needs the
    confirmation of every voter (replication.log.marks).
    """
    wanted = wanted_replicas(partition)
    voters, learners = membership.voters, membership.learners
    if yields_to_split(partition) and set(voters) == set(partition.replicas):
        # A group with a learner cannot split.
        wanted = tuple(partition.replicas)
    # A lagging voter leaves first, because it makes a quorum harder to reach.
    leaving = sorted(set(voters) - set(wanted), key=lambda node: (is_caught_up(node), node))
    is_complete = len(voters) == len(wanted)
    gone = [node for node in leaving if is_complete and node in lost and node != leader and not is_caught_up(node)]
    missing = [node for node in wanted if node not in voters]
    covered = {zones[node] for node in voters if node in zones and node not in gone}
    if len(covered) < len(wanted):
        # An AZ that lacks a working voter comes first.
        missing = [node for node in missing if zones.get(node) not in covered]
    unwanted = [node for node in learners if node not in missing]
    if unwanted and not membership.pair:
        return MembershipChange(ChangeKind.REMOVE, unwanted[0])
    if membership.pair or len(voters) > len(wanted):
        others = [node for node in _removable(membership, leaving, zones) if node != leader]
        if others:
            return MembershipChange(ChangeKind.REMOVE, others[0])
        return TransferLeadership(_next_leaders(partition, membership, leader, is_caught_up))
    if learners:
        ready = [node for node in learners if is_caught_up(node)]
        if gone and is_rebuilding(learners[0]):
            return MembershipChange(ChangeKind.REMOVE, gone[0])
        if not ready:
            return Wait(learners[0])
        replaced = _in_shared_zone(gone + leaving, (*voters, ready[0]), zones)[0] if is_complete else ""
        return MembershipChange(ChangeKind.PROMOTE, ready[0], replaced)
    if missing:
        return MembershipChange(ChangeKind.ADD_LEARNER, missing[0])
    return None


def _removable(membership: Membership, leaving: list[str], zones: Mapping[str, str]) -> list[str]:
    """Return the voters that may be removed next from a membership with an extra voter."""
    if membership.pair:
        # If the target has changed and now includes both, one must still be removed. It is added again later.
        return [node for node in leaving if node in membership.pair] or list(reversed(membership.pair))
    return _in_shared_zone(leaving, membership.voters, zones)


def _in_shared_zone(leaving: list[str], voters: tuple[str, ...], zones: Mapping[str, str]) -> list[str]:
    """Return the `leaving` voters that share their AZ with another voter. If there are none, return them all."""
    used = [zones[node] for node in voters if node in zones]
    return [node for node in leaving if node in zones and used.count(zones[node]) > 1] or leaving


def _next_leaders(
    partition: catalog_pb2.Partition, membership: Membership, leader: str, is_caught_up: Callable[[str], bool]
) -> tuple[str, ...]:
    staying = [
        node
        for node in wanted_replicas(partition)
        if node in membership.voters and node != leader and is_caught_up(node)
    ]
    return tuple(sorted(staying, key=lambda node: (node != partition.preferred_leader, node)))


def settled(
    membership: Membership, partition: catalog_pb2.Partition, catalog: catalog_pb2.Catalog | None, *, is_committed: bool
) -> data_pb2.SettledReplicas | None:
    """Return the replica set to report to the catalog, if it is committed, ends a move and is not recorded yet.

    Intermediate memberships are not reported: routers should read only from replicas that stay, and a replica that
    the catalog no longer lists may be deleted permanently.
    """
    if not is_committed or membership.index <= partition.generation:
        return None
    if membership.learners:
        return _moving_back(membership, partition, zones_of(catalog))
    if set(membership.voters) != set(wanted_replicas(partition)):
        return None
    return data_pb2.SettledReplicas(partition=partition.id, replicas=membership.voters, generation=membership.index)


def _moving_back(
    membership: Membership, partition: catalog_pb2.Partition, zones: Mapping[str, str]
) -> data_pb2.SettledReplicas | None:
    """Return the voters to report if one of the catalog's replicas is only a learner in the committed `membership`.

    That happens when a move is cancelled after the old voter was removed. The catalog then records the way back as a
    move, which can be cancelled in turn if the old voter's AZ is down.
    """
    # With the entry's own index, the report would tell the learner's node that the learner has been removed.
    voters, generation = membership.voters, membership.index - 1
    if set(membership.learners).isdisjoint(partition.replicas) or generation <= partition.generation:
        return None
    if not len(voters) == len({zones[node] for node in voters if node in zones}) == REPLICAS:
        return None
    return data_pb2.SettledReplicas(partition=partition.id, replicas=voters, generation=generation)


def missing_from_catalog(known: Membership, partition: catalog_pb2.Partition) -> data_pb2.SettledReplicas | None:
    """Return the voters to report to the catalog if its membership is older than `known`, or else None.

    `known` is the newest membership that this node has seen in the catalog. The catalog can fall behind it by losing
    changes in a recovery from quorum loss (docs/decisions/0012).
    """
    # A recovered catalog may reuse a child's id if it lost more splits than it skipped ids. For a child, `known` may
    # therefore belong to another partition.
    if partition.parent or known.index <= partition.generation:
        return None
    return data_pb2.SettledReplicas(partition=partition.id, replicas=known.voters, generation=known.index)


def replica_commands(
    catalog: catalog_pb2.Catalog, reported: dict[int, data_pb2.SettledReplicas]
) -> list[catalog_pb2.CatalogCommand]:
    """Return a SetReplicas command for each reported replica set that is newer than the catalog's."""
    commands = []
    for partition in catalog.partitions:
        settled_replicas = reported.get(partition.id)
        if settled_replicas is not None and settled_replicas.generation > partition.generation:
            command = catalog_pb2.SetReplicas(
                partition=partition.id, replicas=settled_replicas.replicas, generation=settled_replicas.generation
            )
            commands.append(catalog_pb2.CatalogCommand(set_replicas=command))
    return commands


def preferred_leader(partition: catalog_pb2.Partition, membership: Membership) -> str:
    """Return the preferred leader, or an empty string if that node is leaving the group or is not a voter."""
    preferred = partition.preferred_leader
    return preferred if preferred in wanted_replicas(partition) and preferred in membership.voters else ""


def movable(catalog: catalog_pb2.Catalog | None) -> list[catalog_pb2.Partition]:
    """Return the partitions for which the catalog lists replicas. Only those can be moved."""
    if catalog is None:
        return []
    return [one for one in catalog.partitions if one.replicas]


def partition_of(catalog: catalog_pb2.Catalog | None, group_id: int) -> catalog_pb2.Partition | None:
    """Return the catalog's record of a partition, or None if there is none or it lists no replicas."""
    if catalog is None:
        return None
    partition = find(catalog, group_id)
    return partition if partition is not None and partition.replicas else None
