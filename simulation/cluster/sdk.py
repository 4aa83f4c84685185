"""Sends single-item writes through the real SDK code, which decides when to retry, where, and with which request id.

Half of the seeds use it. Framing and gRPC between the SDK and the router are not simulated. If a router dies or does
not respond, the write's outcome is unknown, and it may still be applied later.
"""

import random
from collections.abc import Callable, Mapping

import orjson
from trizone.caller import Caller, Kind
from trizone.connection import Answered, NotAnswered
from trizone.errors import OutcomeUnknown, ServiceError, TrizoneError
from trizone.stubs import api_pb2

from dynamo.errors import DynamoError
from router.operations.call import ClientWrite
from simulation.base.world import Action
from simulation.cluster.router import Reply, RouterMachine

NAMED_WRITES = frozenset(("PutItem", "UpdateItem", "DeleteItem"))
# The timeout of a write, as a multiple of the timeout of one attempt.
TRIES = 3


class _Connection:
    """A session with one router. Implements trizone.caller.Session."""

    def __init__(
        self,
        machine: RouterMachine,
        later: Callable[[float, Action], None],
        latency_s: Callable[[], float],
        try_s: float,
    ) -> None:
        self.cluster_time = 0
        self.try_s = try_s
        self._machine = machine
        self._later = later
        self._latency_s = latency_s

    def ask(
        self,
        operation: str,
        request: bytes,
        answered: Answered,
        until_s: float,
        write: api_pb2.WriteIdentity | None = None,
    ) -> None:
        """Send a write, and resolve `answered` with the response or with NotAnswered."""
        assert write is not None, "only writes come here"
        named = ClientWrite(write.request_id, write.issued_at, write.is_repeat)

        def end(answer: api_pb2.Answer | NotAnswered) -> None:
            if answered.done():
                return
            if isinstance(answer, NotAnswered):
                answered.set_exception(answer)
            else:
                answered.set_result(answer)

        def replied(reply: Reply) -> None:
            router = self._machine.process
            # A frame carries the cluster time at which it was sent, not at which it arrives.
            cluster_time = router.core.dispatcher.cluster_time if router is not None else 0

            def arrive() -> None:
                self.cluster_time = cluster_time or self.cluster_time
                end(_answer_of(reply))

            self._later(self._latency_s(), arrive)

        def arrive_there() -> None:
            router = self._machine.process
            if router is None:
                self._later(self._latency_s(), lambda: end(NotAnswered("nobody listens", was_sent=False)))
            else:
                router.post(lambda: router.handle_request(operation, request, replied, named))

        self._later(self._latency_s(), arrive_there)
        timeout_s = until_s - answered.get_loop().time()
        self._later(max(0.0, timeout_s), lambda: end(NotAnswered("no answer in time", was_sent=True)))


def _answer_of(reply: Reply) -> api_pb2.Answer | NotAnswered:
    if reply is None:
        return NotAnswered("the connection broke", was_sent=True)
    if isinstance(reply, bytes):
        return api_pb2.Answer(body=reply)
    failure = api_pb2.Failure(code=reply.code, message=reply.message, members=reply.members, status=reply.status)
    return api_pb2.Answer(failure=failure)


class _Sessions:
    """Picks a random router, avoiding the one that just failed. Implements trizone.caller.Sessions."""

    def __init__(self, connections: list[_Connection], draw: random.Random) -> None:
        self._connections = connections
        self._draw = draw

    def choose(self, avoid: object = None) -> _Connection:
        return self._draw.choice([one for one in self._connections if one is not avoid])

    async def wait(self, _until_s: float) -> _Connection:
        """Return a session immediately. Sessions always exist here, even to a router that is down."""
        return self.choose()


class SdkWriter:
    """Writes items as an application that uses the SDK does. Must be created on the clients' loop."""

    def __init__(
        self,
        routers: Mapping[str, RouterMachine],
        later: Callable[[float, Action], None],
        latency_s: Callable[[], float],
        draw: random.Random,
        try_s: float,
    ) -> None:
        connections = [_Connection(machine, later, latency_s, try_s) for machine in routers.values()]
        self._caller = Caller(_Sessions(connections, draw), draw, hedges=False)
        self._timeout_s = TRIES * try_s

    async def write(self, action: str, body: bytes) -> Reply:
        """Return the final reply after all retries, or None if the write's outcome is unknown."""
        try:
            return await self._caller.call(action, body, Kind.WRITE, self._timeout_s)
        except OutcomeUnknown:
            return None
        except ServiceError as refused:
            members = {name: orjson.dumps(member) for name, member in refused.members.items()}
            return DynamoError(refused.code, refused.message, status=refused.status, members=members)
        except TrizoneError as error:
            return DynamoError("ServiceUnavailable", str(error), status=503)
