"""A client for ListStreams and DescribeStream, so that commands that only inspect streams need no SDK."""

import json
from collections.abc import Iterator
from contextlib import suppress
from functools import partial

from local.base.errors import EXIT_USAGE, CommandError
from local.base.invocation import TRIZONE, Commands
from local.clients.router_client import JsonReply, RouterClient
from local.security.credentials import DENIAL_HINT, DENIALS
from runtime.json_type import Json
from runtime.pages import Pages
from topology.settings.cluster import ClusterSettings
from wire.http_client import HttpError

CALL_TIMEOUT_S = 10.0


class _NotFound(Exception):
    """The router responded with ResourceNotFoundException."""


class StreamsApi:
    """The streams of one region. Methods try the routers in turn, and raise CommandError if all of them fail."""

    def __init__(self, settings: ClusterSettings, region: str, commands: Commands) -> None:
        self._commands = commands
        self._region = region
        self._routers = [(one.id, RouterClient(settings, one, CALL_TIMEOUT_S)) for one in settings.routers]

    def streams(self, table: str | None = None) -> Iterator[Json]:
        """Yield the description of each stream, or only of the current and former streams of `table`."""
        request = {} if table is None else {"TableName": table}
        with suppress(_NotFound):
            for page in Pages(partial(self._call, "ListStreams", **request), "LastEvaluatedStreamArn"):
                yield from filter(None, (self.describe(stream["StreamArn"]) for stream in page["Streams"]))

    def describe(self, arn: str) -> Json | None:
        """Return a stream's description with all its shards, or None if the stream does not exist."""
        describe = partial(self._call, "DescribeStream", StreamArn=arn)
        try:
            pages = list(Pages(describe, "LastEvaluatedShardId", "StreamDescription"))
        except _NotFound:
            return None
        return pages[-1] | {"Shards": [shard for page in pages for shard in page["Shards"]]}

    def _call(self, operation: str, **request: str) -> Json:
        """Try each router once, without pauses."""
        reasons = []
        for _ in range(len(self._routers)):
            router_id, client = self._routers[0]
            try:
                response = client.call("streams", operation, json.dumps(request).encode(), self._region)
                members, code, message = JsonReply.parse(response.body)
                if response.status == 200:
                    return members
            except (HttpError, ValueError) as error:
                code, message = "", str(error)
            if code == "ResourceNotFoundException":
                raise _NotFound
            if code == "ValidationException":
                raise CommandError(message, hint=f"{TRIZONE} stream --help", exit_code=EXIT_USAGE)
            if code in DENIALS:
                raise CommandError(message, hint=DENIAL_HINT)
            reasons.append(f"{router_id}: {message or code}")
            # Move the failed router to the end, so that later calls do not wait for it again.
            self._routers.append(self._routers.pop(0))
        raise CommandError(f"{operation} failed on every router: {', '.join(reasons)}", hint=self._commands.status)
