"""The state of one client's stream: its calls in flight and its unsent responses.

Each call gets one response, and the responses of one event loop turn share a frame. If a client stops reading, the
server stops reading from it, which bounds the memory that the client can tie up.
"""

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

# The writes that accept a client-assigned request ID, which their partition uses to detect retries.
NAMED_WRITES = frozenset(("PutItem", "UpdateItem", "DeleteItem"))
REQUEST_ID_BYTES = 16
# How far `issued_at` may be ahead: one day. It advances the nodes' hybrid clocks, so implausible times are rejected.
ISSUED_AHEAD_MAX = (24 * 3600 * 1000) << 16
# The encoded size of a response in addition to its body.
_RESPONSE_OVERHEAD_BYTES = 16

_TARGETS = {name: target_of(name) for name in NAMED_WRITES | {"GetItem", "Query", "Scan"}}


class FrameRefused(Exception):
    """Raised for a frame that is invalid and ends its session."""


class RpcCall:
    """One call from an SDK client. Implements router.operations.call.Call."""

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
        # Whether this call counts toward the session's limit of concurrent large reads.
        self.is_large = False

    @property
    def region(self) -> str:
        return self.session.region

    @property
    def host(self) -> str:
        return self.session.host

    def succeed(self, body: bytes) -> None:
        if not self.is_answered:
            self.is_answered = True
            self.session.add_response(self, body)

    def fail(self, error: DynamoError) -> None:
        if not self.is_answered:
            self.is_answered = True
            self.session.add_error(self, error)


class Session:
    """Turns one client's frames into calls, and their responses into frames."""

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
        # The server updates this before each frame.
        self.caller: Caller = NOBODY
        self._rate_limit = rate_limit
        self.region = region
        self.host = host
        self.in_flight = 0
        self.is_leaving = False
        # `has_responses` wakes the writer task. `has_capacity` is cleared to pause the reader task.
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

    def handle_frame(self, frame: api_pb2.CallFrame) -> None:
        """Run a frame's calls. Raises FrameRefused if they exceed the limit of calls in flight. Hot path."""
        received_at = self._now_s()
        calls = frame.calls
        if len(calls) > limits.SESSION_CALLS_IN_FLIGHT_MAX:
            # Even rejecting the calls one by one would delay every other client.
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
        """Start queued large reads in order, while the concurrency limit and the response buffer allow.

        The writer task calls this after each frame. The code that handles a response must not call it, because a
        response can arrive while an operation is starting.
        """
        while self._held and self._large_reads < limits.SESSION_LARGE_READS_MAX and self.has_capacity.is_set():
            call = self._held.popleft()
            # Use the current permissions, because a client that reads slowly can keep a call queued for hours.
            call.caller = self.caller
            call.is_large = True
            self._large_reads += 1
            self._operations.dispatch(call.target, call)

    def revoke(self) -> None:
        """Shut down because the session's key is no longer valid. Queued reads fail with a retryable error."""
        self.caller = NOBODY
        while self._held:
            self._held.popleft().fail(service_unavailable())
        self.leave()

    def finish(self) -> None:
        """Mark the end of the client's calls. The session ends once all calls in flight have their responses."""
        self._is_finishing = True
        self.has_responses.set()

    def end(self) -> None:
        """End the session immediately: drop the queued reads and stop the writer task."""
        self._is_ended = True
        self.has_responses.set()
        self.in_flight -= len(self._held)
        self._counts.in_flight -= len(self._held)
        self._held.clear()

    def add_response(self, call: RpcCall, body: bytes) -> None:
        """Add a successful response to the next frame. Hot path."""
        if len(body) > limits.SDK_RESPONSE_BYTES_MAX:
            self.add_error(call, _response_too_large(len(body)))
            return
        self._frame.answers.add(id=call.id, body=body)
        self._record_response(call, "", len(body))

    def add_error(self, call: RpcCall, error: DynamoError) -> None:
        # The message may quote client input that is not valid Unicode.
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
        """Whether the session has ended, or is closing and has sent all of its responses."""
        is_closing = self.is_leaving or self._is_finishing
        return self._is_ended or (is_closing and not self.in_flight and not self.has_responses.is_set())

    def next_frame(self) -> api_pb2.AnswerFrame:
        """Remove and return the oldest frame of responses. `has_responses` stays set while there are more."""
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
