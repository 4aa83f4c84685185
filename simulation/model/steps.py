"""The steps that one Raft group can take: elections, copies, commits, rebuilds, moves, splits and leases.

Each step is atomic, and no message is in flight between two steps. A delayed message is a step that is taken later.
"""

from collections.abc import Iterator, Sequence
from functools import cache
from itertools import combinations

from node.background.move_steps import TransferLeadership
from replication.membership import ChangeKind, Membership, MembershipChange, Refusal
from replication.messages import Kind
from replication.raft.quorum_loss import INDEXES_SKIPPED, TERMS_SKIPPED
from simulation.model.rules import (
    Candidacy,
    Rules,
    known_membership,
    may_delete,
    may_open,
    may_promote,
    next_step,
    reported_generation,
    survey_report,
)
from simulation.model.state import (
    CHILD,
    EMPTY,
    GROUP_NAMES,
    INTACT,
    PARENT,
    TAIL_LOST,
    Log,
    Replica,
    State,
    Step,
    append,
)


class GroupSteps:
    def __init__(self, state: State, group: int, rules: Rules) -> None:
        self.state, self.group, self.rules = state, group, rules
        self.name = GROUP_NAMES[group]
        self.replicas = state.groups[group].by_node() | dict.fromkeys(state.down, Replica())
        self.known = known_membership(state.catalog, group)

    def __iter__(self) -> Iterator[Step]:
        has_leader = False
        top_term = max(replica.term for replica in self.replicas.values())
        for node, replica in self.replicas.items():
            if replica.leads and replica.log is not None:
                has_leader |= replica.term == top_term
                yield from self._lead(node, replica, replica.log)
            elif replica.log is not None and self.group == PARENT and node not in self.state.catalog.replicas:
                yield from self._delete(node, replica, replica.log)
        if not has_leader:
            yield from self._elections()
        elif self.state.left.leader_changes:
            yield from (Step(text, state.spend("leader_changes"), True) for text, state, _ in self._elections())

    def catch_up(self) -> list[Step]:
        """Return the steps that replicate to the first lagging follower, or [] unless there is exactly one leader.

        While the run may still split, the parent group's followers that do not have the split are skipped.
        """
        leaders = [(node, replica) for node, replica in self.replicas.items() if replica.leads]
        for node, leader in leaders if len(leaders) == 1 else ():
            assert leader.log is not None
            for peer, follower in self._followers(node, leader.log):
                awaits_split = self.group == PARENT and self.state.left.splits and not follower.has_split
                if not awaits_split and (steps := list(self._replicate(node, leader, leader.log, peer, follower))):
                    return steps
        return []

    def _followers(self, leader: str, log: Log) -> list[tuple[str, Replica]]:
        reached = ((peer, self._reach(peer, Kind.APPEND)) for peer in log.membership.members if peer != leader)
        return [(peer, follower) for peer, follower in reached if follower]

    def _reach(self, node: str, kind: Kind) -> Replica | None:
        """Return the replica that would receive a message of `kind`, or None. The node may open an empty replica."""
        replica, state = self.replicas[node], self.state
        if replica.log is not None:
            return replica
        parent, is_marked = state.replica(PARENT, node), replica.mark is not INTACT
        opens = node not in state.down and may_open(node, self.group, kind, state.catalog, parent, is_marked)
        return replica._replace(log=EMPTY) if opens else None

    # ------------------------------------------------------------------ elections
    def _elections(self) -> Iterator[Step]:
        knows_of_lost_tail = any(replica.mark is TAIL_LOST for replica in self.replicas.values())
        candidates = {
            node: (replica.log, self.rules.candidacy(node, replica, self.known, knows_of_lost_tail))
            for node, replica in self.replicas.items()
            if replica.log is not None and not replica.leads and not self._has_promised(node)
        }
        for node, (log, candidacy) in candidates.items():
            free = tuple(voter for voter in candidacy.pre_votes if not self._has_promised(voter))
            yield from self._elect(self.state, node, log, candidacy._replace(pre_votes=free), "is elected")
            # A voter that learns of a more recent log neither campaigns nor votes in a recovery.
            if candidacy.surveyed and not any(
                other.position > log.position and {*rival.pre_votes, *rival.surveyed} & {*candidacy.membership.voters}
                for other, rival in candidates.values()
            ):
                yield from self._recover(node, log, candidacy)

    def _has_promised(self, node: str) -> bool:
        return self.group == PARENT and any(follower == node for follower, _ in self.state.promises)

    def _voters_for(self, log: Log, asked: Sequence[str], request: Kind) -> dict[str, Replica]:
        reached = ((node, self._reach(node, Kind.PRE_VOTE_REQUEST)) for node in asked)
        return {node: one for node, one in reached if one and self.rules.votes_for(node, one, log, request)}

    def _elect(self, state: State, node: str, log: Log, candidacy: Candidacy, how: str) -> Iterator[Step]:
        voters, own = self._voters_for(log, candidacy.pre_votes, Kind.VOTE_REQUEST), self.replicas[node]
        for quorum in _minimal_quorums(node, tuple(voters), candidacy.membership, self.rules):
            term = 1 + max(own.term, *(voters[voter].term for voter in quorum))
            after = state
            for voter in quorum:
                after = after.with_replica(self.group, voter, _follower(voters[voter], term))
            after = _become_leader(after, self.group, node, append(log, term))
            yield Step(f"{self.name}: {node} {how} in term {term}, with the vote of {', '.join(quorum)}", after)

    def _recover(self, node: str, log: Log, candidacy: Candidacy) -> Iterator[Step]:
        """Run a recovery as one step: the log survey, the election by all voters, and the winner's first new entry."""
        reports = {}
        for asked in (node, *candidacy.surveyed):
            replica = self._reach(asked, Kind.PRE_VOTE_REQUEST)
            report = replica and survey_report(asked, replica, log, self.known if asked != node else Membership())
            if report is None or self._has_promised(asked):
                return
            reports[asked] = report
        others = [voter for voter in candidacy.membership.voters if voter != node]
        since = next((one.position for one in log.prefixes()[:-1] if one.index == candidacy.membership.index), (0, 0))
        if self.rules.successor(reports, candidacy.membership, since) != node:
            return
        voters = self._voters_for(log, others, Kind.RECOVERY_VOTE_REQUEST)
        if len(voters) < len(others):
            return
        term = max(report.term for report in reports.values()) + TERMS_SKIPPED + 1
        state = self._apply(self.state, node, log)
        for voter, replica in voters.items():
            elector = _follower(replica, term)._replace(is_elector=replica.mark is not INTACT)
            state = state.with_replica(self.group, voter, elector)
        state = _become_leader(state, self.group, node, append(log, term, candidacy.membership, skip=INDEXES_SKIPPED))
        yield Step(f"{self.name}: {node} is elected in term {term} by all voters", state)

    # ------------------------------------------------------------------ leaders
    def _lead(self, node: str, leader: Replica, log: Log) -> Iterator[Step]:
        state, membership = self.state, log.membership
        is_deposed, responsive = False, {node}
        for peer, follower in self._followers(node, log):
            is_deposed |= follower.term > leader.term
            if follower.mark is INTACT or follower.is_elector:
                responsive.add(peer)
            yield from self._replicate(node, leader, log, peer, follower)
            may_promise = state.left.leases and self.group == PARENT and peer in membership.voters
            is_current = follower.mark is INTACT and follower.term == leader.term
            if may_promise and is_current and not self._has_promised(peer):
                after = state._replace(promises=state.promises | {(peer, node)})
                yield Step(f"parent: {peer} grants {node} a lease", after)
        resigned = _follower(leader, leader.term)
        if is_deposed or not self.rules.is_quorum(membership, responsive):
            yield Step(f"{self.name}: {node} steps down", state.with_replica(self.group, node, resigned))
        elif state.left.leader_changes:
            after = state.spend("leader_changes").with_replica(self.group, node, resigned)
            yield Step(f"{self.name}: {node} restarts", after, True)
        if self.group == CHILD or leader.commit is None:
            return
        if state.left.leader_changes and state.left.leases:
            handovers = self._hand_over(node, log, membership.voters)
            yield from (Step(text, after.spend("leader_changes"), True) for text, after, _ in handovers)
        if membership.index > leader.commit.index:
            return
        is_steady = membership.members == membership.voters == state.catalog.replicas
        if state.left.splits and log.split_entry is None and is_steady:
            after = state.with_replica(PARENT, node, leader._replace(log=append(log, leader.term, is_split=True)))
            yield Step(f"parent: {node} proposes the split", after)
        yield from self._move(node, leader, log)

    def _replicate(self, node: str, leader: Replica, log: Log, peer: str, follower: Replica) -> Iterator[Step]:
        state, group = self.state, self.group
        if follower.term > leader.term or (leader.commit is None and peer in log.membership.learners):
            return
        if self.replicas[peer].log is None and group == PARENT:
            opened = state.with_replica(group, peer, _follower(follower, leader.term))
            yield Step(f"parent: {peer} opens an empty replica", opened)
        elif follower.log is not log or follower.term < leader.term or leader.has_split > follower.has_split:
            yield from self._copy(node, leader, log, peer, _follower(follower, leader.term))
        elif follower.mark is not INTACT and (follower.is_elector or self._is_confirmed(node, leader, log, peer)):
            after = state.with_replica(group, peer, follower._replace(mark=INTACT, is_elector=False))
            yield Step(f"{self.name}: {node} ends the rebuild of {peer}", self._count_copies(after, node, log))

    def _is_confirmed(self, node: str, leader: Replica, log: Log, peer: str) -> bool:
        if leader.commit is None:
            return False
        voters = {*log.membership.voters, *leader.commit.membership.voters} - {node, peer}
        return set(self._following(leader)) >= voters

    def _following(self, leader: Replica) -> tuple[str, ...]:
        """Return the nodes whose replicas are intact and in the leader's term, including the leader."""
        replicas = self.replicas.items()
        return tuple(node for node, one in replicas if one.log and one.term == leader.term and one.mark is INTACT)

    def _copy(self, node: str, leader: Replica, log: Log, peer: str, follower: Replica) -> Iterator[Step]:
        """Copy the leader's entire log to the follower. Appends and snapshots differ only if the log has a split."""
        copied = follower._replace(log=log, has_split=follower.has_split or leader.has_split)
        state = self.state.with_replica(self.group, peer, copied)
        entry = log.split_entry
        ways = {"copies its log": state}
        if entry is not None and leader.has_split and not follower.has_split:
            child, split = state.replica(CHILD, peer), self.rules.child_after_split
            ways = {"sends a snapshot": state.with_replica(CHILD, peer, split(peer, follower, child, entry, log))}
            assert follower.log is not None
            if log.index - follower.log.index < INDEXES_SKIPPED // 2:  # a gap left by a recovery requires a snapshot
                ways["copies its log"] = state.with_replica(CHILD, peer, split(peer, copied, child, entry, None))
        for way, after in ways.items():
            yield Step(f"{self.name}: {node} {way} to {peer}", self._count_copies(after, node, log))

    def _count_copies(self, state: State, node: str, log: Log) -> State:
        """Let the leader commit the last entry of its term that a quorum has acknowledged."""
        replicas = state.groups[self.group].by_node()
        leader = replicas[node]
        copies = {
            name: one.log
            for name, one in replicas.items()
            if one.log and one.log.term == leader.term == one.term and one.mark is INTACT
        }
        for commit in sorted(copies.values(), key=lambda copy: -copy.index):
            if self.rules.is_quorum(log.membership, (name for name in copies if copies[name].index >= commit.index)):
                break
        else:
            return state
        if commit.before is None or (leader.commit is not None and leader.commit.index >= commit.index):
            return state
        if commit.contains(state.groups[self.group].committed):
            state = state.with_group(self.group, state.groups[self.group]._replace(committed=commit))
        return self._apply(state.with_replica(self.group, node, leader._replace(commit=commit)), node, commit)

    def _apply(self, state: State, node: str, log: Log) -> State:
        """Apply `log`, in which only a Split has an effect. The parent's leader may become the child's leader."""
        parent, child, entry = state.replica(PARENT, node), state.replica(CHILD, node), log.split_entry
        if entry is None or parent.has_split:
            return state
        new_child = self.rules.child_after_split(node, parent, child, entry, None)
        state = state.with_replica(PARENT, node, parent._replace(has_split=True)).with_replica(CHILD, node, new_child)
        state = state._replace(catalog=state.catalog._replace(child_replicas=entry.membership.voters))
        if new_child.log and not child.log and new_child.mark is INTACT and parent.leads and parent.term == entry.term:
            return _become_leader(state, CHILD, node, append(new_child.log, entry.term))
        return state

    # ------------------------------------------------------------------ moves
    def _move(self, node: str, leader: Replica, log: Log) -> Iterator[Step]:
        state, catalog = self.state, self.state.catalog
        if generation := reported_generation(log, catalog):
            settled = catalog._replace(replicas=log.membership.voters, generation=generation)
            yield Step(f"catalog: the replicas are {', '.join(settled.replicas)}", state._replace(catalog=settled))
        following = self._following(leader)
        child, committed = state.replica(CHILD, node), state.groups[CHILD].committed
        if committed and child.log and child.log.contains(committed):
            child = child._replace(commit=committed)  # a follower learns of commits too
        entry, logs = log.split_entry, (state.replica(CHILD, voter).log for voter in log.membership.voters)
        has_committed = any(
            committed and entry and one and committed.index > entry.index and one.contains(committed) for one in logs
        )
        step = next_step(node, leader, child, catalog, following, has_committed)
        if isinstance(step, TransferLeadership):
            yield from self._hand_over(node, log, step.targets[:1])
        if not isinstance(step, MembershipChange):
            return
        changed = log.membership.after(step)
        learner = self.replicas[step.node_id].log or EMPTY
        if isinstance(changed, Refusal) or (step.kind is ChangeKind.PROMOTE and not may_promote(learner, log)):
            return
        if step.kind is ChangeKind.ADD_LEARNER or self.rules.is_quorum(changed, following):
            longer = append(log, leader.term, changed)
            after = self._count_copies(state.with_replica(PARENT, node, leader._replace(log=longer)), node, longer)
            yield Step(f"parent: {node} proposes to {step.kind.value} {step.node_id}", after)

    def _hand_over(self, node: str, log: Log, targets: Sequence[str]) -> Iterator[Step]:
        """Transfer leadership to one of `targets`. The leader gives up its lease, which frees the voters to vote."""
        state = self.state._replace(promises=frozenset(one for one in self.state.promises if one[1] != node))
        for target in targets:
            replica = self.replicas[target]
            if target != node and replica.log is log and replica.term == log.term:
                candidacy = self.rules.candidacy(target, replica, self.known, False)
                yield from self._elect(state, target, log, candidacy, f"takes over from {node}")

    def _delete(self, node: str, replica: Replica, log: Log) -> Iterator[Step]:
        is_dismissed = any(
            other.log is not None
            and other.commit is not None
            and other.commit.membership is other.log.membership
            and node not in other.log.membership.members
            and other.commit.position > next(one.position for one in log.prefixes() if _sets_members(one))
            for other in self.replicas.values()
        )
        committed = self.state.groups[PARENT].committed or EMPTY
        applied = next((one.index for one in log.prefixes() if committed.contains(one)), 1)
        if may_delete(node, log, self.state.catalog, is_dismissed, replica.mark is not INTACT, applied):
            former = max(log, replica.former or log, key=lambda one: one.position)
            deleted = Replica(None, replica.term, replica.mark, former)
            yield Step(f"parent: {node} deletes its replica", self.state.with_replica(PARENT, node, deleted))


@cache
def _minimal_quorums(node: str, voters: tuple[str, ...], membership: Membership, rules: Rules) -> list[tuple[str, ...]]:
    """Return each set of `voters` whose votes are just enough to elect `node`."""
    subsets = (subset for size in range(len(voters)) for subset in combinations(voters, size + 1))
    enough = [subset for subset in subsets if rules.is_quorum(membership, (node, *subset))]
    return [subset for subset in enough if not any(set(other) < set(subset) for other in enough)]


def _sets_members(entry: Log) -> bool:
    return entry.before is None or entry.membership.index == entry.index


def _follower(replica: Replica, term: int) -> Replica:
    is_elector = replica.is_elector and term == replica.term
    return Replica(replica.log, term, replica.mark, replica.former, replica.has_split, is_elector=is_elector)


def _become_leader(state: State, group: int, node: str, log: Log) -> State:
    own = state.replica(group, node)
    state = state.with_replica(group, node, Replica(log, log.term, INTACT, own.former, own.has_split, leads=True))
    return state.with_group(group, state.groups[group]._replace(terms=(*state.groups[group].terms, log.term)))
