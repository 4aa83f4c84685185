"""What became of an entry that was appended to a leader's log: committed, or not known.

Given by replication.raft.replica to the node. Invariant: a proposal that is refused has no outcome: `propose` returns
None, and nothing was or will be appended. Whoever cannot promise that says UNKNOWN (hashicorp/raft: ErrNotLeader versus
ErrLeadershipLost).
"""

from __future__ import annotations

import enum


class ProposalOutcome(enum.Enum):
    """The end of a proposal."""

    COMMITTED = 1  # durable on a majority and applied here
    UNKNOWN = 2  # appended, then leadership was lost: it may be committed by somebody else
