"""Each check of the replication core can fail: the core seeds of CI detect a defect that breaks its rule."""

import re

import pytest

from node.background import replica_mover
from node.machine.state import PartitionState
from node.storage import identity
from replication import membership
from replication.log.journal import GroupJournal
from replication.raft import leader
from replication.raft.election import Election
from replication.raft.engine import Engine
from replication.raft.log_checks import LogChecks
from replication.raft.members import Members
from replication.raft.replica import RaftReplica
from replication.raft.replicator import Replicator
from simulation.cluster import machine
from simulation.run import run_seed
from topology.base.quorum import is_quorum
from topology.base.ring import PARTITIONS_MAX

pytestmark = [pytest.mark.simulation, pytest.mark.rotating("simulation", separate=True)]

SEEDS_MAX = 400


def count_unsynced_leader_copy(patch):
    unsynced = property(lambda self: self.last_index, lambda self, index: None)
    patch.setattr(GroupJournal, "durable_index", unsynced, raising=False)


def read_from_an_old_state(patch):
    """A leader serves strong reads without confirming its leadership, even before it has committed an entry."""
    patch.setattr(RaftReplica, "read_barrier", lambda self, callback: callback(self.commit_index))
    patch.setattr(Replicator, "has_quorum", lambda self, within_s: True)


def trust_leases_too_long(patch):
    original = leader.lease_end
    patch.setattr(leader, "lease_end", lambda *arguments: original(*arguments) + 0.2)


def forget_applied_index(patch):
    patch.setattr(PartitionState, "flush", lambda self: None)


def keep_deferred_rows_after_a_recovery(patch):
    original = GroupJournal.reset

    def reset(self, *arguments):
        release, self._release = self._release, lambda index: None
        original(self, *arguments)
        self._release = release

    patch.setattr(GroupJournal, "reset", reset)


def apply_entries_before_their_commit(patch):
    original = Engine.apply_committed

    def apply_committed(self, *arguments):
        committed, self.commit_index = self.commit_index, self._journal.last_index
        original(self, *arguments)
        self.commit_index = committed

    patch.setattr(Engine, "apply_committed", apply_committed)


def start_an_empty_disk_without_marks(patch):
    mark = identity.mark_rebuilding
    patch.setattr(identity, "mark_rebuilding", lambda store, groups, nonce: mark(store, [PARTITIONS_MAX], nonce))


def vote_twice(patch):
    original = Election.on_vote_request

    def on_vote_request(self, *arguments, **options):
        self._engine._SyncObj__votedForNodeId = None
        original(self, *arguments, **options)

    patch.setattr(Election, "on_vote_request", on_vote_request)


def change_two_members_at_once(patch):
    patch.setattr(Members, "is_committed", property(lambda self: True))


def count_only_the_new_voters_of_a_move(patch):
    patch.setattr(membership, "is_quorum", lambda nodes, voters, pair: is_quorum(nodes, set(voters) - set(pair[:1])))


def give_the_old_and_the_new_voter_a_vote_each(patch):
    patch.setattr(membership, "is_quorum", lambda nodes, voters, pair: is_quorum(nodes, voters))


def install_snapshots_without_members(patch):
    original = GroupJournal.reset

    def reset(self, index, term, membership, checksum=0):
        original(self, index, term, self.membership if self.membership.voters else membership, checksum)

    patch.setattr(GroupJournal, "reset", reset)


def move_a_parent_right_after_its_split(patch):
    patch.setattr(replica_mover, "unconfirmed_child", lambda host, parent_id: 0)


def leave_the_data_of_deleted_replicas(patch):
    patch.setattr(PartitionState, "delete", lambda self: None)


def campaign_only_once(patch):
    """A restart hides this defect, so it shows only while nothing is restarted."""
    original = Election.start_pre_vote

    def start_pre_vote(self, now):
        if self._engine.term <= vars(self).setdefault("first_term", self._engine.term):
            original(self, now)

    patch.setattr(Election, "start_pre_vote", start_pre_vote)


def ignore_the_boot_id(patch):
    patch.setattr(machine, "has_lost_power", lambda store, boot_id: False)


def trust_terms_alone(patch):
    patch.setattr(GroupJournal, "checksum_at", lambda self, index: 0)
    patch.setattr(GroupJournal, "spilled_checksum", lambda self, entry: 0)
    patch.setattr(LogChecks, "describe", lambda self, index: None)


DEFECTS = {
    count_unsynced_leader_copy: "which is synced only on",
    read_from_an_old_state: "was committed before it arrived",
    trust_leases_too_long: "may vote before that",
    forget_applied_index: "state differs between replicas",
    keep_deferred_rows_after_a_recovery: "a restart would change the rows",
    apply_entries_before_their_commit: "has invalid indexes|indexes are out of order",
    start_an_empty_disk_without_marks: "voted for|without committed entry|without a rebuild",
    vote_twice: "voted for|the vote in term . changes",
    change_two_members_at_once: "was committed right after",
    count_only_the_new_voters_of_a_move: "which is synced only on",
    give_the_old_and_the_new_voter_a_vote_each: "with a majority healed",
    install_snapshots_without_members: "uses .* at commit .* rather than",
    move_a_parent_right_after_its_split: "before its child",
    leave_the_data_of_deleted_replicas: "that no replica uses|of which it has no replica",
    campaign_only_once: "with a majority healed",
    ignore_the_boot_id: "without committed entry|was committed before it arrived|leads term|voted for",
    trust_terms_alone: "contradicts its leader|group . differ|state differs|has replaced the later|not linearizable",
}
# These only save time. If one stops finding its defect, the search continues from there.
FIRST_SEEDS = {
    ignore_the_boot_id: 59,
    trust_terms_alone: 1294,
    move_a_parent_right_after_its_split: 196,
    read_from_an_old_state: 26,
    give_the_old_and_the_new_voter_a_vote_each: 80,
    install_snapshots_without_members: 11,
    leave_the_data_of_deleted_replicas: 11,
    vote_twice: 6,
    campaign_only_once: 32,
    change_two_members_at_once: 10,
    start_an_empty_disk_without_marks: 20,
}


@pytest.mark.timeout(400)
@pytest.mark.parametrize("defect", DEFECTS, ids=lambda defect: defect.__name__)
def test_simulation_detects_each_bug_planted_in_the_replication_code(monkeypatch, defect):
    first = FIRST_SEEDS.get(defect, 1)
    with monkeypatch.context() as patch:
        defect(patch)
        reports = (run_seed(seed, only="core") for seed in range(first, first + SEEDS_MAX))
        found = next((report for report in reports if re.search(DEFECTS[defect], report.violation)), None)
    assert found is not None, f"{SEEDS_MAX} seeds do not detect it"
    print("seed", found.seed, found.violation)
    assert not run_seed(found.seed, only="core").violation, f"seed {found.seed} fails without the defect too"
