"""Ships a recording's changes from the partitions to the archive, and closes times (docs/decisions/0033).

Invariants: nodes trim changes only after their run is durable and listed in the saved chain. An item's changes are
shipped in write order, because a replay uses the last one.
"""

import asyncio
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager
from typing import Final

from services.archive.chain import end_of_ms
from services.archive.runs import Run, Version, key_of, versions_in
from services.backups.clock_lead import LeadWatch
from services.backups.partitions import RETRY_S, States
from services.backups.recording import Recording
from services.backups.records import readers_among
from wire import data_pb2

# The limit on the stream rows that are sorted in memory to form one run.
RUN_BYTES: Final = 16 * 1024 * 1024
# Changes are shipped at the latest when they fill 1/N of a partition's share of the space for streams.
STREAM_SPACE_DIVISOR: Final = 8
# The cluster counts as busy above this write rate, which is about 2,000 small writes per second.
BUSY_BYTES_PER_S: Final = 256 * 1024


def _sorted_versions(rows: list[bytes]) -> Iterator[Version]:
    """Decode and sort the rows. This is a generator, so that the work happens in a thread while the run is written."""
    found: list[Version] = []
    for row in rows:
        found += versions_in(row)
    rows.clear()
    found.sort(key=key_of)
    yield from found


def reachable_time(newest: int, wall_ms: int) -> int:
    """Return the latest hybrid time to which the shipper may advance the nodes' clocks.

    This is normally the end of the millisecond of `newest`, the nodes' latest time, so that a router's wrong clock
    cannot move them. After the wall clock is set back, though, hybrid time can stand still for hours. The result is
    then rounded up to a whole second, because clients were told that they can restore to that second.
    """
    newest_ms = newest >> 16
    return end_of_ms(newest_ms + -newest_ms % 1000 if newest_ms > wall_ms + 1000 else newest_ms)


class Shipper:
    def __init__(self, recording: Recording, *, is_eager: bool) -> None:
        """Without `is_eager`, changes are shipped to the archive only on request or when stream space runs low.

        A backup usually needs no more than that.
        """
        self._recording = recording
        self._partitions = recording.partitions
        self._is_eager = is_eager
        # The position of the last shipped row of each partition.
        self._positions: dict[str, int] = recording.progress.setdefault("positions", {})
        # The time of the last poll, and the total bytes that the partitions had applied by then.
        self._applied = 0.0, 0
        self.is_cluster_busy = False
        self._lock = asyncio.Lock()

    @asynccontextmanager
    async def following(self) -> AsyncIterator[None]:
        """Ship changes in the background while the block runs."""
        async with asyncio.TaskGroup() as group:
            task = group.create_task(self._follow())
            yield
            task.cancel()

    async def _follow(self) -> None:
        recording = self._recording
        holds_snapshots, lead = True, LeadWatch(recording.cluster, recording.chain, recording.progress)
        while True:
            if holds_snapshots and recording.chain.bases:
                await recording.lease.save()
                await self._partitions.mark_all(data_pb2.RecordingMark(has_base=True))
                holds_snapshots = False
            for reader in readers_among(recording.job_list.jobs, recording.lease.job.id):
                await self._try_to_close(end_of_ms(reader.spec["source"]["time_ms"]))
            async with self._lock:
                states = await self._partitions.states()
                self._note_load(states)
                lead.note([state.applied_time for state in states.values()])
                if self._is_due(states):
                    # Another cluster can restore only up to the closed time, which idle partitions would hold back.
                    now = end_of_ms(max(state.applied_time for state in states.values()) >> 16)
                    await self._ship(await self._advance(states, now) if self._is_eager else states)
            await recording.update_manifest()
            await recording.job_list.next_poll()

    def _note_load(self, states: States) -> None:
        now_s, (then_s, before) = self._recording.cluster.clock.monotonic(), self._applied
        self._applied = now_s, sum(state.applied_bytes for state in states.values())
        if then_s and self._applied[1] >= before:
            self.is_cluster_busy = self._applied[1] - before > BUSY_BYTES_PER_S * (now_s - then_s)

    def _is_due(self, states: States) -> bool:
        cluster, sizes = self._recording.cluster, [state.size_bytes for state in states.values()]
        if max(sizes) * len(sizes) * STREAM_SPACE_DIVISOR >= cluster.settings.streams.node_bytes_max:
            return True
        waited_ms = abs(cluster.clock.wall_ms() - self._recording.progress.get("shipped_ms", 0))
        has_work = any(sizes) or not self._recording.chain.is_closed
        is_time = has_work and waited_ms >= cluster.settings.archive.ship_interval_ms
        return self._is_eager and (is_time or 2 * sum(sizes) >= RUN_BYTES)

    async def close_opening(self) -> None:
        """Wait until the archive has every change up to the time at which the last partition opened its recording."""
        await self.close(end_of_ms(await self._partitions.opened_time() >> 16))

    async def close(self, time: int) -> None:
        """Wait until the chain has every change up to a hybrid time."""
        while True:
            if await self._try_to_close(time):
                return
            # A transaction is still open, or the time is still in the future.
            await asyncio.sleep(RETRY_S)

    async def _try_to_close(self, time: int) -> bool:
        async with self._lock:
            if self._recording.chain.closed_time >= time:
                return True
            states = await self._advance(await self._partitions.states(), time)
            if any(state.closed_time < time for state in states.values()):
                return False
            await self._ship(states)
            return True

    async def _advance(self, states: States, time: int) -> States:
        """Log an empty entry in each partition that has not reached `time`, and return the new states."""
        newest = max(state.applied_time for state in states.values())
        later_than = min(time, reachable_time(newest, self._recording.cluster.clock.wall_ms()))
        behind = [partition for partition, state in states.items() if state.applied_time < time]
        await asyncio.gather(*[self._partitions.mark(one, data_pb2.RecordingMark(), later_than) for one in behind])
        return await self._partitions.states()

    async def _ship(self, states: States) -> None:
        """Ship all rows up to the positions in `states`, save the chain, and let the partitions trim those rows."""
        recording, chain = self._recording, self._recording.chain
        self._note_gaps(states)
        while True:
            rows, positions = await self._read(states)
            if not rows:
                break
            run = await recording.write_run(chain.root, _sorted_versions(rows))
            if run.versions:
                chain.changes.append(run)
            self._positions.update(positions)
        chain.closed_time = max(chain.closed_time, min(state.closed_time for state in states.values()))
        recording.progress["shipped_ms"] = recording.cluster.clock.wall_ms()
        await recording.lease.save()
        shipped = {one: state.newest_position for one, state in states.items() if state.newest_position}
        marks = {one: data_pb2.RecordingMark(shipped_position=position) for one, position in shipped.items()}
        await asyncio.gather(*[self._partitions.mark(partition, mark) for partition, mark in marks.items()])

    def _note_gaps(self, states: States) -> None:
        """Record damage for rows that a partition has trimmed although the chain does not list them as archived.

        This happens if the partition that stores this job's progress lost its quorum and recovered from a lagging
        replica.
        """
        chain = self._recording.chain
        for partition, state in states.items():
            if (trimmed := state.trimmed_position) > self._positions.get(str(partition), 0):
                lost = Run({f"lost-{trimmed}": 1}, oldest_time=chain.closed_time + 1, newest_time=trimmed)
                lost.damage = "the cluster has lost its record of some archive objects"
                chain.changes.append(lost)
                self._positions[str(partition)] = trimmed

    async def _read(self, states: States) -> tuple[list[bytes], dict[str, int]]:
        """Read the changes for one run object. Return them with the last position read from each partition.

        After a split, an item's older changes are in the parent partition, and must be read first. `states` therefore
        lists each parent before its children, with a state taken after the split. A partition is read only when all
        partitions before it have been read to their end.
        """
        rows: list[bytes] = []
        positions, size_bytes = {}, 0
        for partition, state in states.items():
            position = self._positions.get(str(partition), 0)
            while position < state.newest_position and size_bytes < RUN_BYTES:
                page = await self._partitions.changes(partition, state, position)
                rows += page.rows
                size_bytes += page.ByteSize()
                position = positions[str(partition)] = page.positions[-1]
        return rows, positions
