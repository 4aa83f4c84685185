"""The error for a broken invariant of Raft.

Each check is an `if` at the place where its invariant can break. `assert` is not used, because `python -O` removes it.
"""


class RaftInvariantBroken(Exception):
    """A replica has violated a guarantee of Raft. The process must stop before it damages data."""


def broken(group_id: int, description: str) -> RaftInvariantBroken:
    return RaftInvariantBroken(f"partition {group_id} broke an invariant of Raft: {description}")
