"""Runs the operations that features implement as coroutines.

Invariant: every call gets a response, and at most CALLS_MAX are in flight.
"""

from collections.abc import Mapping
from typing import Final

import orjson

from dynamo.errors import DynamoError, service_unavailable
from router.operations.call import Call
from router.operations.registry import Operations
from router.operations.tables import own_arn
from runtime.json_type import Json
from runtime.tasks import TaskOwner
from services.archive.stores import StoreUnavailable
from services.jobs.cluster import Cluster, Handler

CALLS_MAX: Final = 256
_ARN_MEMBERS: Final = (
    *("BackupArn", "ExclusiveStartBackupArn", "ExportArn", "ImportArn", "BulkOperationArn"),
    *("TableName", "TableArn", "SourceTableArn"),
)


class TaskRunner:
    def __init__(
        self, handlers: Mapping[str, Handler], cluster: Cluster, operations: Operations, tasks: TaskOwner
    ) -> None:
        self._handlers = handlers
        self._cluster = cluster
        self._operations = operations
        self._tasks = tasks
        self._in_flight = 0

    def run(self, name: str, call: Call, request: Json) -> None:
        """Start a call. Its request has been validated, and the catalog has been read strongly."""
        if self._in_flight >= CALLS_MAX:
            call.fail(DynamoError("ThrottlingException", "Rate of requests exceeds the allowed throughput"))
            return
        self._in_flight += 1
        self._tasks.start(name, self._run_handler(name, call, request))

    async def _run_handler(self, name: str, call: Call, request: Json) -> None:
        try:
            self._cluster.authorize_again(call, request)
            request |= {member: own_arn(call, request[member]) for member in _ARN_MEMBERS if member in request}
            body = orjson.dumps(await self._handlers[name](self._cluster, call, request))
        except StoreUnavailable as error:
            call.fail(service_unavailable(str(error)))
        except Exception as error:
            self._operations.failed(call, error)
        else:
            call.succeed(body)
        finally:
            self._in_flight -= 1
