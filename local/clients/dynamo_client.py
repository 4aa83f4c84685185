"""Sends the commands' DynamoDB requests to the cluster's routers, without an SDK.

Items stay in DynamoDB JSON, which an SDK would convert twice. Any failure is retried on the next router, so callers
must send only idempotent requests.
"""

from collections.abc import Callable, Iterator, Sequence
from functools import partial
from threading import Event
from typing import Final

import orjson

from dynamo.records import record_json
from dynamo.throttling import THROTTLING_CODES
from local.base.errors import EXIT_USAGE, CommandError
from local.base.invocation import TRIZONE, Commands
from local.clients.router_client import JsonReply, RouterClient
from local.security.credentials import DENIAL_HINT, DENIALS
from runtime.clock import SystemClock
from runtime.json_type import Json
from runtime.pages import Pages
from runtime.texts import printable
from topology.settings.cluster import ClusterSettings, RouterSettings
from topology.settings.regions import REGION_NAME
from wire.http_client import HttpError

CONNECTIONS_MAX: Final = 8
RESPONSE_S_MAX: Final = 15.0
# How long a request is retried: longer than an election or the restart of a router.
RETRY_S_MAX: Final = 30.0
# How long to keep retrying while a throttled table accepts no request. One page of a Scan can cost 256 units.
THROTTLED_S_MAX: Final = 600.0
_PAUSE_S_MIN: Final = 0.005
_PAUSE_S_MAX: Final = 1.0


class Rejected(CommandError):
    """The cluster rejected a request with a DynamoDB error."""

    def __init__(self, code: str, message: str) -> None:
        hint = DENIAL_HINT if code in DENIALS else "fix the error and try again"
        super().__init__(printable(message), hint=hint, exit_code=EXIT_USAGE)
        self.code = code


class DynamoClient:
    """A thread-safe client for one region. The constructor and all methods raise CommandError."""

    def __init__(
        self,
        settings: ClusterSettings,
        routers: Sequence[RouterSettings],
        region: str,
        commands: Commands,
        now_s: Callable[[], float] = SystemClock.monotonic,
    ) -> None:
        if not REGION_NAME.fullmatch(region):
            raise CommandError(f"invalid region {region!r}", hint="use a name such as us-east-1", exit_code=EXIT_USAGE)
        self.region = region
        self._now_s = now_s
        self._commands = commands
        self._routers = [RouterClient(settings, one, RESPONSE_S_MAX, idle_max=CONNECTIONS_MAX) for one in routers]
        self._closed = Event()
        # Called whenever a request is refused for lack of capacity.
        self.on_throttled: Callable[[], None] = lambda: None
        # The times of the last successful request and of the last throttled one.
        self._served_at_s = self._throttled_at_s = self._now_s()

    def close(self) -> None:
        """Close the connections, and end the retries of other threads."""
        self._closed.set()
        for router in self._routers:
            router.close()

    def call(self, operation: str, service: str = "dynamodb", /, **request: object) -> Json:
        """Send a request with retries, and return the response. Raises Rejected for a non-retryable error."""
        body, reason = orjson.dumps(request), ""
        for _ in self.attempts():
            routers = self._routers
            try:
                response = routers[0].call(service, operation, body, self.region)
                members, code, message = JsonReply.parse(response.body or b"{}")
            except (HttpError, ValueError) as error:
                self._routers, reason = [*routers[1:], routers[0]], str(error)
                continue
            if response.status == 200:
                self._served_at_s = self._now_s()
                return members
            reason = message or code
            if response.status < 500 and code not in THROTTLING_CODES:
                raise Rejected(code, reason)
            if "ThrottlingReasons" in members or "throttlingReasons" in members:
                self._wait_for_capacity(operation, reason)
        raise CommandError(printable(f"{operation} keeps failing: {reason}"), hint=self._commands.status)

    def pages(self, operation: str, last: str = "LastEvaluatedKey", /, **request: object) -> Pages:
        """Return the responses of a paginated operation. `last` names the response's pagination token."""
        return Pages(partial(self.call, operation, **request), last)

    def _wait_for_capacity(self, operation: str, reason: str) -> None:
        self.on_throttled()
        self._throttled_at_s = self._now_s()
        if self._throttled_at_s - self._served_at_s > THROTTLED_S_MAX:
            hint = f"raise the table's capacity, or run `{TRIZONE} throttle off TABLE`"
            raise CommandError(printable(f"{operation} keeps being throttled: {reason}"), hint=hint)

    def attempts(self) -> Iterator[None]:
        """Yield once per attempt, with exponential backoff, until RETRY_S_MAX has passed or the client is closed.

        The time limit restarts whenever a request is throttled.
        """
        if self._closed.is_set():
            return
        started_s, pause_s = self._now_s(), _PAUSE_S_MIN
        yield
        while self._now_s() < max(started_s, self._throttled_at_s) + RETRY_S_MAX:
            if self._closed.wait(pause_s):
                return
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
        if not any((self.describe(table) or {}).get("TableStatus") == "ACTIVE" for _ in self.attempts()):
            raise CommandError(f"the new table {table} did not become ACTIVE in time", hint=self._commands.status)

    def put_all(self, table: str, records: Sequence[bytes]) -> None:
        """Write up to 25 items, encoded as in dynamo.records. No two items may have the same key."""
        left: Json = {table: [{"PutRequest": {"Item": orjson.Fragment(record_json(one))}} for one in records]}
        for _ in self.attempts():
            sent, left = left, self.call("BatchWriteItem", RequestItems=left).get("UnprocessedItems", {})
            if not left:
                return
            if sum(map(len, left.values())) < sum(map(len, sent.values())):
                self._throttled_at_s = self._now_s()
        raise CommandError(f"{table} is not accepting writes", hint=self._commands.status)
