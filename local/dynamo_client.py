"""DynamoDB requests that commands send to the cluster's own routers, without an SDK.

Items stay in DynamoDB JSON all the way, which an SDK would convert twice. Any failure is retried on the next router, so
callers send only requests that do no harm when they are sent twice.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from threading import Event
from typing import Any, Final

import orjson

from dynamo.records import record_json
from local.credentials import DENIAL_HINT, DENIALS, RouterClient
from local.errors import EXIT_USAGE, CommandError
from local.invocation import Commands
from runtime.clock import SystemClock
from runtime.texts import printable
from topology.region_settings import REGION_NAME
from topology.settings import ClusterSettings, RouterSettings
from wire.http_client import HttpError

Json = dict[str, Any]

CONNECTIONS_MAX: Final = 8
RESPONSE_S_MAX: Final = 15.0
# How long a request is retried: longer than an election or the restart of a router.
RETRY_S_MAX: Final = 30.0
_PAUSE_S_MIN: Final = 0.005
_PAUSE_S_MAX: Final = 1.0
_THROTTLED: Final = ("ThrottlingException", "ProvisionedThroughputExceededException", "RequestLimitExceeded")


class Rejected(CommandError):
    """The cluster rejected a request with a DynamoDB error."""

    def __init__(self, code: str, message: str) -> None:
        hint = DENIAL_HINT if code in DENIALS else "fix the error and try again"
        super().__init__(printable(message), hint=hint, exit_code=EXIT_USAGE)
        self.code = code


class DynamoClient:
    """A thread-safe client for one region. Making it, and every method, raises CommandError."""

    def __init__(
        self, settings: ClusterSettings, routers: Sequence[RouterSettings], region: str, commands: Commands
    ) -> None:
        if not REGION_NAME.fullmatch(region):
            raise CommandError(f"invalid region {region!r}", hint="use a name such as us-east-1", exit_code=EXIT_USAGE)
        self.region = region
        self._commands = commands
        self._routers = [RouterClient(settings, one, RESPONSE_S_MAX, idle_max=CONNECTIONS_MAX) for one in routers]
        self._closed = Event()

    def close(self) -> None:
        """Close the connections, and end the retries of other threads."""
        self._closed.set()
        for router in self._routers:
            router.close()

    def call(self, operation: str, **request: object) -> Json:
        """The response. Raises Rejected for an error that a retry would not fix."""
        body, reason = orjson.dumps(request), ""
        headers = {"X-Amz-Target": f"DynamoDB_20120810.{operation}", "Content-Type": "application/x-amz-json-1.0"}
        for _ in self.attempts():
            routers = self._routers
            try:
                response = routers[0].request("POST", "/", body, headers, region=self.region)
                members: Json = orjson.loads(response.body or b"{}")
            except (HttpError, ValueError) as error:
                self._routers, reason = [*routers[1:], routers[0]], str(error)
                continue
            if response.status == 200:
                return members
            code = members.get("__type", "").rpartition("#")[2]
            reason = members.get("message") or members.get("Message") or code
            if response.status < 500 and code not in _THROTTLED:
                raise Rejected(code, reason)
        raise CommandError(printable(f"{operation} keeps failing: {reason}"), hint=self._commands.status)

    def attempts(self) -> Iterator[None]:
        """Yields at once, and then after growing pauses until RETRY_S_MAX have passed or the client is closed."""
        if self._closed.is_set():
            return
        deadline_s, pause_s = SystemClock.monotonic() + RETRY_S_MAX, _PAUSE_S_MIN
        yield
        while SystemClock.monotonic() < deadline_s and not self._closed.wait(pause_s):
            pause_s = min(2 * pause_s, _PAUSE_S_MAX)
            yield

    def describe(self, table: str) -> Json | None:
        """The table's description; None if it does not exist."""
        try:
            description: Json = self.call("DescribeTable", TableName=table)["Table"]
        except Rejected as error:
            if error.code != "ResourceNotFoundException":
                raise
            return None
        return description

    def wait_until_active(self, table: str) -> None:
        """Return when a new table takes writes."""
        if not any((self.describe(table) or {}).get("TableStatus") == "ACTIVE" for _ in self.attempts()):
            raise CommandError(f"the new table {table} did not become ACTIVE in time", hint=self._commands.status)

    def put_all(self, table: str, records: Sequence[bytes]) -> None:
        """Write up to 25 items (dynamo.records) with different keys."""
        left: Json = {table: [{"PutRequest": {"Item": orjson.Fragment(record_json(one))}} for one in records]}
        for _ in self.attempts():
            if not (left := self.call("BatchWriteItem", RequestItems=left).get("UnprocessedItems", {})):
                return
        raise CommandError(f"{table} is not accepting writes", hint=self._commands.status)
