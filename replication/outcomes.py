"""The outcome of an entry that was appended to a leader's log.

A refused proposal has no outcome: `propose` returns None, and nothing is appended. The distinction is that between
ErrNotLeader and ErrLeadershipLost in hashicorp/raft.
"""

import enum


class ProposalOutcome(enum.Enum):
    COMMITTED = 1  # durable on a majority and applied here
    UNKNOWN = 2  # the leadership was lost first, and a later leader may still commit it
