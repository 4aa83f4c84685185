"""One client's stream: its calls, and the answers that wait to leave.

Made by router.rpc.server for every stream; a call is the operations' `Call`. Invariants: a call is answered once;
answers of one loop turn leave in one frame; what a client that does not read can make this process hold is bounded, for
nothing more is read from it.
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Callable

from access.callers import NOBODY, Caller
from dynamo.errors import DynamoError, serialization, service_unavailable, validation
from router import limits
from router.access.rate_limit import RateLimit, rate_exceeded
from router.counts import Counts, Subject
from router.http.server import Dispatching
from router.operations.admission import LARGE_READS
from router.operations.call import ClientWrite
from router.operations.registry import target_of
from wire import api_pb2

# Writes that their partition remembers by the id that the client gives them.
NAMED_WRITES = frozenset(("PutItem", "UpdateItem", "DeleteItem"))
REQUEST_ID_BYTES = 16
# Nodes set their hybrid clocks by what writes are dated: no router ever told a client a time that is a day ahead.
ISSUED_AHEAD_MAX = (24 * 3600 * 1000) << 16
# Of an encoded answer beyond its body.
_RESPONSE_OVERHEAD_BYTES = 16

_TARGETS = {name: target_of(name) for name in NAMED_WRITES | {"GetItem", "Query", "Scan"}}


class FrameRefused(Exception):
    """A frame that ends its session."""


class RpcCall:
    """One call of a client; implements router.operations.call.Call."""

    __slots__ = (
        "body",
        "caller",
        "catalog_confirmed",
        "client_write",
        "id",
        "is_answered",
        "is_large",
        "metric",
        "received_at",
        "session",
        "subject",
        "target",
    )

    def __init__(self, session: Session, number: int, target: bytes, body: bytes) -> None:
        self.session = session
        self.caller = session.caller
        self.id = number
        self.target = target
        self.body = body
        self.metric = 0
        self.subject = Subject()
        self.catalog_confirmed = False
        self.client_write: ClientWrite | None = None
        self.received_at = 0.0
        self.is_answered = False
        # Counted among the large reads under way.
        self.is_large = False

    @property
    def region(self) -> str:
        """The region of the session."""
        return self.session.region

    @property
    def host(self) -> str:
        """The address that the client came to."""
        return self.session.host

    def succeed(self, body: bytes) -> None:
        """Answer with this JSON."""
        if not self.is_answered:
            self.is_answered = True
            self.session.add_response(self, body)

    def fail(self, error: DynamoError) -> None:
        """Answer an error."""
        if not self.is_answered:
            self.is_answered = True
            self.session.add_error(self, error)


class Session:
    """What the server keeps of one client."""

    def __init__(
        self,
        operations: Dispatching,
        counts: Counts,
        now_s: Callable[[], float],
        *,
        region: str,
        host: str,
        cluster_time: Callable[[], int],
        rate_limit: RateLimit | None = None,
    ) -> None:
        # The server sets it before each frame.
        self.caller: Caller = NOBODY
        self._rate_limit = rate_limit
        self.region = region
        self.host = host
        self.in_flight = 0
        self.is_leaving = False
        # Set while there is something to write, and while there is room for more calls.
        self.has_responses = asyncio.Event()
        self.has_capacity = asyncio.Event()
        self.has_capacity.set()
        self._operations = operations
        self._counts = counts
        self._now_s = now_s
        self._cluster_time = cluster_time
        self._frame = api_pb2.AnswerFrame()
        self._frame_bytes = 0
        self._full_frames: deque[tuple[api_pb2.AnswerFrame, int]] = deque()
        self._waiting_bytes = 0
        self._held: deque[RpcCall] = deque()
        self._large_reads = 0
        self._is_ended = False
        self._is_finishing = False

    # --- calls ------------------------------------------------------------------------------------------------------

    def handle_frame(self, frame: api_pb2.CallFrame) -> None:
        """Run the calls of one frame. Raises FrameRefused when it has more than may be in flight. Hot path."""
        received_at = self._now_s()
        calls = frame.calls
        if len(calls) > limits.SESSION_CALLS_IN_FLIGHT_MAX:
            # Even refusing each of them would hold up every other client.
            raise FrameRefused(f"the frame has {len(calls)} calls; the limit is {limits.SESSION_CALLS_IN_FLIGHT_MAX}")
        self.in_flight += len(calls)
        self._counts.in_flight += len(calls)
        dispatch = self._operations.dispatch
        latest_issue = self._cluster_time() + ISSUED_AHEAD_MAX
        for given in calls:
            name = given.operation
            target = _TARGETS.get(name) or target_of(name)
            call = RpcCall(self, given.id, target, given.request)
            call.received_at = received_at
            if self.in_flight > limits.SESSION_CALLS_IN_FLIGHT_MAX:
                call.fail(service_unavailable())
                continue
            if self._rate_limit is not None and not self._rate_limit.take():
                self._counts.rate_limited += 1
                call.fail(rate_exceeded())
                continue
            if given.HasField("write"):
                write = given.write
                if name not in NAMED_WRITES or len(write.request_id) != REQUEST_ID_BYTES:
                    call.fail(
                        validation(
                            "A request ID must be 16 bytes and is valid only for PutItem, UpdateItem and DeleteItem"
                        )
                    )
                    continue
                if write.issued_at > latest_issue:
                    call.fail(service_unavailable())
                    continue
                call.client_write = ClientWrite(write.request_id, write.issued_at, write.is_repeat)
            if not call.body:
                call.fail(serialization())
            elif name in LARGE_READS:
                self._held.append(call)
                self._run_held()
            else:
                dispatch(target, call)

    def _run_held(self) -> None:
        """Begin large reads in their order, while few are under way and their answers have room.

        Never called by an answer, which may come while an operation begins: the writer calls it after each frame.
        """
        while self._held and self._large_reads < limits.SESSION_LARGE_READS_MAX and self.has_capacity.is_set():
            call = self._held.popleft()
            # A client that reads slowly can make a call wait for hours.
            call.caller = self.caller
            call.is_large = True
            self._large_reads += 1
            self._operations.dispatch(call.target, call)

    def revoke(self) -> None:
        """The session's key has ended. Reads that have not begun fail with an error that the client retries."""
        self.caller = NOBODY
        while self._held:
            self._held.popleft().fail(service_unavailable())
        self.leave()

    def finish(self) -> None:
        """No more calls come: the session is over when those that it has taken are answered."""
        self._is_finishing = True
        self.has_responses.set()

    def end(self) -> None:
        """Nothing more is read: what has not begun never will, and the writer ends."""
        self._is_ended = True
        self.has_responses.set()
        self.in_flight -= len(self._held)
        self._counts.in_flight -= len(self._held)
        self._held.clear()

    # --- answers ----------------------------------------------------------------------------------------------------

    def add_response(self, call: RpcCall, body: bytes) -> None:
        """Put a success into the next frame. Hot path."""
        if len(body) > limits.SDK_RESPONSE_BYTES_MAX:
            self.add_error(call, _response_too_large(len(body)))
            return
        self._frame.answers.add(id=call.id, body=body)
        self._record_response(call, "", len(body))

    def add_error(self, call: RpcCall, error: DynamoError) -> None:
        """Put an error into the next frame."""
        # A message may quote what the client sent, with what is no text.
        message = error.message.encode("utf-8", "replace").decode()
        failure = api_pb2.Failure(code=error.code, message=message, members=error.members, status=error.status)
        self._frame.answers.add(id=call.id, failure=failure)
        call.subject.region = self.region
        self._record_response(call, error.code, failure.ByteSize())

    def _record_response(self, call: RpcCall, error_code: str, size: int) -> None:
        self.in_flight -= 1
        self._counts.in_flight -= 1
        self._large_reads -= call.is_large
        self._counts.observe(call.metric, error_code, self._now_s() - call.received_at, call.subject)
        size += _RESPONSE_OVERHEAD_BYTES
        self._frame_bytes += size
        self._waiting_bytes += size
        if self._frame_bytes >= limits.ANSWER_FRAME_BYTES_MAX:
            self._full_frames.append((self._frame, self._frame_bytes))
            self._frame, self._frame_bytes = api_pb2.AnswerFrame(), 0
        if self._waiting_bytes >= limits.SESSION_RESPONSE_BYTES_MAX:
            self.has_capacity.clear()
        self.has_responses.set()

    def leave(self) -> None:
        """Tell the client that this router is about to stop."""
        self.is_leaving = True
        self.has_responses.set()

    @property
    def is_over(self) -> bool:
        """Whether it has ended, or is to end and every answer has left."""
        is_closing = self.is_leaving or self._is_finishing
        return self._is_ended or (is_closing and not self.in_flight and not self.has_responses.is_set())

    def next_frame(self) -> api_pb2.AnswerFrame:
        """The oldest answers; `has_responses` stays set while there are more."""
        if self._full_frames:
            frame, size = self._full_frames.popleft()
        else:
            frame, size = self._frame, self._frame_bytes
            self._frame, self._frame_bytes = api_pb2.AnswerFrame(), 0
            self.has_responses.clear()
        self._waiting_bytes -= size
        if self._waiting_bytes < limits.SESSION_RESPONSE_BYTES_MAX:
            self.has_capacity.set()
        self._run_held()
        if self.is_leaving:
            frame.is_leaving = True
        return frame


def _response_too_large(size: int) -> DynamoError:
    message = (
        f"The response is {size} bytes, over the SDK limit of {limits.SDK_RESPONSE_BYTES_MAX}; request fewer items"
    )
    return DynamoError("AnswerTooLargeException", message)
