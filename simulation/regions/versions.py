"""Records every versioned write from the replicas' outboxes, for comparison with the final tables.

simulation.safety.checks reports every state change to this module. Invariant: it only observes, and shares no code with
shipping, copying or merging.
"""

from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from functools import partial
from typing import NamedTuple

from node.hosting.replica import Replica
from services.global_tables.receiving import SHIP
from services.global_tables.strong.calls import COPY
from simulation.base.table import TABLE_KEY, from_item, key_item
from simulation.base.world import World
from simulation.regions.region import Region
from simulation.regions.writers import Writers
from testbed.histories.records import Action
from wire import catalog_pb2, data_pb2
from wire.changes import decode_changes
from wire.regions_pb2 import RegionRequest
from wire.versions import encode_version, member_of, time_of

# All partition keys have the same length.
_SORT_KEY_AT = len(TABLE_KEY.item_key_of_key(key_item("g0"))) - len("g0")


class _Write(NamedTuple):
    version: bytes
    key: bytes
    record: bytes


@dataclass(slots=True)
class _Outbox:
    opened_s: float
    position: int = 0
    trimmed_position: int = 0
    horizon: int = 0
    writes: list[_Write] = field(default_factory=list)


class Versions:
    def __init__(self, world: World, regions: Mapping[str, Region]) -> None:
        # The number of writes that were first sent to an ACTIVE peer after their outbox had trimmed them.
        self.healed = 0
        # The number of copy pages that an ACTIVE replica of a strong table requested.
        self.strong_pages = 0
        # The number of times that a partition advanced its horizon.
        self.horizons = 0
        self._world = world
        self._regions = regions
        # By member id and then by partition.
        self._outboxes: defaultdict[int, dict[int, _Outbox]] = defaultdict(dict)
        self._origins: dict[tuple[bytes, bytes], _Outbox] = {}
        self._sent: set[tuple[int, bytes, bytes]] = set()
        for region in regions.values():
            region.cluster.checks.on_state = partial(self._observe, region.cluster.world)

    def _observe(self, world: World, replica: Replica) -> None:
        for outbox in replica.state.history.outboxes.values():
            # A child's outbox continues its parent's, which was open before.
            opened_s = 0.0 if outbox.stored.parent_partition else world.now
            seen = self._outboxes[outbox.member_id].setdefault(replica.group.group_id, _Outbox(opened_s))
            seen.trimmed_position = max(seen.trimmed_position, outbox.stored.trimmed_position)
            if outbox.stored.horizon > seen.horizon:
                seen.horizon = outbox.stored.horizon
                self.horizons += 1
                world.trace_event("the horizon advances to {:x}", seen.horizon, group=replica.group.group_id)
            for position, _, row in outbox.rows_from(seen.position + 1):
                seen.position = position
                for place, (_, own_key, record, _) in enumerate(decode_changes(row)):
                    key = TABLE_KEY.rehashed(own_key)
                    version = encode_version(position, place, outbox.member_id)
                    seen.writes.append(_Write(version, key, record))
                    self._origins[key, version] = seen
                    name = name_of(key)
                    world.trace_event("{} = {} has version {}", name, from_item(record), version.hex(), key=name)

    def sent(self, request: RegionRequest) -> None:
        """Record a call that a region sends, for the counters and the trace."""
        if request.method == COPY:
            self.strong_pages += self._regions[request.source].table().state == catalog_pb2.TABLE_ACTIVE
        if request.method != SHIP:
            return
        shipment = data_pb2.Shipment.FromString(request.body)
        members = self._regions[request.source].table().global_table.members
        is_active = any(one.id == shipment.receiver_id and one.state == catalog_pb2.MEMBER_ACTIVE for one in members)
        for key, version in zip(map(TABLE_KEY.rehashed, shipment.rows.keys), shipment.rows.versions, strict=True):
            name, origin = name_of(key), self._origins.get((key, version))
            self._world.trace_event(
                "{} sends {} (version {}) to {}", request.source, name, version.hex(), request.target, key=name
            )
            if origin is not None and (shipment.receiver_id, key, version) not in self._sent:
                self._sent.add((shipment.receiver_id, key, version))
                is_own = member_of(version) == shipment.sender_id
                self.healed += is_own and is_active and time_of(version) <= origin.trimmed_position

    def _writes_of(self, member_id: int) -> list[_Write]:
        return [write for outbox in self._outboxes[member_id].values() for write in outbox.writes]

    def wrong_winners(self, region: Region) -> Iterator[str]:
        """Describe each item whose value differs from the write with the highest version.

        The item may instead hold a later write by a removed member, which may or may not have shipped that write.
        """
        table = region.table()
        members, rows = table.global_table.members, region.rows(table.table_id)
        gone = {one.id for one in members if one.state == catalog_pb2.MEMBER_GONE}
        winners: dict[bytes, list[_Write]] = {}
        for write in sorted(write for member in members for write in self._writes_of(member.id)):
            if member_of(write.version) not in gone:
                winners[write.key] = [write]
            elif write.key in winners:
                winners[write.key].append(write)
        for key, writes in winners.items():
            if (record := rows.get(key, b"")) not in [write.record for write in writes]:
                largest = f"its largest version {writes[0].version.hex()} is {from_item(writes[0].record)}"
                yield f"{name_of(key)} is {from_item(record)} in {region.name}, and {largest}"

    def wrong_version_counts(self, writers: Writers, all_writers: Iterable[Writers]) -> Iterator[str]:
        """Describe each write with a wrong number of versions.

        An acknowledged write must have exactly one version, even if it changed nothing. A failed write must have none.
        """
        member_id = writers.region.table().global_table.own_id
        opened_s = max(outbox.opened_s for outbox in self._outboxes[member_id].values())
        calls = [call for call in writers.calls if call.action is not Action.READ and not call.failed]
        # A write that the clients of an earlier replica stopped waiting for may still reach the region's new table.
        earlier = [one for one in all_writers if one.region is writers.region and one is not writers]
        late = [call for one in earlier for call in one.calls if call.is_open and call.action is not Action.READ]
        most = Counter((call.key, call.value) for call in calls + late)
        least = Counter((call.key, call.value) for call in calls if not call.is_open and call.invoked_at > opened_s)
        found = Counter((name_of(write.key), from_item(write.record)) for write in self._writes_of(member_id))
        for write in (least - found) + (found - most):
            yield f"{writers.name} has {found[write]} versions for {least[write]} to {most[write]} writes of {write}"


def name_of(key: bytes) -> str:
    """Return the name that clients use for an item, which is its sort key."""
    return key[_SORT_KEY_AT:].decode()
