"""A simulated user who adds and removes replicas during writes, and polls DescribeTable for their states."""

import asyncio
from collections import Counter
from collections.abc import Mapping
from itertools import permutations
from typing import Any

from simulation.base.knobs import ROUTERS
from simulation.base.world import World
from simulation.regions.links import Links
from simulation.regions.plan import SHORT_LEAVE_WAIT_S, RegionsPlan
from simulation.regions.region import TABLE, Region
from simulation.regions.writers import Writers
from testbed.workloads.port import ClientResponse, RequestOutcome
from topology.catalog.global_tables import others_of
from wire import catalog_pb2

_RETRY_S = 0.7
# Longer than any pause of a router. Otherwise a request that timed out could still run and undo the next one.
_TIMEOUT_S = 40.0
# A replica that was never unreachable for this long must not be abandoned. The margin allows for clock drift.
_EXCUSING_SILENCE_S = 0.7 * SHORT_LEAVE_WAIT_S
_REFUSALS = ("ResourceInUse", "ResourceNotFound", "ValidationException")


async def _pause() -> None:
    await asyncio.sleep(_RETRY_S)


class TableOwner:
    def __init__(self, world: World, plan: RegionsPlan, regions: Mapping[str, Region], links: Links) -> None:
        self.counts = Counter(dict.fromkeys(("added", "removed", "removed_lost", "removed_healing"), 0))
        # The clients of every replica that ever existed, and those of the current replicas by region.
        self.writers: list[Writers] = []
        self.replicas: dict[str, Writers] = {}
        # Removed replicas that may have been abandoned before they shipped all their writes.
        self.abandoned: list[Writers] = []
        self.activity = ""
        self._world = world
        self._plan = plan
        self._regions = regions
        self._links = links
        self._rng = world.random_stream("owner")

    async def create_table(self) -> None:
        """Create the table and start its writers. A strong table gets its replicas now, while it is still empty."""
        first, *others = self._regions
        await self._new_writers(first).setup()
        if self._plan.is_strong:
            replicas = others[:1] if self._plan.has_witness else others
            for region in replicas:
                self._new_writers(region)
            while not await self._status(first, replicas[0]):
                await self._send(
                    first, "UpdateTable", MultiRegionConsistency="STRONG", **self._all_but(first, "Create")
                )
            await self._all_active()
        for writers in self.writers:
            writers.clients.begin(writers.start)

    async def change_replicas(self, until_s: float) -> None:
        """Add and remove replicas until `until_s`, and leave two or three of them ACTIVE."""
        pause_s_max = self._rng.choice((10.0, 30.0, 100.0))
        ends_healing = self._plan.has_short_leave_wait and self._rng.random() < 0.6
        if ends_healing:
            until_s = self._rng.uniform(self._world.now, until_s)
        await asyncio.sleep(self._rng.uniform(1.0, 6.0))
        while self._world.now < until_s or len(self.replicas) < 2:
            free = [region for region in self._regions if region not in self.replicas]
            if len(self.replicas) < 2 or (free and self._rng.random() < 0.75):
                await self._add(self._rng.choice(free))
            else:
                await self._remove(self._rng.choice(list(self.replicas)))
            if len(self.replicas) > 1 and self._rng.random() < 0.7:
                await asyncio.sleep(min(self._rng.uniform(0.0, pause_s_max), until_s - self._world.now))
        # Do this last. If the only replica that received the writes were lost later, the checks would accept that.
        if ends_healing:
            for region in [one for one in self._regions if one not in self.replicas]:
                await self._add(region)
            await self._remove_while_links_heal(*self._rng.sample(list(self.replicas), 3))
        await self._all_active()

    async def dissolve(self, survivor: str) -> None:
        """Turn a strong table into an ordinary one by removing all replicas except `survivor`."""
        self._begin(f"removes all replicas except {survivor}")
        while (await self._describe(survivor)).get("Replicas"):
            await self._send(survivor, "UpdateTable", **self._all_but(survivor, "Delete"))
        self.counts["removed"] += len(self.replicas) - 1
        self.replicas = {survivor: self.replicas[survivor]}

    def _all_but(self, own: str, action: str) -> dict[str, Any]:
        request: dict[str, Any] = {}
        for region in self._regions:
            member = "ReplicaUpdates" if region in self.replicas else "GlobalTableWitnessUpdates"
            if region != own:
                request.setdefault(member, []).append({action: {"RegionName": region}})
        return request

    def _new_writers(self, region: str) -> Writers:
        writers = self.replicas[region] = Writers(
            self._regions[region], len(self.writers), is_strong=self._plan.is_strong
        )
        self.writers.append(writers)
        return writers

    async def _add(self, region: str) -> None:
        source = self._rng.choice(list(self.replicas))
        self._begin(f"asks {source} to add a replica in {region}")
        await self._wait(source, source, "ACTIVE")
        for add_to_digest in (region, *self.replicas):
            await self._wait(add_to_digest, region, "")
        for earlier in [one for one in self.writers if one.region.name == region]:
            earlier.stop()
            while earlier.busy_workers:
                await _pause()
        writers = self._new_writers(region)
        writers.clients.begin(writers.start)
        # A router that is cut off from its nodes may still describe an earlier replica in that region.
        while not (await self._status(source, region) and self._is_member(source, region)):
            await self._send(source, "UpdateTable", ReplicaUpdates=[{"Create": {"RegionName": region}}])
        self.counts["added"] += 1

    def _is_member(self, source: str, region: str) -> bool:
        return any(member.region == region for member in others_of(self._regions[source].table().global_table))

    async def _remove(self, region: str) -> None:
        remover = self._rng.choice([one for one in self.replicas if one != region])
        how = self._rng.choice(("down", "severed", "up") if self._plan.has_short_leave_wait else ("up", "DeleteTable"))
        if self._plan.has_short_leave_wait:
            # Wait first. A new replica that is known only to the abandoned replica would be lost as well.
            await self._all_active()
        self._begin(f"removes the replica in {region} ({how}), and watches from {remover}")
        await self._wait(remover, remover, "ACTIVE")
        await self._wait(remover, region, "CREATING", "ACTIVE")
        removed = self.replicas.pop(region)
        if self._plan.has_short_leave_wait:
            self.abandoned.append(removed)
        if how == "DeleteTable":
            await self._wait(region, region, "ACTIVE")
            while await self._status(region, region) not in ("", "DELETING"):
                await self._send(region, "DeleteTable")
        elif how == "up":
            await self._delete(remover, region)
        else:
            await self._lose(remover, region, is_down=how == "down")
        self.counts["removed"] += 1

    async def _remove_while_links_heal(self, region: str, remover: str, third: str) -> None:
        """Remove a replica while all links are cut, then restore its link to only one of the other two replicas."""
        await self._all_active()
        self._begin(f"asks {remover} to remove the replica in {region} while the links heal")
        links, removed = self._links, self.replicas.pop(region)
        links.cut.update(permutations(self._regions, 2))
        links.slow_shippers.add(region)
        await self._delete(remover, region)
        await asyncio.sleep(self._rng.uniform(1.0, 3.0) * SHORT_LEAVE_WAIT_S)
        healed_s = self._world.now
        self._world.at(5 * SHORT_LEAVE_WAIT_S, links.slow_shippers.clear)
        receiver = self._rng.choice((remover, remover, remover, third))
        # Sometimes heal only one direction, so that the writes arrive at a replica whose own calls all fail.
        links.cut -= {(region, receiver)} if self._rng.random() < 0.3 else {(region, receiver), (receiver, region)}
        await asyncio.sleep(self._rng.uniform(0.0, 1.0))
        links.cut -= {(remover, third), (third, remover)}
        await self._wait(remover, region, "")
        if links.longest_silence_s(region, healed_s) >= _EXCUSING_SILENCE_S:
            self.abandoned.append(removed)
        else:
            self.counts["removed_healing"] += 1
        links.cut.clear()
        self.counts["removed"] += 1

    async def _delete(self, remover: str, region: str) -> None:
        # A router that is cut off from its nodes may not know this replica yet, or may still describe an earlier one.
        while await self._status(remover, region) not in ("", "DELETING") or self._may_stay(remover, region):
            await self._send(remover, "UpdateTable", ReplicaUpdates=[{"Delete": {"RegionName": region}}])

    def _may_stay(self, remover: str, region: str) -> bool:
        """Whether the catalog of `remover` is unavailable, or lists a replica in `region` that is not leaving."""
        home = self._regions[remover]
        return home.cluster.newest_catalog() is None or any(
            member.region == region and member.state < catalog_pb2.MEMBER_LEAVING
            for member in others_of(home.table().global_table)
        )

    async def _lose(self, remover: str, region: str, *, is_down: bool) -> None:
        """Remove an unreachable replica, and reconnect it once `remover` has abandoned it.

        The third region may not have learned of the removal by then.
        """
        self._links.severed.add(region)
        if is_down:
            self._regions[region].power_off()
        await self._delete(remover, region)
        await self._wait(remover, region, "")
        self._links.severed.remove(region)
        if is_down:
            self._regions[region].power_on()
        self.counts["removed_lost"] += 1

    def _begin(self, what: str) -> None:
        self.activity = f"the table's owner {what}"
        self._world.trace_event(self.activity)

    async def _all_active(self) -> None:
        self._begin(f"waits until {list(self.replicas)} are ACTIVE")
        await asyncio.gather(*[self._wait(one, other, "ACTIVE") for one in self.replicas for other in self.replicas])

    async def _wait(self, queried: str, about: str, *wanted: str) -> None:
        while await self._status(queried, about) not in wanted:
            await _pause()

    async def _status(self, queried: str, about: str) -> str:
        """Return the status of the replica in `about` as reported by the region `queried`, or "" if there is none."""
        table = await self._describe(queried)
        statuses = {one["RegionName"]: one["ReplicaStatus"] for one in table.get("Replicas", ())}
        status: str = table.get("TableStatus", "") if queried == about else statuses.get(about, "")
        return "ACTIVE" if status == "UPDATING" else status

    async def _describe(self, region: str) -> dict[str, Any]:
        definite = RequestOutcome.OK, RequestOutcome.ERROR
        while (response := await self._send(region, "DescribeTable")).outcome not in definite:
            pass
        return dict(response.body.get("Table", {}))

    async def _send(self, region: str, action: str, **request: Any) -> ClientResponse:
        """Send one request to a region, and pause afterwards unless it was a successful DescribeTable."""
        clients, is_describe = self._regions[region].cluster.clients, action == "DescribeTable"
        request["TableName"] = TABLE
        response = await clients.send(self._rng.choice(ROUTERS), action, request, None if is_describe else _TIMEOUT_S)
        if response.outcome is RequestOutcome.ERROR and not response.code.startswith(_REFUSALS):
            raise self._world.violation(f"{region}: {action} {request} returned {response.code}")
        if not (is_describe and response.is_ok):
            await _pause()
        return response
