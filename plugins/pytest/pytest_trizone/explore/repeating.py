"""Repeats one call of a test: with a crash, in a race with itself or with another call, and with a failed write."""

from __future__ import annotations

import json
import math
from base64 import b64decode
from collections.abc import Callable, Iterable
from dataclasses import replace
from typing import Any, Final

from ..callers import Call
from ..errors import TrizoneError
from ..races.experiment import Experiment
from ..races.states import ItemId, key_text
from ..races.tables import Tables
from ..races.traces import Trace
from ..request_log import Request
from .findings import Finding, Problem, Verdict
from .injections import REPEAT, Injection, Rival
from .references import References, experiments_for
from .repeat_verdicts import judge_crash, judge_failed_write, judge_race, judge_rival
from .runs import TRANSACTIONS, Run

NOT_MADE_AGAIN: Final = "calls that the test did not make again"
# The first run can differ from later ones because it fills a cache, so there may be a third.
REFERENCE_RUNS_MAX: Final = 3


class Repetition:
    def __init__(
        self,
        experiment: Experiment,
        injection: Injection,
        copy: Callable[[], Callable[[], object]],
        run: Run,
        before_rival: Tables | None = None,
    ) -> None:
        """`copy` returns a function that makes the call. `run` must receive the origins of that function's requests.

        `before_rival` has saved the items if the call of the injection's rival has already been made.
        """
        self._before_rival = before_rival
        self._experiment = experiment
        self._injection = injection
        self._copy = copy
        self._run = run

    async def results(self) -> tuple[list[Finding], str]:
        """Do the experiments, and restore the items. Returns the results, and why there are none if that failed."""
        try:
            try:
                rival = self._injection.rival
                results = await (self._race_with(rival) if rival else self._repeat())
            finally:
                self._experiment.reset()
        except TrizoneError as error:
            return [], f"calls of {self._name}, because {error}"
        if results is None:
            return [], f"calls of {self._name}, which behaves differently when it is repeated"
        return [replace(result, symptom=f"{self._name} {result.symptom}") for result in results], ""

    @property
    def _name(self) -> str:
        return self._run.name_of(Call(self._injection.operation, self._injection.position))

    async def _repeat(self) -> list[Finding] | None:
        """Do each experiment. A finding must occur again with new references, which may have agreed by chance."""
        if (references := await self._references()) is None:
            return None
        # A replay cannot tell a log entry from an item that only other tests depend on.
        kind = self._injection.kind
        experiments = [
            one for one in experiments_for(references, skips_logs=kind == REPEAT) if kind in (one[0], REPEAT)
        ]
        results = {one: result for one in experiments if (result := await self._try(references, *one))}
        # Code that ignores the failure of a write does not mind if a crash loses it.
        optional = references.places(one.request for one in results.values() if one.problem is Problem.SWALLOWED)
        for experiment, result in results.items():
            if result.problem is Problem.HALF_DONE and references.place(result.request) in optional:
                results[experiment] = replace(result, verdict=Verdict.ADVICE)
        doubtful = [experiment for experiment, result in results.items() if result.verdict is Verdict.FINDING]
        references = await self._references() if doubtful else None
        for experiment in doubtful:
            if references is None:
                # For example, a rate limit in the application's memory has begun to refuse the repeats.
                return None
            again = await self._try(references, *experiment)
            if again is None or (again.verdict, again.identity) != (Verdict.FINDING, results[experiment].identity):
                del results[experiment]
        return list(results.values())

    async def _references(self) -> References | None:
        """Make the call once and twice, until two such runs have sent the same requests."""
        runs: list[tuple[Trace, Trace]] = []
        for _ in range(REFERENCE_RUNS_MAX):
            self._experiment.reset()
            runs = [*runs[-1:], (await self._call_once(), await self._call_once())]
            if not runs[-1][0].writes(0):
                return None
            if len(runs) == 2 and _requests_of(runs[0][1]) == _requests_of(runs[1][1]):
                return References(
                    [once for once, _ in runs], [twice for _, twice in runs], self._run, self._injection.consulted
                )
        return None

    async def _call_once(self) -> Trace:
        self._experiment.start(self._copy())
        return await self._experiment.finish()

    async def _try(self, references: References, kind: str, position: int) -> Finding | None:
        requests = references.once[0].requests(0)
        if position >= len(requests):
            return None
        self._experiment.reset()
        await self._experiment.advance(self._experiment.start(self._copy()), position)
        experiments = {"race": self._race, "crash": self._crash, "failed-write": self._fail_write}
        return await experiments[kind](references, requests[position])

    async def _race_with(self, rival: Rival) -> list[Finding]:
        """Send the rival's write while the call is paused before its own, and in each serial order."""
        requests = (first := await self._call_once()).requests(0)
        if rival.position >= len(requests) or rival.entry >= len((write := requests[rival.position]).keys):
            # The code has changed since the token was printed, and no longer writes at that point.
            return []
        table, key = write.keys[rival.entry]["table"], write.keys[rival.entry]["key"]
        item = ItemId(rival.region, table, key_text(key))
        # Once the rival has made its change, repeating it would change nothing.
        earlier = self._before_rival.saved(item) if self._before_rival else None
        parameters = json.loads(rival.parameters, object_hook=_with_bytes) | {"TableName": table}
        key = json.loads(json.dumps(key), object_hook=_with_bytes)
        if rival.operation == "PutItem":
            parameters["Item"] = {**(earlier or first.state.before.get(item, {})), **parameters["Item"], **key}
        else:
            parameters["Key"] = key

        async def run(position: float) -> Trace:
            self._experiment.reset()
            if earlier:
                self._experiment.write(rival.region, "put_item", {"TableName": table, "Item": earlier})
            await self._experiment.advance(self._experiment.start(self._copy()), position)
            self._experiment.write(rival.region, rival.operation.replace("Item", "_item").lower(), parameters)
            return await self._experiment.finish()

        raced, serial = await run(rival.position), [await run(0), await run(math.inf)]
        if judge_rival(raced, serial, item, rival) is None:
            return []
        # A further serial run shows what differs anyway, and the finding must occur again.
        serial.append(await run(0))
        return list(filter(None, [judge_rival(await run(rival.position), serial, item, rival)]))

    # Each of the following continues a call that is paused before a write like `write`.

    async def _race(self, references: References, _write: Request) -> Finding | None:
        await self._experiment.advance(self._experiment.start(self._copy()))
        return judge_race(await self._experiment.finish(), references)

    async def _crash(self, references: References, write: Request) -> Finding | None:
        self._experiment.calls[0].stop()
        await self._experiment.finish()
        return judge_crash(await self._call_once(), references, write)

    async def _fail_write(self, references: References, write: Request) -> Finding | None:
        control = self._experiment.control
        # The SDK retries neither of these errors.
        is_transaction = write.operation in TRANSACTIONS
        rule = {"kind": "conflict"} if is_transaction else {"kind": "error", "error": "AccessDeniedException"}
        fault = control("request_fault", operation=write.operation, **rule)["fault"]
        try:
            trace = await self._experiment.finish()
        finally:
            control("heal", fault=fault)
        return judge_failed_write(trace, references)


def _with_bytes(members: dict[str, Any]) -> dict[str, Any]:
    """Decode a binary attribute value, which the SDK is going to encode again."""
    if isinstance(members.get("B"), str):
        return {"B": b64decode(members["B"])}
    return {"BS": [*map(b64decode, members["BS"])]} if isinstance(members.get("BS"), list) else members


def _requests_of(trace: Trace) -> Iterable[tuple[int, str, str]]:
    return sorted((call, request.shape, request.outcome) for call, request in trace.steps)
