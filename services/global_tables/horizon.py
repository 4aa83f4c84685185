"""Advances the horizon: the time up to which item versions and tombstones are dropped, as no older write can arrive.

Invariant: a time T becomes the horizon only if three things held at the same instant. All members agreed on the
membership. They had sent each other all writes up to T. None of them could still write at or before T.
"""

import asyncio
from contextlib import suppress
from typing import Final

from dynamo.errors import DynamoError
from runtime.json_type import Json
from services.global_tables.merging import drop_versions
from services.global_tables.receiving import SETTLE, members_digest
from services.global_tables.sender import Sender

POLLS_PER_INTERVAL: Final = 4


async def advance_horizon(sender: Sender, progress: Json) -> None:
    """Keep advancing the horizon, the time before which item versions are dropped. Runs until cancelled.

    Each round notes the current time. That time becomes the horizon once an interval has passed and no older write can
    still arrive.
    """
    cluster = sender.cluster
    interval_ms = cluster.settings.regions.horizon_interval_ms
    while True:
        with suppress(DynamoError):
            if "next_horizon" not in progress:
                states = await cluster.recording_states(sender.outbox_id)
                progress["next_horizon"] = [max(state.clock for state in states.values()), cluster.clock.wall_ms()]
            time, noted_ms = progress["next_horizon"]
            if abs(cluster.clock.wall_ms() - noted_ms) >= interval_ms and await _is_settled(sender, time):
                await drop_versions(cluster, sender.outbox_id, time)
                del progress["next_horizon"]
        await asyncio.sleep(interval_ms / POLLS_PER_INTERVAL / 1000)


async def _is_settled(sender: Sender, time: int) -> bool:
    group = sender.group
    members = [*sender.peers, *(member for member in group.members if member.id == group.own_id)]
    # Query each member twice. After its first response, a member may add a replica and copy an item to that replica
    # before another member's delete of the item arrives.
    for member in 2 * members:
        if await sender.send(member, SETTLE, clock=time) != members_digest(group):
            return False
    return True
