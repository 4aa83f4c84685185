"""What the SDK does with a call whose router refuses it, loses it or is slow: sessions here answer by a script."""

from __future__ import annotations

import asyncio
import random
from collections.abc import Callable
from typing import Any

import pytest
from jumping_clock import run_jumping
from trizone import errors
from trizone.batches import ThrottledBatch, in_parallel
from trizone.caller import IN_FLIGHT_MAX, Caller, Kind
from trizone.connection import Answered, Connection, NotAnswered
from trizone.stubs import api_pb2 as pb

from dynamo.errors import HISTORY_FULL, DynamoError, transaction_canceled
from dynamo.throttling import Limit, Reason, cancellation_reason, throttling_error

pytestmark = pytest.mark.unit

OK = pb.Answer(body=b"{}")
REFUSED = pb.Answer(failure=pb.Failure(code="ThrottlingException", status=400))
FULL = pb.Answer(failure=pb.Failure(code="ThrottlingException", message=HISTORY_FULL, status=400))
UNAVAILABLE = pb.Answer(failure=pb.Failure(code="ServiceUnavailable", status=503))
UNKNOWN = pb.Answer(failure=pb.Failure(code="InternalServerError", status=500))
FAILED = pb.Answer(failure=pb.Failure(code="ConditionalCheckFailedException", status=400))
GONE = pb.Answer(failure=pb.Failure(code="ResourceNotFoundException", status=400))
CONFLICT = pb.Answer(failure=pb.Failure(code="TransactionConflictException", status=400))
IN_PROGRESS = pb.Answer(failure=pb.Failure(code="TransactionInProgressException", status=400))
CANCELED = pb.Answer(failure=pb.Failure(code="TransactionCanceledException", status=400))
LOST = NotAnswered("lost", was_sent=True)
NOT_SENT = NotAnswered("lost before it left", was_sent=False)
SILENCE = None
THROTTLING = {
    "ProvisionedThroughputExceededException": Reason("arn:table", False, True, False, Limit.PROVISIONED),
    "ThrottlingException": Reason("arn:index", True, True, True, Limit.KEY_RANGE),
    "RequestLimitExceeded": Reason("arn:table", False, True, True, Limit.ACCOUNT),
}


def failure(error: DynamoError) -> pb.Answer:
    return pb.Answer(failure=pb.Failure(code=error.code, message=error.message, status=400, members=error.members))


class Router:
    """A session that ends each call as its script says, in order, and OK afterwards."""

    def __init__(self, *script: pb.Answer | NotAnswered | None) -> None:
        self.cluster_time = 100
        self.try_s = 3.5
        self.asked: list[pb.WriteIdentity | None] = []
        self._script = list(script)

    def ask(
        self, operation: str, request: bytes, answered: Answered, until_s: float, write: pb.WriteIdentity | None = None
    ) -> None:
        kept = pb.WriteIdentity()
        if write is not None:
            kept.CopyFrom(write)
        self.asked.append(kept)
        end = self._script.pop(0) if self._script else OK
        self.cluster_time += 1
        if isinstance(end, NotAnswered):
            answered.set_exception(end)
        elif end is not None:
            answered.set_result(end)


class Routers:
    """The first one, or another one than the one to avoid."""

    def __init__(self, *routers: Router) -> None:
        self.routers = routers

    def choose(self, avoid: object = None) -> Router:
        return next((router for router in self.routers if router is not avoid), self.routers[0])

    async def wait(self, until_s: float) -> Router:
        raise AssertionError("there is always one")


def run(*routers: Router, kind: Kind = Kind.WRITE, hedges: bool = False, timeout_s: float = 5.0) -> bytes:
    async def call() -> bytes:
        caller = Caller(Routers(*routers), random.Random(1), hedges=hedges)
        return await caller.call("PutItem", b"{}", kind, timeout_s)

    return run_jumping(call())


@pytest.mark.parametrize("end", [LOST, UNKNOWN], ids=["a lost stream", "a 500"])
def test_a_write_in_doubt_is_sent_to_another_router_with_its_id(end: Any) -> None:
    first, second = Router(end), Router(UNAVAILABLE)
    assert run(first, second) == b"{}"
    original, again = first.asked
    (between,) = second.asked
    assert (original.is_repeat, between.is_repeat, again.is_repeat) == (False, True, True)
    assert original.request_id == between.request_id == again.request_id
    assert original.issued_at == between.issued_at == again.issued_at == 100, "the date of the first sending"


@pytest.mark.parametrize(
    "end", [REFUSED, UNAVAILABLE, NOT_SENT, CONFLICT], ids=["throttled", "no leader", "never sent", "a locked item"]
)
def test_a_write_that_did_not_happen_is_a_new_one(end: Any) -> None:
    router = Router(end)
    assert run(router) == b"{}"
    one, other = router.asked
    assert one.request_id != other.request_id
    assert (other.issued_at, other.is_repeat) == (101, False)


@pytest.mark.parametrize("verdict", [CONFLICT, FULL], ids=["a locked item", "a full history"])
def test_a_write_in_doubt_that_its_partition_refuses_has_not_happened(verdict: pb.Answer) -> None:
    router = Router(LOST, verdict)
    assert run(router) == b"{}"
    first, again, other = router.asked
    assert first.request_id == again.request_id != other.request_id
    assert (again.is_repeat, other.is_repeat) == (True, False)


def test_a_write_that_is_refused_for_its_old_date_gets_a_new_one_at_any_router() -> None:
    first, second = Router(UNAVAILABLE), Router()
    assert run(first, second) == b"{}"
    assert [write.issued_at for write in second.asked if write] == [101], "what the first router told with its refusal"


@pytest.mark.parametrize(
    ("script", "error"),
    [
        ((FAILED,), errors.ConditionalCheckFailedException),
        ((LOST, FAILED), errors.ConditionalCheckFailedException),
        ((GONE,), errors.ResourceNotFoundException),
        ((LOST, GONE), errors.OutcomeUnknown),
        ((LOST, *[UNAVAILABLE] * 99), errors.OutcomeUnknown),
        ((LOST, *[CONFLICT] * 99), errors.TransactionConflictException),
        ((UNAVAILABLE,) * 99, errors.ServiceUnavailable),
        ((NOT_SENT,) * 99, errors.NoRouter),
    ],
    ids=[
        "a failed condition",
        "a failed condition of a repeat",
        "no table",
        "no table any more, for a write in doubt",
        "in doubt to the end",
        "locked to the end",
        "never done",
        "never sent",
    ],
)
def test_how_a_write_fails(script: tuple[Any, ...], error: type[errors.TrizoneError]) -> None:
    with pytest.raises(error) as raised:
        run(Router(*script), timeout_s=0.3)
    assert type(raised.value) is error


@pytest.mark.parametrize("end", [LOST, UNKNOWN, IN_PROGRESS, REFUSED, NOT_SENT])
def test_a_transaction_is_sent_again_through_any_router(end: Any) -> None:
    first, second = Router(end), Router(UNAVAILABLE)
    assert run(first, second, kind=Kind.TRANSACTION) == b"{}"
    assert (len(first.asked), len(second.asked)) == (2, 1)


@pytest.mark.parametrize("kind", [Kind.READ, Kind.WRITE, Kind.TRANSACTION, Kind.OTHER])
@pytest.mark.parametrize("code", THROTTLING)
def test_a_throttled_call_backs_off_and_ends_with_its_reasons(code: str, kind: Kind) -> None:
    reason = THROTTLING[code]
    router = Router(*[failure(throttling_error([reason]))] * 99)
    retried: list[errors.ThrottlingError] = []

    async def call() -> None:
        caller = Caller(Routers(router), random.Random(1), hedges=False, on_throttled=retried.append)
        await caller.call("PutItem", b"{}", kind, 5.0)

    with pytest.raises(errors.ThrottlingError) as raised:
        run_jumping(call())
    assert type(raised.value).__name__ == code
    assert raised.value.reasons == [(reason.name, reason.arn)]
    assert 5 < len(router.asked) == len(retried) + 1 < 30
    assert not any(write and write.is_repeat for write in router.asked), "a repeat would bypass throttling"


@pytest.mark.parametrize("kind", [Kind.WRITE, Kind.TRANSACTION])
@pytest.mark.parametrize("code", THROTTLING)
def test_throttling_does_not_settle_an_attempt_in_doubt(code: str, kind: Kind) -> None:
    with pytest.raises(errors.OutcomeUnknown):
        run(Router(LOST, *[failure(throttling_error([THROTTLING[code]]))] * 99), kind=kind)


@pytest.mark.parametrize("code", THROTTLING)
def test_a_cancellation_for_throttling_is_final_only_without_an_attempt_in_doubt(code: str) -> None:
    throttled = failure(transaction_canceled([{"Code": "None"}, cancellation_reason(THROTTLING[code])]))
    with pytest.raises(errors.TransactionCanceledException):
        run(Router(throttled), kind=Kind.TRANSACTION)
    with pytest.raises(errors.OutcomeUnknown):
        run(Router(LOST, *[throttled] * 99), kind=Kind.TRANSACTION, timeout_s=20.0)
    assert run(Router(LOST, *[throttled] * 20), kind=Kind.TRANSACTION, timeout_s=30.0) == b"{}"


def test_a_throttled_batch_continues_while_it_makes_progress() -> None:
    async def write(items: int, budget: int) -> list[int]:
        loop, written = asyncio.get_running_loop(), list[int]()

        async def put(number: int) -> None:
            if len(written) >= min(budget, 10 * loop.time()):
                raise errors.ProvisionedThroughputExceededException("")
            written.append(number)

        batch = ThrottledBatch(timeout_s=3.0)
        await in_parallel(batch.run(put, number) for number in range(items))
        return written

    assert sorted(run_jumping(write(300, budget=300))) == list(range(300))
    with pytest.raises(errors.ProvisionedThroughputExceededException):
        run_jumping(write(300, budget=100))


def test_a_cancellation_counts_when_no_router_can_be_at_it_any_more() -> None:
    router = Router(LOST, *[CANCELED] * 99)
    router.try_s = 0.2

    async def seconds_until_cancelled() -> float:
        with pytest.raises(errors.TransactionCanceledException):
            await Caller(Routers(router), random.Random(1), hedges=False).call("PutItem", b"{}", Kind.TRANSACTION, 5.0)
        return asyncio.get_running_loop().time()

    assert run_jumping(seconds_until_cancelled()) >= 0.2
    assert len(router.asked) > 2

    at_once = Router(CANCELED)
    with pytest.raises(errors.TransactionCanceledException):
        run(at_once, kind=Kind.TRANSACTION)
    assert len(at_once.asked) == 1, "it is repeated only by whoever wants another one"


@pytest.mark.parametrize(
    ("script", "error"),
    [
        ((GONE,), errors.ResourceNotFoundException),
        ((LOST, GONE), errors.OutcomeUnknown),
        ((LOST, *[CANCELED] * 99), errors.OutcomeUnknown),
        ((LOST, *[IN_PROGRESS] * 99), errors.OutcomeUnknown),
        ((IN_PROGRESS,) * 99, errors.TransactionInProgressException),
        ((UNAVAILABLE,) * 99, errors.ServiceUnavailable),
        ((NOT_SENT,) * 99, errors.NoRouter),
    ],
    ids=[
        "no table",
        "no table any more, for one in doubt",
        "cancelled while a router may be at it",
        "in doubt to the end",
        "another call's, to the end",
        "never done",
        "never sent",
    ],
)
def test_how_a_transaction_fails(script: tuple[Any, ...], error: type[errors.TrizoneError]) -> None:
    with pytest.raises(error) as raised:
        run(Router(*script), kind=Kind.TRANSACTION, timeout_s=0.3)
    assert type(raised.value) is error


@pytest.mark.parametrize("end", [LOST, UNKNOWN], ids=["a lost stream", "a 500"])
def test_only_what_can_be_repeated_is_repeated(end: Any) -> None:
    with pytest.raises(errors.OutcomeUnknown):
        run(Router(end), kind=Kind.OTHER)
    assert run(Router(end), kind=Kind.READ) == b"{}"
    assert run(Router(REFUSED), kind=Kind.OTHER) == b"{}"


def test_a_slow_eventual_read_is_asked_elsewhere_too() -> None:
    silent, other = Router(SILENCE), Router()
    assert run(silent, other, kind=Kind.EVENTUAL_READ, hedges=True) == b"{}"
    assert (len(silent.asked), len(other.asked)) == (1, 1)


@pytest.mark.parametrize("kind", [Kind.READ, Kind.WRITE], ids=["a strong read", "a write"])
def test_nothing_else_is_asked_twice_at_once(kind: Kind) -> None:
    silent, other = Router(SILENCE), Router()
    with pytest.raises(TimeoutError):
        run_jumping(_impatient(lambda: Caller(Routers(silent, other), random.Random(1), hedges=True), kind))
    assert other.asked == []


async def _impatient(make: Callable[[], Caller], kind: Kind) -> None:
    async with asyncio.timeout(0.3):
        await make().call("PutItem", b"{}", kind, 5.0)


def test_when_all_reads_are_slow_few_are_asked_twice() -> None:
    silent, other = Router(*[SILENCE] * 200), Router()

    async def ask() -> None:
        caller = Caller(Routers(silent, other), random.Random(1), hedges=True)
        calls = [asyncio.create_task(caller.call("GetItem", b"", Kind.EVENTUAL_READ, 5.0)) for _ in range(200)]
        await asyncio.sleep(0.3)
        for call in calls:
            call.cancel()
        await asyncio.gather(*calls, return_exceptions=True)

    run_jumping(ask())
    assert 15 <= len(other.asked) <= 25


@pytest.mark.parametrize("kind", [Kind.WRITE, Kind.TRANSACTION])
@pytest.mark.parametrize("refusal", [errors.ExpiredTokenException("expired"), errors.TlsError("untrusted")])
def test_a_refused_reconnection_does_not_hide_a_write_in_doubt(kind: Kind, refusal: Exception) -> None:
    class Refusing(Routers):
        def choose(self, avoid: object = None) -> Any:
            return None if avoid else self.routers[0]

        async def wait(self, until_s: float) -> Router:
            raise refusal

    async def call() -> bytes:
        return await Caller(Refusing(Router(LOST)), random.Random(1), hedges=False).call("PutItem", b"{}", kind, 5.0)

    with pytest.raises(errors.OutcomeUnknown, match=str(refusal)):
        run_jumping(call())


def test_the_wait_for_a_free_place_ends_in_time() -> None:
    router = Router(*[SILENCE] * IN_FLIGHT_MAX)

    async def ask() -> None:
        caller = Caller(Routers(router), random.Random(1), hedges=False)
        under_way = [asyncio.create_task(caller.call("Scan", b"{}", Kind.READ, 60.0)) for _ in range(IN_FLIGHT_MAX)]
        await asyncio.sleep(0)
        async with asyncio.timeout(5):
            with pytest.raises(errors.NoRouter):
                await caller.call("PutItem", b"{}", Kind.WRITE, 0.05)
            under_way[0].cancel()
            assert await caller.call("PutItem", b"{}", Kind.WRITE, 1.0) == b"{}", "its place is free again"
        for call in under_way:
            call.cancel()
        await asyncio.gather(*under_way, return_exceptions=True)

    run_jumping(ask())
    assert len(router.asked) == IN_FLIGHT_MAX + 1


def test_a_request_that_the_router_would_not_take_is_not_sent() -> None:
    async def ask() -> None:
        told = pb.Greeting(router_id="r1", request_bytes_max=10, operation_ms=7000)
        connection = Connection("here", pb.AnswerFrame(greeting=told), stream=None)
        assert connection.try_s > 7, "the router's own refusal comes first"
        answered: Answered = asyncio.get_running_loop().create_future()
        connection.ask("PutItem", b"x" * 10, answered, 0.0)
        assert not answered.done()

        class Only(Routers):
            def choose(self, avoid: object = None) -> Any:
                return connection

        for kind in Kind:
            with pytest.raises(errors.RequestEntityTooLargeException) as refused:
                await Caller(Only(), random.Random(1), hedges=True).call("PutItem", b"x" * 11, kind, 5.0)
            assert refused.value.status == 413

    run_jumping(ask())


def test_when_the_next_of_many_cannot_be_made_the_others_end_first() -> None:
    ended = []

    async def write(number: int) -> None:
        await asyncio.sleep(0.01)
        ended.append(number)

    def writes() -> Any:
        yield write(1)
        yield write(2)
        raise ValueError("no item")

    with pytest.raises(ValueError, match="no item"):
        run_jumping(in_parallel(writes()))
    assert ended == [1, 2]
