"""Races that are too narrow for the simulation to hit often, on a leader without replicas."""

import pytest

from dax.cache.coordinator import Coordinator, Requester
from dax.cache.doubts import Doubts
from dax.cache.lru import FOREVER, Caches
from dax.cache.members import Members
from runtime.clock import ManualClock
from wire.dax_pb2 import DaxEntry, DaxReply, DaxRequest

pytestmark = pytest.mark.unit

KEY = b"item"


@pytest.mark.parametrize("kind", [DaxRequest.BEGIN_READ, DaxRequest.BEGIN_WRITE], ids=["read", "write"])
@pytest.mark.parametrize(("doubt_s", "cached"), [(0.0, b"value"), (1.0, None)], ids=["settled", "in doubt"])
def test_item_is_not_cached_while_the_outcome_of_an_earlier_write_is_unknown(
    kind: DaxRequest.Kind, doubt_s: float, cached: bytes | None
) -> None:
    """The write with the unknown outcome may have reached the table just after this request did."""
    clock, caches, doubts = ManualClock(), Caches(4096, 4096), Doubts()
    caches.lease_until_s = FOREVER
    doubts.add_all(clock.now_s + doubt_s)
    coordinator = Coordinator(caches, doubts, Members(epoch=1, inherited=(), now_s=clock.now_s), clock)
    replies: list[DaxReply] = []
    requester = Requester(replies.append)
    coordinator.serve(requester, DaxRequest(id=1, kind=kind, keys=[KEY]))
    clock.advance(2.0)
    written, entries = [KEY] * (kind == DaxRequest.BEGIN_WRITE), [DaxEntry(key=KEY, value=b"value")]
    coordinator.serve(requester, DaxRequest(id=2, kind=DaxRequest.END, ticket=1, keys=written, entries=entries))
    assert [reply.is_confirmed for reply in replies] == [True, True]
    assert caches.hit(KEY, clock.now_s) == cached
