"""What a rerun injects, and its text in a replay command. Pure."""

from __future__ import annotations

import json
import re
import zlib
from base64 import urlsafe_b64decode, urlsafe_b64encode
from dataclasses import astuple, dataclass, replace
from typing import Any, Final

from ..request_log import Json

STALE: Final = ("stale-read", "index-lag")
# SDKs absorb a single throttle, error or delay, so those are not tried.
KINDS: Final = ("lost-response", "unprocessed", "short-page", *STALE, "reorder", "conflict", "duplicate")
# The experiments with a repeated call. A rerun of the kind REPEAT does them all.
EXPERIMENTS: Final = ("race", "crash", "failed-write")
REPEAT: Final = "repeat"
# The kind of the finding that needs no fault
LIMIT_BEFORE_FILTER: Final = "limit-before-filter"
# Probes are no faults. They change a response inside the client, to learn how the code would treat it. The first one
# removes the items of a filtered page, and the second one makes a conflict look like a failed condition.
EMPTY_PAGE: Final = "empty-page"
AS_FAILED_CONDITION: Final = "as-failed-condition"
# An error that the SDK does not retry, and that has nothing to do with the items
UNRELATED_ERROR: Final = "error"


def is_update(action: Json) -> bool:
    return "UpdateExpression" in action or "AttributeUpdates" in action


@dataclass(frozen=True, slots=True)
class Rival:
    """The write of another call, with which a call races."""

    function: str
    # As in Call, or 0 if it is a call of another test
    number: int
    region: str
    # The index of the raced call's write among its requests, and of the item among the keys of that write
    position: int
    entry: int
    # The JSON parameters of the write, without the table and the key. Of an item, they have only what
    # the call has changed.
    parameters: str
    # As in Origin
    http_request: str = ""

    @property
    def name(self) -> str:
        return self.http_request or f"{self.function}()"

    @property
    def operation(self) -> str:
        action = json.loads(self.parameters)
        return "UpdateItem" if is_update(action) else "PutItem" if "Item" in action else "DeleteItem"

    def __str__(self) -> str:
        return urlsafe_b64encode(zlib.compress(json.dumps(astuple(self)).encode())).decode()

    @classmethod
    def parse(cls, text: str) -> Rival:
        """Raises ValueError."""
        try:
            return cls(*json.loads(zlib.decompress(urlsafe_b64decode(text))))
        except (ValueError, TypeError, zlib.error):
            raise ValueError("the token is incomplete; copy all of it from the finding") from None


@dataclass(frozen=True, slots=True)
class Injection:
    """One fault at one request of a test. Its text is the argument of --trizone-replay.

    For an experiment, `operation` and `position` are the members of the Call that is repeated.
    """

    kind: str
    operation: str
    # The 1-based position among the requests with this operation to which the fault can apply.
    position: int
    # For a stale read: the 1-based position, among all writes, of the first write that the read misses.
    missed_write: int = 1
    # For a race of two different calls
    rival: Rival | None = None
    # The kinds of item on which the application is known to depend. A replay does without them.
    consulted: frozenset[str] = frozenset()

    def __str__(self) -> str:
        detail = self.missed_write if self.kind in STALE else self.rival
        return f"{self.kind}:{self.operation}:{self.position}" + (f":{detail}" if detail else "")

    @classmethod
    def parse(cls, text: str) -> Injection:
        """Parse the argument of --trizone-replay. Raises ValueError."""
        match = re.fullmatch(r"([a-z-]+):(\w+):([1-9][0-9]*)(?::([1-9][0-9]*)|:([\w=-]{20,}))?", text)
        if (
            match is None
            or match[1] not in (*KINDS, *EXPERIMENTS, LIMIT_BEFORE_FILTER, EMPTY_PAGE)
            or (match[4] and match[1] not in STALE)
            or (match[5] and match[1] != "race")
        ):
            raise ValueError(f"expected the token of a finding, such as lost-response:UpdateItem:1, not {text!r}")
        return cls(match[1], match[2], int(match[3]), int(match[4] or 1), Rival.parse(match[5]) if match[5] else None)

    def for_result(self, kind: str) -> Injection:
        """Return the injection that replays only the result of this kind."""
        return replace(self, kind=kind if kind in EXPERIMENTS else "failed-write") if self.kind == REPEAT else self

    @property
    def repeats_call(self) -> bool:
        return self.kind in (REPEAT, *EXPERIMENTS)

    @property
    def ignores_assertions(self) -> bool:
        """Whether the test cannot be expected to pass, because it gets a second call or loses a page."""
        return self.repeats_call or self.kind == EMPTY_PAGE

    @property
    def family(self) -> str:
        """The kind under which it is selected and reported."""
        return REPEAT if self.repeats_call else "short-page" if self.kind == EMPTY_PAGE else self.kind

    @property
    def rule(self) -> dict[str, Any] | None:
        """The request fault to add to the cluster, if there is one."""
        rule = {"kind": self.kind, "operation": self.operation, "skip": self.position - 1}
        changes: dict[str, dict[str, Any]] = {
            AS_FAILED_CONDITION: {"kind": "conflict"},
            UNRELATED_ERROR: {"error": "AccessDeniedException"},
            **{kind: {"skip_writes": self.missed_write - 1} for kind in STALE},
        }
        return rule | changes.get(self.kind, {}) if self.kind in (*KINDS, *changes) else None
