"""Reports deliveries to the router's request log, and injects the `duplicate` fault."""

from collections.abc import Awaitable, Callable

from runtime.clock import Clock
from runtime.json_type import Json
from services.jobs.delivery_reports import DeliveryReport, RouterChannel
from services.triggers.batches import DeliveryFailure, Record
from services.triggers.names import name_in
from services.triggers.specs import region_of
from services.triggers.status import TriggerStatus

Send = Callable[[list[Record]], Awaitable[DeliveryFailure | None]]


class Reporter:
    def __init__(self, router: RouterChannel, spec: Json, status: TriggerStatus, clock: Clock) -> None:
        self._router = router
        self._status = status
        self._clock = clock
        self._names = name_in(spec["FunctionArn"]), region_of(spec), spec["EventSourceArn"].split("/")[1]
        # No duplicates with tumbling windows: nothing may be awaited between a call and the update of its checkpoint.
        self._may_repeat = not spec.get("TumblingWindowInSeconds")

    async def deliver(self, send: Send, batch: list[Record]) -> DeliveryFailure | None:
        """Deliver and report a batch. Returns the outcome of the first call, even if an injected duplicate fails."""
        failure, report = await self._call(send, batch)
        if await self._router.report(report._replace(may_repeat=self._may_repeat and failure is None)):
            await self._repeat(send, batch)
        return failure

    async def _repeat(self, send: Send, batch: list[Record]) -> None:
        duplicate = None
        try:
            failure, report = await self._call(send, batch)
            duplicate = report._replace(is_duplicate=True)
        finally:
            self._router.end_duplicate(duplicate)
        self._status.fields["calls"] += 1
        if failure is not None:
            self._status.error(f"an injected duplicate delivery failed: {failure.reason}")

    async def _call(self, send: Send, batch: list[Record]) -> tuple[DeliveryFailure | None, DeliveryReport]:
        started_ms, started_s = self._clock.wall_ms(), self._clock.monotonic()
        failure = await send(batch)
        duration_ms = (self._clock.monotonic() - started_s) * 1000
        outcome = "ok" if failure is None else "FunctionError"
        return failure, DeliveryReport(*self._names, len(batch), started_ms, duration_ms, outcome)
