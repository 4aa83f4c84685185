"""Each invariant of Raft is checked at run time, by code that `python -O` keeps."""

import subprocess
import sys
from collections.abc import Callable

import pytest

from replication.invariants import RaftInvariantBroken
from replication.log.journal import MEMBERSHIP_TYPE
from replication.membership import Membership, to_entry
from replication.messages import LogEntry
from replication.raft.replica import RaftReplica
from simulation.scripted.lone import Lone

pytestmark = pytest.mark.unit

ENTRY = b"\x00entry"


def apply_beyond_the_log(replica: RaftReplica) -> None:
    replica.engine.commit_up_to(9)
    replica.advance()


def lead_while_marked(replica: RaftReplica) -> None:
    replica.journal.set_rebuild_mark(nonce=1)
    replica.engine.become_leader("by mistake")


def replace_two_voters(replica: RaftReplica) -> None:
    replica.journal.add(MEMBERSHIP_TYPE + to_entry(Membership(("n1", "n2", "n4"))), 5, 3)


# The replica is in term 3 and has voted for n2. Its log ends at entry 4, and is applied up to entry 3.
BREACHES: dict[str, Callable[[RaftReplica], object]] = {
    "entry 0 is outside the log": lambda replica: replica.journal.term_at(0),
    "entry 5 is outside the log": lambda replica: replica.journal.term_at(5),
    "entry 6 of term 3 cannot follow entry 4": lambda replica: replica.journal.add(ENTRY, 6, 3),
    "entry 5 of term 2 cannot follow entry 4": lambda replica: replica.journal.add(ENTRY, 5, 2),
    "term 4 arrived in term 3": lambda replica: replica.engine.append_to_end([LogEntry(ENTRY, 5, 4)], 0, 0.0),
    "the term falls from 3 to 2": lambda replica: replica.engine.set_term(2),
    "the vote in term 3 changes from n2 to n3": lambda replica: replica.engine.set_term(3, "n3"),
    "would replace committed entry 3": lambda replica: replica.engine.append_after("n2", 3, 2, 3, [], 0),
    "entry 4 was to be truncated before it was applied": lambda replica: replica.engine.drop_applied(4),
    "moves the commit index back from 3 to 2": lambda replica: replica.engine.skip_to(2),
    "the log was to be cleared": lambda replica: replica.journal.clear(),
    "applied 3, commit 9, last 4": apply_beyond_the_log,
    "may lack committed entries won term 3": lead_while_marked,
    "n1, n2 and n4 vote follows": replace_two_voters,
}


@pytest.mark.parametrize("description", BREACHES)
def test_broken_invariant_raises_an_error_that_names_the_partition(description: str) -> None:
    lone = Lone()
    lone.append(term=3, index=1, log_term=0, terms=[3, 3, 3], commit=3)
    lone.replica.engine.set_term(3, "n2")
    with pytest.raises(RaftInvariantBroken, match=f"^partition 1 broke an invariant of Raft: .*{description}"):
        BREACHES[description](lone.replica)


def test_acknowledgement_beyond_the_log_of_the_leader_raises_an_error() -> None:
    lone = Lone()
    term = lone.elect()
    with pytest.raises(RaftInvariantBroken, match="n2 acknowledged entry 9"):
        lone.replica.leader.on_shared_acknowledgement("n2", term, 9, 0.0, False)


NODE_THAT_BREAKS_AN_INVARIANT = """
from node.process.wiring import stop_now
from runtime import logs
from simulation.scripted.lone import Lone

logs.configure(component="node:n1", level="error")
try:
    Lone().replica.journal.term_at(0)
except Exception as error:
    stop_now(error, node_id="n1")
"""


@pytest.mark.slow
def test_node_names_the_partition_and_the_way_out_without_a_traceback_under_python_o() -> None:
    done = subprocess.run([sys.executable, "-O", "-c", NODE_THAT_BREAKS_AN_INVARIANT], capture_output=True, text=True)
    output = done.stdout + done.stderr
    assert done.returncode == 1
    assert "partition 1 broke an invariant of Raft: entry 0 is outside the log 1..1" in output
    assert "run `trizone start n1 --rebuild`" in output
    assert "Traceback" not in output
