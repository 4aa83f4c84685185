"""Runs a client's request: checks its permission, calls its method, encodes any error, and records metrics.

Invariant: every request gets exactly one reply. An unexpected exception is logged and becomes a 500.
"""

from collections.abc import Callable
from typing import Final, NamedTuple, Protocol

from access.callers import Caller
from dax.operations.methods import CanceledTransaction
from dax.operations.sized_work import run_inline, run_sized
from dax.protocol.calls import decode_call
from dax.protocol.error_replies import error_reply
from dax.protocol.errors import ProtocolError
from dax.protocol.methods import WRITES, Method
from dax.protocol.reader import Frame
from dax.protocol.session import endpoints_reply
from dax.serving.endpoints import Endpoints
from dax.serving.permissions import Client
from dynamo.errors import DynamoError, internal_server_error, validation
from router.counts import Counts
from runtime.clock import Clock
from runtime.logs import get_logger
from runtime.threads import RunBlocking

log = get_logger()

_METRICS: Final = {method: index for index, method in enumerate(Method)}


class TableMethods(Protocol):
    """The part of dax.operations.methods.Methods that connections use."""

    async def run(self, frame: Frame, caller: Caller, region: str, user_agent: str) -> bytes:
        """Run a request and return its reply. Raises DynamoError and ProtocolError."""
        ...

    def hit_prefix(self, table_name: str, caller: Caller, region: str) -> bytes | None:
        """The prefix of a table's cache keys, if the caller may read all of its items."""
        ...


class Response(NamedTuple):
    reply: bytes
    # The connection must end after this reply.
    was_malformed: bool = False


class Responder:
    def __init__(
        self,
        methods: TableMethods,
        endpoints: Endpoints,
        clock: Clock,
        new_request_id: Callable[[], str],
        offload: RunBlocking = run_inline,
    ) -> None:
        self.counts = Counts([method.value for method in Method])
        self.get_item_latency = self.counts.latency[_METRICS[Method.GET_ITEM]]
        self._methods = methods
        self._endpoints = endpoints
        self._now_s = clock.monotonic
        self._new_request_id = new_request_id
        self._offload = offload

    async def respond(self, frame: Frame, client: Client, local_ip: str) -> Response:
        """Run any method that has a reply."""
        began_s, was_malformed = self._now_s(), False
        try:
            actions = await self._transaction_actions(frame) if client.is_checked else []
            caller = client.table_caller(frame.method, began_s, actions)
            if frame.method is Method.ENDPOINTS:
                reply = endpoints_reply(self._endpoints.listed(local_ip))
            else:
                reply = await self._methods.run(frame, caller, client.region, client.user_agent)
        except DynamoError as error:
            code, reply = error.code, self.error_reply(error, client, is_write=frame.method in WRITES)
            # Break the cycle between the error and its frames, so that the request is freed without the garbage
            # collector.
            error.__traceback__ = error.__context__ = error.__cause__ = None
        except ProtocolError as error:
            code, reply, was_malformed = "ValidationException", self.error_reply(malformed(error), client), True
        except Exception as error:
            log.error("operation_failed", target=frame.method.value, exc_info=error)
            failure = internal_server_error()
            code, reply = failure.code, self.error_reply(failure, client, is_write=frame.method in WRITES)
        else:
            code = ""
        self.counts.observe(_METRICS[frame.method], code, self._now_s() - began_s)
        return Response(reply, was_malformed)

    async def _transaction_actions(self, frame: Frame) -> list[str]:
        if frame.method is not Method.TRANSACT_WRITE_ITEMS:
            return []
        call = await run_sized(self._offload, len(frame.payload), decode_call, frame)
        return [part.action for part in call.parts]

    def error_reply(self, error: DynamoError, client: Client, *, is_write: bool = False) -> bytes:
        """Encode an error for this client. `is_write` means that the request may have changed a table."""
        return error_reply(
            error,
            request_id=self._new_request_id(),
            user_agent=client.user_agent,
            is_write=is_write,
            reasons=error.reasons if isinstance(error, CanceledTransaction) else None,
        )

    def permit_hits(self, client: Client, table_name: str, now_s: float) -> tuple[bytes, float] | None:
        """The prefix of a table's cache keys, and until when the client may read them without further checks."""
        try:
            prefix = self._methods.hit_prefix(table_name, client.table_caller(Method.GET_ITEM, now_s), client.region)
            return None if prefix is None else (prefix, client.decisions_last_until_s(now_s))
        except DynamoError:
            return None


def malformed(error: ProtocolError) -> DynamoError:
    """Return the error to send before closing a connection whose input cannot be parsed."""
    return validation(f"Invalid DAX request: {error}")
