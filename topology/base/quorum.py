"""The definition of a quorum of a partition's replicas. Every count of votes, copies or responses comes down to it."""

from collections.abc import Collection, Iterable


def is_quorum(nodes: Iterable[str], voters: Collection[str], pair: Collection[str] = ()) -> bool:
    """Whether `nodes` include a majority of `voters`.

    While one voter replaces another, the two are a `pair`. They share one vote, which counts only if both cast it. A
    quorum is then a majority of both the old and the new voters (docs/decisions/0013).
    """
    present = set(nodes).intersection(voters)
    if not pair:
        return 2 * len(present) > len(voters)
    votes = len(present.difference(pair)) + int(present.issuperset(pair))
    return 2 * votes > len(voters) - 1
