"""The interface of a driver, which sends one API call in DynamoDB JSON and returns the response.

Invariants: every result other than success raises CallFailed. Its `is_unknown` is False only if the call certainly had
no effect.
"""

from collections.abc import Callable, Mapping
from contextvars import ContextVar
from dataclasses import dataclass
from typing import Any, Final, Protocol

from access.signing import Credentials
from load.throttling import throttling_reason


@dataclass(frozen=True, slots=True)
class Access:
    """What a secure cluster requires of its clients. Fields that are not set fall back to the AWS variables."""

    credentials: Credentials | None = None
    ca_file: str = ""


OPEN: Final = Access()
# A task sets this to receive the reason of each throttled attempt that a driver retries during the task's calls.
ON_RETRIED: Final[ContextVar[Callable[[str], None] | None]] = ContextVar("on_retried", default=None)


class CallFailed(Exception):
    """A call failed. `code` is DynamoDB's error code, or a short description if there was no valid response."""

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
    """The driver cannot be used in this environment. The message explains how to fix that."""


class Driver(Protocol):
    """Sends requests to the database. All clients of a process share one driver."""

    async def call(self, client: int, action: str, request: Mapping[str, Any]) -> Mapping[str, Any]:
        """Send an operation such as `PutItem` for the given client, and return the response. Raises CallFailed."""
        ...

    async def close(self) -> None: ...
