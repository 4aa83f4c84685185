"""Makes the test table global. Every region puts and deletes the same items, and reads the others' heartbeats.

testbed.histories.regions and chaos.region_lag check the results. Each item is written for only a few seconds. If a
region brings back a stale value after an outage, no later write therefore overwrites the evidence.
"""

import asyncio
import itertools
import random
from collections.abc import Coroutine, Sequence
from functools import partial
from typing import Any

from chaos.clients.log import CallOutcome
from chaos.clients.port import WorkloadError
from chaos.clients.session import Session
from chaos.region_lag import Beat, Outage, behind_ms, check_outages
from chaos.result import RegionLag, Verdict
from chaos.scenario import RegionsSpec
from chaos.targets.regions import RegionsTarget
from chaos.workloads.base import key_of, put, randoms, read, until, verdict
from runtime.json_type import Json
from runtime.plurals import counted
from testbed.histories.records import Action, Call, Outcome
from testbed.histories.regions import check_regions

PREFIX = "everywhere-"
NEW_KEYS_PER_S = 10
KEYS_IN_USE = 30
DELETE_SHARE = 0.4
BEAT_S = 0.1
POLL_S = 0.23  # not a multiple of BEAT_S, so that reads fall at varying points between heartbeats


class Regions:
    def __init__(self, sessions: Sequence[Session], target: RegionsTarget, spec: RegionsSpec, seed: int) -> None:
        """The table must already exist in the region of the first session."""
        self._sessions = sessions
        self._target = target
        self._spec = spec
        self._seed = seed
        self._calls: dict[str, list[Call]] = {session.region: [] for session in sessions}
        self._beats: dict[str, list[Beat]] = {session.region: [] for session in sessions}
        self._final: dict[str, dict[str, Json]] = {}

    async def setup(self) -> None:
        """Create the replicas, and set the scenario's delay between regions."""
        for session in self._sessions[1:]:
            await until(partial(self._join, session), f"the replica in {session.region} did not become active")
        if self._spec.delay_ms:
            await asyncio.to_thread(self._target.delay_links, self._spec.delay_ms)

    async def _join(self, session: Session) -> bool:
        table = (await session.send("DescribeTable", {"TableName": session.table}, client=0)).body.get("Table")
        if table is None:
            request = {"TableName": session.table, "ReplicaUpdates": [{"Create": {"RegionName": session.region}}]}
            await self._sessions[0].send("UpdateTable", request, client=0)
        return table is not None and table["TableStatus"] == "ACTIVE"

    def clients(self) -> list[Coroutine[Any, Any, None]]:
        writers = [
            self._write(session, f"{session.region}-{number}", rng)
            for session in self._sessions
            for number, rng in enumerate(randoms(self._seed, session.region, self._spec.clients))
        ]
        watchers = [self._watch(own, other.region) for own, other in itertools.permutations(self._sessions, 2)]
        return [*writers, *map(self._beat, self._sessions), *watchers]

    async def _write(self, session: Session, name: str, rng: random.Random) -> None:
        numbers = itertools.count()
        while not session.stopping.is_set():
            key = f"{PREFIX}{int(session.now_s() * NEW_KEYS_PER_S) + rng.randrange(KEYS_IN_USE)}"
            call = Call(key=key, action=Action.DELETE, invoked_at=session.now_s(), sees_old=True, client=name)
            operation, request = "DeleteItem", {"Key": key_of(key)}
            if rng.random() >= DELETE_SHARE:
                call.action, call.value = Action.PUT, f"{name}.{next(numbers)}"
                operation, request = "PutItem", {"Item": {**key_of(key), "v": {"S": call.value}}}
            result = await session.call(operation, key, {**request, "ReturnValues": "ALL_OLD"}, kind="write", client=0)
            if result.ok:
                old = result.document.get("Attributes")
                call.returned_at, call.observed = result.ended_s, old["v"]["S"] if old else None
            if result.outcome is not CallOutcome.FAILED:
                self._calls[session.region].append(call)
            await session.pause(rng.uniform(0.5, 1.5) * self._spec.think_ms / 1000 if result.ok else BEAT_S)

    async def _beat(self, session: Session) -> None:
        number = 0
        while not session.stopping.is_set():
            number += 1
            result = await put(session, f"beat-{session.region}", {"v": {"N": str(number)}}, client=0)
            if result.ok:
                self._beats[session.region].append(Beat(number, result.began_s, result.ended_s))
            await session.pause(BEAT_S)

    async def _watch(self, session: Session, source: str) -> None:
        seen = 0
        while not session.stopping.is_set():
            result = await read(session, f"beat-{source}", client=0)
            if result.item:
                seen = max(seen, int(result.item["v"]["N"]))
            sample = RegionLag(
                at_s=round(result.began_s, 3),
                source=source,
                target=session.region,
                behind_ms=behind_ms(self._beats[source], seen, result.began_s),
                is_answered=result.ok,
            )
            session.log.region_lags.append(sample)
            await session.pause(POLL_S)

    async def check(self) -> list[Verdict]:
        """Compare the whole table across regions, including other workloads' items, and check the write history."""
        try:
            await until(self._are_equal, "cannot read from a region after all faults were healed")
        except WorkloadError:
            # Differences between regions become a failed verdict. Only an unreadable region aborts the run.
            if len(self._final) < len(self._sessions):
                raise
        first = self._sessions[0]
        values = {
            region: {key: item["v"]["S"] for key, item in items.items() if key.startswith(PREFIX)}
            for region, items in self._final.items()
        }
        wrong = check_regions(self._calls, values, clock_error_s=self._spec.clock_error_ms / 1000)
        done = [call for calls in self._calls.values() for call in calls if call.outcome is Outcome.OK]
        gone = {call.key for call in done if call.action is Action.PUT} - values[first.region].keys()
        compared = f"{counted(len(self._final[first.region]), 'item')} in each of {', '.join(self._final)}"
        found = [
            verdict("regions are equal", differences(self._final), compared),
            verdict("last writer wins", wrong, f"{counted(len(done), 'write')}; {counted(len(gone), 'item')} deleted"),
        ]
        zero_s = first.zero_s
        if outages := [Outage(name, from_s - zero_s, to_s - zero_s) for name, from_s, to_s in self._target.outages]:
            found.append(check_outages(outages, self._beats, first.log.region_lags))
        return found

    async def _are_equal(self) -> bool:
        tables = {session.region: await _scan(session) for session in self._sessions}
        self._final = {region: items for region, items in tables.items() if items is not None}
        return len(self._final) == len(tables) and not differences(self._final)


def differences(tables: dict[str, dict[str, Json]]) -> list[str]:
    """Describe each key whose item differs between regions."""
    first, *others = tables.values()
    return [
        f"{key}: " + ", ".join(f"{region} has {items.get(key, 'nothing')}" for region, items in tables.items())
        for key in sorted(set(first).union(*others))
        if any(other.get(key) != first.get(key) for other in others)
    ]


async def _scan(session: Session) -> dict[str, Json] | None:
    items: dict[str, Json] = {}
    request = {"TableName": session.table, "ConsistentRead": True}
    while (reply := await session.send("Scan", request, client=0)).outcome is Outcome.OK:
        items |= {item["pk"]["S"]: item for item in reply.body["Items"]}
        if "LastEvaluatedKey" not in reply.body:
            return items
        request["ExclusiveStartKey"] = reply.body["LastEvaluatedKey"]
    return None
