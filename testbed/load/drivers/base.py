"""The contract between the load and what carries it: one API call with plain DynamoDB JSON, one answer.

Implemented by http.py and sdk.py. Invariants: whatever is not a success raises CallFailed; `is_unknown` is False only
when the call certainly had no effect.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from contextvars import ContextVar
from dataclasses import dataclass
from typing import Any, Final, Protocol

from access.signing import Credentials
from testbed.load.throttling import throttling_reason


@dataclass(frozen=True, slots=True)
class Access:
    """What a secure cluster requires of its clients. Fields that are not set fall back to the AWS variables."""

    credentials: Credentials | None = None
    ca_file: str = ""


OPEN: Final = Access()
# A task sets this to receive the reason of each throttled attempt that a driver retries during the task's calls.
ON_RETRIED: Final[ContextVar[Callable[[str], None] | None]] = ContextVar("on_retried", default=None)


class CallFailed(Exception):
    """Something else than success, named by DynamoDB's code, or in our words when there was no answer."""

    def __init__(
        self, code: str, message: str = "", *, is_unknown: bool, response: Mapping[str, Any] | None = None
    ) -> None:
        super().__init__(f"{code}: {message}" if message else code)
        self.message = message
        self.code = code
        self.is_unknown = is_unknown
        self.response = response or {}
        # Empty unless the request was throttled.
        self.throttling_reason = throttling_reason(code, self.response)


class DriverUnavailable(Exception):
    """This way to the database cannot be used here; the text says what to do."""


class Driver(Protocol):
    """A way to the database, shared by all clients of one process."""

    async def call(self, client: int, action: str, request: Mapping[str, Any]) -> Mapping[str, Any]:
        """The answer to `PutItem` and the like. `client` numbers who asks. Raises CallFailed."""
        ...

    async def close(self) -> None:
        """End its connections."""
        ...
