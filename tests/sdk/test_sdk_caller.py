"""How the SDK handles a call that its router refuses, loses or delays. The routers here follow a script."""

import asyncio
import random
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
THROTTLED = pb.Answer(failure=pb.Failure(code="ThrottlingException", status=400))
FULL = pb.Answer(failure=pb.Failure(code="ThrottlingException", message=HISTORY_FULL, status=400))
UNAVAILABLE = pb.Answer(failure=pb.Failure(code="ServiceUnavailable", status=503))
UNKNOWN = pb.Answer(failure=pb.Failure(code="InternalServerError", status=500))
CONDITION_FAILED = pb.Answer(failure=pb.Failure(code="ConditionalCheckFailedException", status=400))
NO_TABLE = pb.Answer(failure=pb.Failure(code="ResourceNotFoundException", status=400))
CONFLICT = pb.Answer(failure=pb.Failure(code="TransactionConflictException", status=400))
IN_PROGRESS = pb.Answer(failure=pb.Failure(code="TransactionInProgressException", status=400))
CANCELED = pb.Answer(failure=pb.Failure(code="TransactionCanceledException", status=400))
LOST = NotAnswered("lost", was_sent=True)
NOT_SENT = NotAnswered("lost before it was sent", was_sent=False)
NO_RESPONSE = None
PROVISIONED = Reason("arn:table", is_index=False, is_write=True, is_on_demand=False, limit=Limit.PROVISIONED)
THROTTLING = {
    "ProvisionedThroughputExceededException": PROVISIONED,
    "ThrottlingException": Reason("arn:index", is_index=True, is_write=True, is_on_demand=True, limit=Limit.KEY_RANGE),
    "RequestLimitExceeded": Reason("arn:table", is_index=False, is_write=True, is_on_demand=True, limit=Limit.ACCOUNT),
}


def failure(error: DynamoError) -> pb.Answer:
    return pb.Answer(failure=pb.Failure(code=error.code, message=error.message, status=400, members=error.members))


class Router:
    """A fake session that ends each call with the next outcome of its script, and with OK after the last one."""

    def __init__(self, *script: pb.Answer | NotAnswered | None) -> None:
        self.cluster_time = 100
        self.try_s = 3.5
        self.attempts: list[pb.WriteIdentity | None] = []
        self._script = list(script)

    def ask(
        self, operation: str, request: bytes, answered: Answered, until_s: float, write: pb.WriteIdentity | None = None
    ) -> None:
        identity = pb.WriteIdentity()
        if write is not None:
            identity.CopyFrom(write)
        self.attempts.append(identity)
        outcome = self._script.pop(0) if self._script else OK
        self.cluster_time += 1
        if isinstance(outcome, NotAnswered):
            answered.set_exception(outcome)
        elif outcome is not None:
            answered.set_result(outcome)


class Routers:
    """Chooses the first router other than the one to avoid."""

    def __init__(self, *routers: Router) -> None:
        self.routers = routers

    def choose(self, avoid: object = None) -> Router:
        return next((router for router in self.routers if router is not avoid), self.routers[0])

    async def wait(self, until_s: float) -> Router:
        raise AssertionError("a router is always available")


def run(*routers: Router, kind: Kind = Kind.WRITE, hedges: bool = False, timeout_s: float = 5.0) -> bytes:
    async def call() -> bytes:
        caller = Caller(Routers(*routers), random.Random(1), hedges=hedges)
        return await caller.call("PutItem", b"{}", kind, timeout_s)

    return run_jumping(call())


@pytest.mark.parametrize("outcome", [LOST, UNKNOWN], ids=["connection lost", "status 500"])
def test_write_with_unknown_outcome_is_retried_on_another_router_with_the_same_id(outcome: Any) -> None:
    first, second = Router(outcome), Router(UNAVAILABLE)
    assert run(first, second) == b"{}"
    original, again = first.attempts
    (between,) = second.attempts
    assert (original.is_repeat, between.is_repeat, again.is_repeat) == (False, True, True)
    assert original.request_id == between.request_id == again.request_id
    assert original.issued_at == between.issued_at == again.issued_at == 100, "the time of the first attempt"


@pytest.mark.parametrize(
    "outcome", [THROTTLED, UNAVAILABLE, NOT_SENT, CONFLICT], ids=["throttled", "no leader", "never sent", "locked"]
)
def test_write_that_had_no_effect_is_retried_with_a_new_request_id(outcome: Any) -> None:
    router = Router(outcome)
    assert run(router) == b"{}"
    first, retry = router.attempts
    assert first.request_id != retry.request_id
    assert (retry.issued_at, retry.is_repeat) == (101, False)


@pytest.mark.parametrize("response", [CONFLICT, FULL], ids=["a locked item", "a full history"])
def test_write_is_retried_with_a_new_request_id_once_known_to_have_failed(response: pb.Answer) -> None:
    router = Router(LOST, response)
    assert run(router) == b"{}"
    first, again, other = router.attempts
    assert first.request_id == again.request_id != other.request_id
    assert (again.is_repeat, other.is_repeat) == (True, False)


def test_retried_write_uses_the_timestamp_given_by_the_first_router() -> None:
    first, second = Router(UNAVAILABLE), Router()
    assert run(first, second) == b"{}"
    assert [write.issued_at for write in second.attempts if write] == [101], "the time in the first router's refusal"


@pytest.mark.parametrize(
    ("script", "error"),
    [
        ((CONDITION_FAILED,), errors.ConditionalCheckFailedException),
        ((LOST, CONDITION_FAILED), errors.ConditionalCheckFailedException),
        ((NO_TABLE,), errors.ResourceNotFoundException),
        ((LOST, NO_TABLE), errors.OutcomeUnknown),
        ((LOST, *[UNAVAILABLE] * 99), errors.OutcomeUnknown),
        ((LOST, *[CONFLICT] * 99), errors.TransactionConflictException),
        ((UNAVAILABLE,) * 99, errors.ServiceUnavailable),
        ((NOT_SENT,) * 99, errors.NoRouter),
    ],
    ids=[
        "a failed condition",
        "a failed condition on a retry",
        "no table",
        "table deleted while in doubt",
        "in doubt until the deadline",
        "locked until the deadline",
        "always unavailable",
        "never sent",
    ],
)
def test_failed_write_raises_outcome_unknown_only_if_it_may_have_been_applied(
    script: tuple[Any, ...], error: type[errors.TrizoneError]
) -> None:
    with pytest.raises(error) as raised:
        run(Router(*script), timeout_s=0.3)
    assert type(raised.value) is error


@pytest.mark.parametrize("outcome", [LOST, UNKNOWN, IN_PROGRESS, THROTTLED, NOT_SENT])
def test_transaction_is_retried_through_any_router(outcome: Any) -> None:
    first, second = Router(outcome), Router(UNAVAILABLE)
    assert run(first, second, kind=Kind.TRANSACTION) == b"{}"
    assert (len(first.attempts), len(second.attempts)) == (2, 1)


@pytest.mark.parametrize("kind", [Kind.READ, Kind.WRITE, Kind.TRANSACTION, Kind.OTHER])
@pytest.mark.parametrize("code", THROTTLING)
def test_throttled_call_backs_off_and_raises_with_the_throttling_reasons(code: str, kind: Kind) -> None:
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
    assert 5 < len(router.attempts) == len(retried) + 1 < 30
    assert not any(write and write.is_repeat for write in router.attempts), "`is_repeat` would bypass throttling"


@pytest.mark.parametrize("kind", [Kind.WRITE, Kind.TRANSACTION])
@pytest.mark.parametrize("code", THROTTLING)
def test_write_outcome_stays_unknown_if_retries_after_a_lost_reply_are_throttled(code: str, kind: Kind) -> None:
    with pytest.raises(errors.OutcomeUnknown):
        run(Router(LOST, *[failure(throttling_error([THROTTLING[code]]))] * 99), kind=kind)


@pytest.mark.parametrize("code", THROTTLING)
def test_throttled_transaction_is_retried_if_an_earlier_response_was_lost(code: str) -> None:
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


def test_cancelled_transaction_is_retried_if_an_earlier_attempt_is_in_doubt() -> None:
    router = Router(LOST, *[CANCELED] * 99)
    router.try_s = 0.2

    async def seconds_until_cancelled() -> float:
        with pytest.raises(errors.TransactionCanceledException):
            await Caller(Routers(router), random.Random(1), hedges=False).call("PutItem", b"{}", Kind.TRANSACTION, 5.0)
        return asyncio.get_running_loop().time()

    assert run_jumping(seconds_until_cancelled()) >= 0.2
    assert len(router.attempts) > 2

    without_doubt = Router(CANCELED)
    with pytest.raises(errors.TransactionCanceledException):
        run(without_doubt, kind=Kind.TRANSACTION)
    assert len(without_doubt.attempts) == 1, "a cancelled transaction is not retried automatically"


@pytest.mark.parametrize(
    ("script", "error"),
    [
        ((NO_TABLE,), errors.ResourceNotFoundException),
        ((LOST, NO_TABLE), errors.OutcomeUnknown),
        ((LOST, *[CANCELED] * 99), errors.OutcomeUnknown),
        ((LOST, *[IN_PROGRESS] * 99), errors.OutcomeUnknown),
        ((IN_PROGRESS,) * 99, errors.TransactionInProgressException),
        ((UNAVAILABLE,) * 99, errors.ServiceUnavailable),
        ((NOT_SENT,) * 99, errors.NoRouter),
    ],
    ids=[
        "no table",
        "table deleted while in doubt",
        "cancelled while an attempt may be running",
        "in doubt until the deadline",
        "token in use until the deadline",
        "always unavailable",
        "never sent",
    ],
)
def test_failed_transaction_raises_outcome_unknown_only_if_it_may_have_committed(
    script: tuple[Any, ...], error: type[errors.TrizoneError]
) -> None:
    with pytest.raises(error) as raised:
        run(Router(*script), kind=Kind.TRANSACTION, timeout_s=0.3)
    assert type(raised.value) is error


@pytest.mark.parametrize("outcome", [LOST, UNKNOWN], ids=["connection lost", "status 500"])
def test_non_idempotent_call_is_not_retried_when_its_outcome_is_unknown(outcome: Any) -> None:
    with pytest.raises(errors.OutcomeUnknown):
        run(Router(outcome), kind=Kind.OTHER)
    assert run(Router(outcome), kind=Kind.READ) == b"{}"
    assert run(Router(THROTTLED), kind=Kind.OTHER) == b"{}"


def test_slow_eventual_read_is_hedged_to_another_router() -> None:
    silent, other = Router(NO_RESPONSE), Router()
    assert run(silent, other, kind=Kind.EVENTUAL_READ, hedges=True) == b"{}"
    assert (len(silent.attempts), len(other.attempts)) == (1, 1)


@pytest.mark.parametrize("kind", [Kind.READ, Kind.WRITE], ids=["a strong read", "a write"])
def test_strong_reads_and_writes_are_not_hedged(kind: Kind) -> None:
    silent, other = Router(NO_RESPONSE), Router()

    async def call() -> None:
        caller = Caller(Routers(silent, other), random.Random(1), hedges=True)
        await asyncio.wait_for(caller.call("PutItem", b"{}", kind, 5.0), timeout=0.3)

    with pytest.raises(TimeoutError):
        run_jumping(call())
    assert other.attempts == []


def test_hedging_is_limited_when_all_reads_are_slow() -> None:
    silent, other = Router(*[NO_RESPONSE] * 200), Router()

    async def scenario() -> None:
        caller = Caller(Routers(silent, other), random.Random(1), hedges=True)
        calls = [asyncio.create_task(caller.call("GetItem", b"", Kind.EVENTUAL_READ, 5.0)) for _ in range(200)]
        await asyncio.sleep(0.3)
        for call in calls:
            call.cancel()
        await asyncio.gather(*calls, return_exceptions=True)

    run_jumping(scenario())
    assert 15 <= len(other.attempts) <= 25


@pytest.mark.parametrize("kind", [Kind.WRITE, Kind.TRANSACTION])
@pytest.mark.parametrize("error", [errors.ExpiredTokenException("expired"), errors.TlsError("untrusted")])
def test_in_doubt_write_raises_outcome_unknown_even_if_reconnecting_is_refused(kind: Kind, error: Exception) -> None:
    class Refusing(Routers):
        def choose(self, avoid: object = None) -> Any:
            return None if avoid else self.routers[0]

        async def wait(self, until_s: float) -> Router:
            raise error

    async def call() -> bytes:
        return await Caller(Refusing(Router(LOST)), random.Random(1), hedges=False).call("PutItem", b"{}", kind, 5.0)

    with pytest.raises(errors.OutcomeUnknown, match=str(error)):
        run_jumping(call())


def test_call_times_out_while_the_in_flight_limit_is_reached() -> None:
    router = Router(*[NO_RESPONSE] * IN_FLIGHT_MAX)

    async def scenario() -> None:
        caller = Caller(Routers(router), random.Random(1), hedges=False)
        in_flight = [asyncio.create_task(caller.call("Scan", b"{}", Kind.READ, 60.0)) for _ in range(IN_FLIGHT_MAX)]
        await asyncio.sleep(0)
        async with asyncio.timeout(5):
            with pytest.raises(errors.NoRouter):
                await caller.call("PutItem", b"{}", Kind.WRITE, 0.05)
            in_flight[0].cancel()
            assert await caller.call("PutItem", b"{}", Kind.WRITE, 1.0) == b"{}", "the cancelled call freed its slot"
        for call in in_flight:
            call.cancel()
        await asyncio.gather(*in_flight, return_exceptions=True)

    run_jumping(scenario())
    assert len(router.attempts) == IN_FLIGHT_MAX + 1


def test_oversized_request_is_rejected_without_being_sent() -> None:
    async def scenario() -> None:
        greeting = pb.Greeting(router_id="r1", request_bytes_max=10, operation_ms=7000)
        connection = Connection("here", pb.AnswerFrame(greeting=greeting), stream=None)
        assert connection.try_s > 7, "the router must time out before the SDK does"
        answered: Answered = asyncio.get_running_loop().create_future()
        connection.ask("PutItem", b"x" * 10, answered, 0.0)
        assert not answered.done()

        class SingleRouter(Routers):
            def choose(self, avoid: object = None) -> Any:
                return connection

        for kind in Kind:
            with pytest.raises(errors.RequestEntityTooLargeException) as raised:
                await Caller(SingleRouter(), random.Random(1), hedges=True).call("PutItem", b"x" * 11, kind, 5.0)
            assert raised.value.status == 413

    run_jumping(scenario())


def test_parallel_calls_in_flight_finish_when_the_input_iterator_raises() -> None:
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
