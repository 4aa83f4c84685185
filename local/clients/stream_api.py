"""ListStreams and DescribeStream over HTTP, so that commands which only look at streams need no SDK.

Called by cli.streams.commands. Invariant: only the routers of the cluster's own settings are asked, one after the
other.
"""

from __future__ import annotations

import json
from collections.abc import Iterator
from typing import Any

from local.base.errors import EXIT_USAGE, CommandError
from local.base.invocation import TRIZONE, Commands
from local.security.credentials import DENIAL_HINT, DENIALS, RouterClient
from topology.settings.cluster import ClusterSettings, RouterSettings
from wire.http_client import HttpError

CALL_TIMEOUT_S = 10.0


class StreamsApi:
    """The streams of one region. Every method raises CommandError when no router can answer."""

    def __init__(self, settings: ClusterSettings, region: str, commands: Commands) -> None:
        self._routers = list(settings.routers)
        self._commands = commands
        self._region = region
        self._clients = {router.id: RouterClient(settings, router, CALL_TIMEOUT_S) for router in settings.routers}

    def streams(self, table: str | None = None) -> Iterator[dict[str, Any]]:
        """The description of each stream, or of each that a table has had."""
        request = {} if table is None else {"TableName": table}
        while page := self._call("ListStreams", request):
            yield from filter(None, (self.describe(stream["StreamArn"]) for stream in page["Streams"]))
            if "LastEvaluatedStreamArn" not in page:
                return
            request["ExclusiveStartStreamArn"] = page["LastEvaluatedStreamArn"]

    def describe(self, arn: str) -> dict[str, Any] | None:
        """With all its shards; None when it is gone."""
        request, shards = {"StreamArn": arn}, []
        while answer := self._call("DescribeStream", request):
            page: dict[str, Any] = answer["StreamDescription"]
            shards += page["Shards"]
            if "LastEvaluatedShardId" not in page:
                return page | {"Shards": shards}
            request["ExclusiveStartShardId"] = page["LastEvaluatedShardId"]
        return None

    def _call(self, operation: str, request: dict[str, str]) -> dict[str, Any] | None:
        """The answer; None for ResourceNotFoundException."""
        reasons = []
        for _ in range(len(self._routers)):
            router = self._routers[0]
            try:
                status, answer = self._post(router, operation, request)
            except (HttpError, ValueError) as error:
                status, answer = 0, {"message": str(error)}
            if status == 200:
                return answer
            code, message = answer.get("__type", "").rpartition("#")[2], answer.get("message", answer.get("Message"))
            if code == "ResourceNotFoundException":
                return None
            if code == "ValidationException":
                raise CommandError(str(message), hint=f"{TRIZONE} stream --help", exit_code=EXIT_USAGE)
            if code == "UnknownOperationException":
                # The cluster's upgrade is not finished: every router would give the same answer.
                raise CommandError(str(message), hint=self._commands.finish_upgrade)
            if code in DENIALS:
                raise CommandError(str(message), hint=DENIAL_HINT)
            reasons.append(f"{router.id}: {message or code}")
            # Later calls do not wait for it again.
            self._routers.append(self._routers.pop(0))
        raise CommandError(f"{operation} failed on every router: {', '.join(reasons)}", hint=self._commands.status)

    def _post(self, router: RouterSettings, operation: str, request: dict[str, str]) -> tuple[int, dict[str, Any]]:
        headers = {
            "Content-Type": "application/x-amz-json-1.0",
            "X-Amz-Target": f"DynamoDBStreams_20120810.{operation}",
        }
        body = json.dumps(request).encode()
        response = self._clients[router.id].request("POST", "/", body, headers, region=self._region)
        return response.status, json.loads(response.body)
