"""Checks the invariants of transactions throughout a run, from the log entries that partitions apply.

- Each partition votes once on a transaction.
- All partitions reach the same outcome, with one commit time that is later than every vote.
- Hybrid times increase strictly in each log.
- No transaction stays open while all its partitions are reachable.
"""

from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING

from node.machine.entries import TRANSACTION_ENTRY_VERSION
from simulation.base.world import World
from simulation.safety.quorums import has_majorities
from wire import data_pb2, log_pb2

if TYPE_CHECKING:
    from node.hosting.replica import Replica
    from simulation.cluster.machine import Machine
    from simulation.cluster.process import Process
    from simulation.network.peers import Network

# How long items may stay locked at pace 1 while all participants are reachable. Leaders start to query each other after
# at most 0.7 s (node.leader.abandoned_transactions), and two commits follow.
OPEN_S_MAX = 2.0
# The queries and the commits wait for a slow link or disk up to this many times.
_DELAYS_MAX = 8
_POLL_S = 0.1


class _Transaction:
    """A transaction on which at least one partition has voted."""

    __slots__ = ("delay_s", "ends", "open_s", "partitions", "reachable_by", "votes")

    def __init__(self) -> None:
        # Empty until the first yes vote.
        self.partitions: tuple[int, ...] = ()
        # By partition: the time of its yes vote (0 for no), and its commit time (0 if aborted).
        self.votes: dict[int, int] = {}
        self.ends: dict[int, int] = {}
        # How long the transaction has been open while it could have been finished, and its leaders during that time.
        self.open_s = 0.0
        self.delay_s = 0.0
        self.reachable_by: tuple[str, ...] = ()

    @property
    def is_open(self) -> bool:
        """Whether a partition has voted yes and has not yet committed or aborted."""
        return any(time and partition not in self.ends for partition, time in self.votes.items())


class TransactionChecks:
    def __init__(self, world: World) -> None:
        self._world = world
        self._times: dict[int, int] = {}
        self._all: dict[bytes, _Transaction] = {}
        # The transactions for which a partition holds locks.
        self.open: dict[bytes, _Transaction] = {}
        # Called with the transaction id for each yes vote that waits for other partitions.
        self.on_yes_vote: Callable[[bytes], None] = lambda _transaction_id: None

    def applied(self, group_id: int, payload: bytes) -> None:
        """Check an entry when the first replica applies it. Each partition's entries must all arrive here, in order."""
        entry = log_pb2.LogEntry.FromString(payload)
        before = self._times.get(group_id, 0)
        if entry.hybrid_time <= before:
            raise self._world.violation(f"group {group_id}: hybrid time {entry.hybrid_time} follows {before}")
        self._times[group_id] = entry.hybrid_time
        if entry.split.child:
            self._times.setdefault(entry.split.child, entry.hybrid_time)
        if entry.version < TRANSACTION_ENTRY_VERSION:
            return
        for mutation in entry.mutations:
            if mutation.HasField("vote"):
                self._voted(group_id, mutation.vote)
            elif mutation.HasField("end"):
                self._ended(group_id, mutation.end.id, mutation.end.time, entry.hybrid_time)

    def _voted(self, group_id: int, vote: log_pb2.TransactionVote) -> None:
        transaction = self._all.setdefault(vote.id, _Transaction())
        name = vote.id.hex()
        if group_id in transaction.votes:
            raise self._world.violation(f"group {group_id} votes twice on transaction {name}")
        answer = vote.answer
        transaction.votes[group_id] = answer.time
        if answer.vote == data_pb2.VOTE_NO:
            self._note_end(group_id, name, transaction, 0)
            return
        transaction.partitions = tuple(vote.partitions)
        if answer.vote == data_pb2.VOTE_APPLIED:
            self._note_end(group_id, name, transaction, answer.time)
        else:
            self.open[vote.id] = transaction
            self.on_yes_vote(vote.id)

    def _ended(self, group_id: int, transaction_id: bytes, time: int, stamped: int) -> None:
        transaction = self._all.get(transaction_id)
        name = transaction_id.hex()
        if transaction is None or not transaction.votes.get(group_id):
            raise self._world.violation(f"group {group_id} ends transaction {name} without a yes vote")
        if time and not max(transaction.votes.values()) < time < stamped:
            raise self._world.violation(
                f"transaction {name} commits at {time}, not between its votes {transaction.votes} and entry {stamped}"
            )
        self._note_end(group_id, name, transaction, time)
        if not transaction.is_open:
            self.open.pop(transaction_id, None)

    def _note_end(self, group_id: int, name: str, transaction: _Transaction, time: int) -> None:
        transaction.ends.setdefault(group_id, time)
        if len(set(transaction.ends.values())) > 1:
            raise self._world.violation(f"transaction {name} ends differently, by partition: {transaction.ends}")

    # ------------------------------------------------------------------ open transactions
    def watch(self, machines: Mapping[str, Machine], network: Network, pace: float) -> None:
        """Start polling for transactions that stay open for too long."""

        def poll() -> None:
            if self.open:
                leaders = {
                    group_id: leader
                    for group_id, leader in leaders_of(machines).items()
                    if _can_commit(leader, group_id, machines, network)
                }
                for transaction_id, transaction in list(self.open.items()):
                    self._check_open_time(transaction_id, transaction, leaders, network, pace)
            self._world.at(_POLL_S * pace, poll)

        poll()

    def _check_open_time(
        self,
        transaction_id: bytes,
        transaction: _Transaction,
        leaders: Mapping[int, Process],
        network: Network,
        pace: float,
    ) -> None:
        partition_leaders = [leaders.get(partition) for partition in transaction.partitions]
        running = [process for process in partition_leaders if process is not None]
        names = tuple(process.node_id for process in running)
        if (
            len(running) < len(partition_leaders)
            or names != transaction.reachable_by
            or not _can_communicate(running, network)
        ):
            transaction.open_s = 0.0
            transaction.reachable_by = names
            return
        # Round trips wait for their stream's backlog: up to half a second behind a lost packet, more on a slow link.
        delays_s = [network.backlog_s(one, other) for one in names for other in names]
        delays_s += [commit_delay_s(leaders[one], one, network) for one in transaction.partitions]
        transaction.delay_s = max(transaction.delay_s, *delays_s, 0.0)
        transaction.open_s += _POLL_S * pace
        if transaction.open_s > OPEN_S_MAX * pace + _DELAYS_MAX * transaction.delay_s:
            raise self._world.violation(
                f"transaction {transaction_id.hex()} is open for {transaction.open_s:.1f} s, though its partitions "
                f"{transaction.partitions} are led by {names}: votes {transaction.votes}, ends {transaction.ends}"
            )


def locked_items(replica: Replica) -> list[str]:
    """Return the keys that a partition's leader has locked, in hexadecimal."""
    leadership = replica.leadership
    guards = leadership._context.guards if leadership is not None else {}
    return [key.hex() for key, guard in guards.items() if guard.holder]


def leaders_of(machines: Mapping[str, Machine]) -> dict[int, Process]:
    """Return the ready leader of each partition. If several nodes claim to lead, the highest term wins."""
    leaders: dict[int, tuple[int, Process]] = {}
    for machine in machines.values():
        process = machine.process
        for group_id, replica in process.host.replicas.items() if process is not None else ():
            known = leaders.get(group_id)
            if replica.leadership is not None and (known is None or known[0] < replica.group.term):
                assert process is not None
                leaders[group_id] = replica.group.term, process
    return {group_id: process for group_id, (_, process) in leaders.items()}


def _can_commit(leader: Process, group_id: int, machines: Mapping[str, Machine], network: Network) -> bool:
    """Whether the leader can reach a majority, not counting replicas that are rebuilding or receiving a snapshot."""
    group = leader.host.group(group_id)
    voters, behind = group.membership.voters, group.snapshot_progress()
    present = (machines[voter] for voter in voters if voter in machines and voter not in behind)
    running = [machine.process for machine in present if machine.process is not None]
    intact = [
        one for one in running if group_id in one.host.replicas and not one.host.group(group_id).journal.is_rebuilding
    ]
    return has_majorities((one.node_id for one in intact if _can_communicate([leader, one], network)), group.membership)


def commit_delay_s(leader: Process, group_id: int, network: Network) -> float:
    """Return the longest delay of the leader's disk, or of a link or a disk in its fastest majority."""
    own, quorums = leader.node_id, leader.host.group(group_id).members.quorums

    def delay_s(node_id: str) -> float:
        return max(network.backlog_s(own, node_id), network.backlog_s(node_id, own), network.sync_delay_s(node_id))

    linked = [peers for peers in quorums if all(network.is_working(own, peer) for peer in peers)]
    return min(max(map(delay_s, (own, *peers))) for peers in linked or quorums)


def _can_communicate(processes: list[Process], network: Network) -> bool:
    names = {process.node_id for process in processes}
    return not any(process.is_paused for process in processes) and all(
        network.is_connected(one, other) and not network.is_cut(one, other)
        for one in names
        for other in names
        if one != other
    )
