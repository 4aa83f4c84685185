"""A replica's choice of a route to the leader, and the relaying of a link."""

import asyncio
from collections.abc import Callable

import pytest

from dax.cache.routes import fastest_route, relay
from runtime.clock import ManualClock
from wire.dax_pb2 import DaxEntry, DaxMessage, DaxUpdate

pytestmark = pytest.mark.unit


class ScriptedLink:
    """Delivers `incoming`, and then ends unless it `stays_open`."""

    def __init__(self, *incoming: DaxMessage, stays_open: bool = False, is_congested: bool = False) -> None:
        self.is_congested = is_congested
        self.is_closed = False
        self.sent: list[DaxMessage] = []
        self._incoming = incoming
        self._stays_open = stays_open

    def send(self, message: DaxMessage) -> None:
        self.sent.append(message)

    def close(self) -> None:
        self.is_closed = True

    async def run(self, take: Callable[[DaxMessage], None]) -> None:
        for message in self._incoming:
            take(message)
        if self._stays_open:
            await asyncio.Event().wait()


def test_replica_dials_the_leader_directly_if_its_probes_end_without_a_response() -> None:
    route = fastest_route(lambda _node_id: ScriptedLink(), ManualClock(), "d1", peers=["d1", "d3"], current="")
    assert asyncio.run(route) == "d1"


def test_relay_drops_the_values_of_updates_for_a_congested_replica_and_closes_both_links() -> None:
    update = DaxUpdate(entries=[DaxEntry(key=b"ia", value=b"value")], settled=[b"ia"])
    replica, leader = ScriptedLink(stays_open=True, is_congested=True), ScriptedLink(DaxMessage(update=update))
    asyncio.run(relay(replica, leader))
    assert replica.sent == [DaxMessage(update=DaxUpdate(settled=[b"ia"]))]
    assert replica.is_closed
    assert leader.is_closed
