"""The order in which eventually consistent reads try the replicas of a partition."""

import pytest

from router.routing.pending import Pending
from router.routing.route import Route
from wire import data_pb2

pytestmark = pytest.mark.unit


@pytest.mark.parametrize(
    ("leader", "order"),
    [("n1", ("n3", "n2", "n1")), ("n2", ("n1", "n3", "n2")), ("n3", ("n2", "n1", "n3")), ("", ("n2", "n3", "n1"))],
)
def test_backup_reads_prefer_the_follower_outside_the_commit_path(leader: str, order: tuple[str, ...]) -> None:
    route, read = Route(), Pending(data_pb2.BASE_READ, 1)
    route.leader, route.reads = leader, ("n2", "n3", "n1")
    read.avoids_leader = True
    assert route.reads_of(read, avoids_leader=False) == order
