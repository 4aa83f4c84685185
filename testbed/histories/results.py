"""The result of checking the calls on one key."""

import enum
from collections.abc import Iterable, Sequence
from dataclasses import dataclass

from testbed.histories.records import Call

# The maximum number of surrounding calls that the explanation of a violation lists.
SURROUNDING_CALLS_MAX = 12


class Verdict(enum.Enum):
    """Whether a check passed (LINEARIZABLE), found a violation, or could not decide."""

    LINEARIZABLE = 1
    VIOLATED = 2
    UNDECIDED = 3


@dataclass(frozen=True, slots=True, kw_only=True)
class CheckResult:
    """A verdict, the method that reached it and, unless the check passed, the reason and the calls that show it."""

    verdict: Verdict
    method: str
    reason: str = ""
    calls: tuple[Call, ...] = ()
    around: tuple[Call, ...] = ()
    states: int = 0

    def text(self) -> str:
        """Return a multi-line explanation, which is empty if the history is linearizable."""
        lines = [self.reason] if self.reason else []
        lines += [f"  {call.describe()}" for call in self.calls]
        if self.around:
            lines.append("  surrounding calls:")
            lines += [f"    {call.describe()}" for call in self.around]
        return "\n".join(lines)


class NoValidOrder(Exception):
    """The calls have no valid order. Carries the reason and the calls that demonstrate it."""

    def __init__(self, reason: str, calls: Iterable[Call]) -> None:
        super().__init__(reason)
        self.reason = reason
        self.calls = tuple(calls)


def surrounding_calls(calls: Sequence[Call], shown: Sequence[Call]) -> tuple[Call, ...]:
    """Return the calls that overlap `shown` and are closest to it in time, as context for a violation."""
    if not shown:
        return ()
    start = min(call.invoked_at for call in shown)
    end = max(call.invoked_at if call.is_open else call.returned_at for call in shown)
    shown_ids = {id(call) for call in shown}
    middle = (start + end) / 2
    overlapping = [
        call for call in calls if id(call) not in shown_ids and call.invoked_at <= end and call.returned_at >= start
    ]
    overlapping.sort(key=lambda call: abs(call.invoked_at - middle))
    return tuple(sorted(overlapping[:SURROUNDING_CALLS_MAX], key=lambda call: call.invoked_at))
