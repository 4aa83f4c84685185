"""The records of a history: each client request, its timing and its response.

The clients of simulated and real clusters write the same records. Invariants: a rejected call is either omitted or
marked `failed`, and had no effect. A call with an unknown outcome stays open forever.
"""

import enum
import math
from collections.abc import Iterable, Mapping
from dataclasses import dataclass


class Action(enum.Enum):
    """The operation that a call performs on its key, whose value is a string or None."""

    READ = "read"  # observes the value
    PUT = "put"  # writes `value`, and observes the previous value if `sees_old`
    DELETE = "delete"  # removes the value, and observes the previous value if `sees_old`
    SWAP_IF = "swap_if"  # writes `value` if the current value is `expected`; if `failed`, observes the value
    ADD = "add"  # increments a number, and observes the sum if the client requested it
    APPEND = "append"  # appends `value` to a list, and observes the new list if `sees_new`
    INSERT = "insert"  # adds `value` to a set, and observes nothing


class Outcome(enum.Enum):
    OK = "ok"
    FAILED = "failed"  # no effect: a condition was false, or the call was rejected
    UNKNOWN = "unknown"  # may have taken effect, may still take effect, or may never do so


@dataclass(slots=True, kw_only=True)
class Call:
    """One operation on one key, as seen by its client. The call is open until `returned_at` is set.

    Times are in seconds, from a single clock for the whole history. A read that is not `is_strong` may be stale.
    `client`, `router_az`, `served_by` and `served_az` are used by the session report, and are empty if unknown. Lists,
    sets and banks are encoded as strings with `list_text` and `totals_text`.
    """

    key: str
    action: Action
    invoked_at: float
    value: str | None = None
    expected: str | None = None
    sees_old: bool = False
    returned_at: float = math.inf
    failed: bool = False
    observed: str | None = None
    sees_new: bool = False
    is_strong: bool = True
    client: str = ""
    router_az: str = ""
    served_by: str = ""
    served_az: str = ""

    @property
    def is_open(self) -> bool:
        """Whether the call has not returned, so that its outcome is unknown."""
        return self.returned_at == math.inf

    @property
    def outcome(self) -> Outcome:
        if self.returned_at == math.inf:
            return Outcome.UNKNOWN
        return Outcome.FAILED if self.failed else Outcome.OK

    @property
    def is_eventual(self) -> bool:
        """Whether this is an eventually consistent read, which the linearizability check ignores."""
        return self.action is Action.READ and not self.is_strong

    def describe(self) -> str:
        end = "never returned" if self.is_open else f"{self.returned_at:.6f}"
        parts = [f"[{self.invoked_at:.6f} .. {end}]", self.client, self.action.value, self.key]
        if self.action is Action.SWAP_IF:
            parts.append(f"{_short(self.expected)} -> {_short(self.value)}")
        elif self.value is not None:
            parts.append(_short(self.value))
        if self.failed:
            parts.append("failed")
        if not self.is_open and (self.action is Action.READ or self.observed is not None or self.sees_old):
            parts.append(f"saw {_short(self.observed)}")
        if self.is_eventual:
            parts.append(f"eventual from {self.served_by or '?'} in {self.served_az or '?'}")
        return " ".join(part for part in parts if part)


def list_text(elements: Iterable[str]) -> str:
    """Encode a list or set as its space-separated elements. In a Call, an empty list or set is None."""
    return " ".join(elements)


def elements_of(text: str | None) -> list[str]:
    """Decode a list or set that was encoded with `list_text`."""
    return text.split(" ") if text else []


def totals_text(amounts: Mapping[str, int]) -> str:
    """Encode a snapshot of a bank's accounts as space-separated name=amount pairs."""
    return " ".join(f"{name}={amount}" for name, amount in sorted(amounts.items()))


def amounts_of(text: str | None) -> dict[str, int]:
    """Decode the output of `totals_text`. Raises ValueError if an amount is not an integer."""
    amounts = {}
    for part in elements_of(text):
        name, _, amount = part.rpartition("=")
        amounts[name] = int(amount)
    return amounts


def by_key(calls: Iterable[Call]) -> dict[str, list[Call]]:
    keys: dict[str, list[Call]] = {}
    for call in calls:
        keys.setdefault(call.key, []).append(call)
    return dict(sorted(keys.items()))


def _short(text: str | None) -> str:
    if text is None:
        return "nothing"
    return repr(text) if len(text) <= 60 else f"{text[:40]!r}...{text[-15:]!r} ({len(text)} characters)"
