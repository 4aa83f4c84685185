"""Tumbling windows: the state that a function passes from call to call, and the final call of each window.

Each shard has at most one open window, under `windows` in the job's progress. Invariant: a new state is stored first,
and its name is then saved in the same write as the checkpoint. After a failover the state therefore contains exactly
the records before the checkpoint.
"""

import itertools
import json
from collections.abc import Awaitable, Callable
from contextlib import suppress
from dataclasses import asdict, dataclass, replace
from typing import Final

import orjson

from access.keys import iso_time
from dynamo.errors import DynamoError
from runtime.clock import Clock
from runtime.json_type import Json
from services.jobs.table import Job
from services.triggers.batches import DeliveryFailure, DeliveryPolicy, Record, pause_s, reported_failure
from services.triggers.failures import Discarded
from services.triggers.status import TriggerStatus
from services.triggers.window_states import WindowStates

Invoke = Callable[[bytes], Awaitable[bytes | DeliveryFailure]]

# As in Lambda, a larger state ends its window early.
STATE_BYTES_MAX: Final = 1024 * 1024
_EMPTY_STATE: Final = b"{}"


@dataclass(frozen=True, slots=True)
class Window:
    start_ms: int
    end_ms: int
    # The sequence numbers of the window's first and last record. They are strings, like checkpoints.
    first: str
    last: str
    # The name of the stored state, or "" if the state is empty.
    state_name: str = ""


def state_in(result: bytes) -> bytes | None:
    """Return the `state` in a function's result as compact JSON, or None if the result has none."""
    try:
        # Not orjson, which would round integers of more than 64 bits.
        state = json.loads(result)["state"]
        text = json.dumps({} if state is None else state, ensure_ascii=False, separators=(",", ":"))
    except ValueError, KeyError, TypeError, RecursionError:
        return None
    return text.encode(errors="backslashreplace")


class Windows:
    def __init__(
        self,
        job: Job,
        policy: DeliveryPolicy,
        states: WindowStates,
        status: TriggerStatus,
        clock: Clock,
        invoke: Invoke,
        report: Callable[[Discarded], Awaitable[None]],
    ) -> None:
        self.job, self.policy, self.states, self.status, self.clock = job, policy, states, status, clock
        self.invoke, self.report = invoke, report
        self.saved: dict[str, Json] = job.progress.setdefault("windows", {})
        self._serials = itertools.count()

    def new_state_name(self) -> str:
        """Return a state name that no other lease holder can use."""
        return f"{self.job.id}/{self.job.lease_counter}/{next(self._serials)}"

    async def remove_leftovers(self) -> None:
        """Delete the states that earlier workers stored but never used, or replaced but never deleted."""
        unused = await self.states.names(f"{self.job.id}/") - {one["state_name"] for one in self.saved.values()}
        # Keep the states of later lease holders, because this worker may already have been deposed.
        await self.states.remove(sorted(one for one in unused if int(one.split("/")[1]) < self.job.lease_counter))


class ShardWindow:
    def __init__(self, windows: Windows, shard_id: str) -> None:
        self._windows = windows
        self._shard_id = shard_id
        self._window = Window(**windows.saved[shard_id]) if shard_id in windows.saved else None
        self._state = _EMPTY_STATE
        self._obsolete: list[str] = []
        # The retry state of the final call.
        self._attempts = self._failures = 0
        self._retry_s = 0.0
        self._last_reason = ""

    @property
    def is_open(self) -> bool:
        """Whether a final call is still to come."""
        return self._window is not None

    async def load(self) -> None:
        """Read the state that an earlier worker saved. Raises DynamoError."""
        if self._window is not None and self._window.state_name:
            self._state = await self._windows.states.read(self._window.state_name)

    def is_over(self, delivered_until_ms: float) -> bool:
        """Whether the window has ended, so that its final invocation of the function comes next.

        All records before `delivered_until_ms` must have been processed.
        """
        window = self._window
        if window is None:
            return False
        is_reconfigured = window.end_ms - window.start_ms != self._windows.policy.tumbling_ms
        return is_reconfigured or len(self._state) > STATE_BYTES_MAX or delivered_until_ms >= window.end_ms

    def wait_s(self, now_s: float) -> float:
        return max(0.0, self._retry_s - now_s)

    def retry_now(self) -> None:
        self._retry_s = 0.0

    async def send(self, batch: list[Record]) -> DeliveryFailure | None:
        """Call the function with records of one window, and record the window's new state.

        The caller must then advance the checkpoint before its next `await`, so that state and checkpoint are saved
        together.
        """
        windows, length_ms = self._windows, self._windows.policy.tumbling_ms
        start_ms = batch[0].written_ms // length_ms * length_ms
        window = self._window or Window(start_ms, start_ms + length_ms, str(batch[0].number), "")
        result = await windows.invoke(self._event(window, batch))
        if isinstance(result, DeliveryFailure):
            return result
        state = state_in(result)
        if state is None:
            return DeliveryFailure('with a tumbling window, the function must return an object with a "state"')
        failure = reported_failure(result, batch) if windows.job.spec["FunctionResponseTypes"] else None
        taken = len(batch) if failure is None else failure.taken
        if not taken:
            return failure
        if state != self._state:
            window = replace(window, state_name=windows.new_state_name())
            try:
                await windows.states.write(window.state_name, state)
            except DynamoError as error:
                self._obsolete.append(window.state_name)
                return DeliveryFailure(f"the window's state cannot be saved: {error.message}", is_attempt=False)
        self._set(replace(window, last=str(batch[taken - 1].number)), state)
        return failure

    async def close(self) -> None:
        """Try once to make the function's final call for the open window.

        If the mapping's retry limits have been reached, discard the window instead.
        """
        windows, window = self._windows, self._window
        assert window is not None, "only an open window is over"
        event = self._event(window, [])
        if condition := self._limit_reached(window):
            bounds = [Record(int(number), b"", 0) for number in (window.first, window.last)]
            try:
                await windows.report(
                    Discarded(self._shard_id, bounds, condition, self._attempts, self._last_reason, event)
                )
            except (OSError, LookupError) as error:
                self._postpone(f"cannot notify the failure destination: {error}")
                return
            windows.status.finished(self)
            windows.status.error(f"the window from {iso_time(window.start_ms)} was discarded: {self._last_reason}")
        else:
            result = await windows.invoke(event)
            windows.status.fields["calls"] += 1
            if isinstance(result, DeliveryFailure):
                self._attempts += result.is_attempt
                self._last_reason = result.reason
                self._postpone(f"the final call of a window failed: {result.reason}")
                return
            windows.status.recovered(self)
        self._attempts = self._failures = 0
        self._set(None, _EMPTY_STATE)

    async def remove_obsolete_states(self) -> None:
        """Delete replaced states. Call after saving the progress. Failed deletions are left to the next worker."""
        names, self._obsolete = self._obsolete, []
        with suppress(DynamoError):
            await self._windows.states.remove(names)

    def _limit_reached(self, window: Window) -> str:
        """Return Lambda's name for the limit that rules out another final call, or "" if none is reached."""
        policy = self._windows.policy
        if 0 <= policy.retries_max < self._attempts:
            return "RetryAttemptsExhausted"
        is_old = 0 <= policy.age_s_max * 1000 < self._windows.clock.wall_ms() - window.end_ms
        return "RecordAgeExceeded" if is_old and self._failures else ""

    def _postpone(self, reason: str) -> None:
        self._failures += 1
        self._retry_s = self._windows.clock.monotonic() + pause_s(self._failures)
        self._windows.status.error(reason, self)

    def _set(self, window: Window | None, state: bytes) -> None:
        before = self._window.state_name if self._window else ""
        if before and (window is None or window.state_name != before):
            self._obsolete.append(before)
        self._window, self._state = window, state
        if window is None:
            del self._windows.saved[self._shard_id]
        else:
            self._windows.saved[self._shard_id] = asdict(window)

    def _event(self, window: Window, batch: list[Record]) -> bytes:
        """Build the Lambda event for a batch. An empty batch gives the event of the final call."""
        return orjson.dumps(
            {
                "Records": [orjson.Fragment(record.body) for record in batch],
                "window": {"start": iso_time(window.start_ms), "end": iso_time(window.end_ms)},
                "state": orjson.Fragment(self._state),
                "shardId": self._shard_id,
                "eventSourceARN": self._windows.job.spec["EventSourceArn"],
                "isFinalInvokeForWindow": not batch,
                "isWindowTerminatedEarly": len(self._state) > STATE_BYTES_MAX,
            }
        )
