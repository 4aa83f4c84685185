"""Sets the throttling switches of one cluster according to a test's faults.

Invariant: only the switches whose fault has changed are touched, so no other table gets its units refilled.
"""

from collections.abc import Mapping
from contextlib import suppress

from local.clients.throttling import NotFound, Throttler
from local.control.faults import Throttle, ThrottleTarget
from local.data_dir.folder import ClusterFolder


class Throttles:
    """The throttling switches that tests have set on one cluster. Methods raise CommandError."""

    def __init__(self, folder: ClusterFolder) -> None:
        self._throttler = Throttler(folder)
        self._applied: dict[ThrottleTarget, Throttle] = {}

    @property
    def has_any(self) -> bool:
        """Whether a switch has been set here and not reverted."""
        return bool(self._applied)

    def set_only(self, wanted: Mapping[ThrottleTarget, Throttle]) -> None:
        """Turn throttling on for the `wanted` tables, and revert every other switch that this object has set."""
        for target in self._applied.keys() - wanted.keys():
            self._revert(target)
        for target, throttle in wanted.items():
            if self._applied.get(target) is not throttle:
                with suppress(NotFound):
                    self.set(target, throttle)

    def set(self, target: ThrottleTarget, throttle: Throttle) -> None:
        """Turn throttling on. Raises NotFound for an unknown table or index."""
        region, table = target
        budget = {"left": throttle.left, "frozen": throttle.is_frozen, "index": throttle.index}
        self._throttler.set("on", region=region, table=table, keep_tables=True, **budget)
        self._applied[target] = throttle

    def forget(self) -> None:
        """Record that no switch is set, which is the case after a reset."""
        self._applied.clear()

    def is_on(self, region: str, table: str) -> bool:
        """Whether a table is throttled, by a test or by any other means."""
        report = self._throttler.show()
        own = (row["on"] for row in report["tables"] if (row["region"], row["table"]) == (region, table))
        return bool(next(own, report["on"]))

    def _revert(self, target: ThrottleTarget) -> None:
        region, table = target
        # A switch disappears with its table.
        with suppress(NotFound):
            self._throttler.set("default", region=region, table=table, keep_tables=True)
        del self._applied[target]
