"""The checks' own definition of a quorum. It shares no code with the product's, so that a wrong rule there is found."""

from collections.abc import Iterable

from replication.membership import Membership


def has_majorities(nodes: Iterable[str], membership: Membership) -> bool:
    """Whether `nodes` include a majority of the voters: in a joint membership, of both the old and the new voters."""
    present, voters = set(nodes), set(membership.voters)
    configurations = [voters - {node} for node in membership.pair] or [voters]
    return all(2 * len(present & one) > len(one) for one in configurations)
