"""Sends a command to the catalog group and passes its result to a callback.

After an unknown outcome, a command is retried, so the caller must be able to interpret the result of a retry. For
example, the UUID of a CreateTable identifies a table that an earlier attempt created.
"""

from collections.abc import Callable

from router.operations.call import Call, Services
from router.operations.items import failure_error, result_error
from router.routing.pending import Failure, Pending
from topology.placement.assignment import CATALOG_PARTITION
from wire import catalog_pb2, data_pb2

OnResult = Callable[[catalog_pb2.CatalogResult], None]


class CatalogPending(Pending):
    """A catalog command in flight. Passes the catalog's result to `on_result`, or fails the call if there is none."""

    __slots__ = ("_call", "_may_have_happened", "_on_result", "_on_retry_result", "_services")

    def __init__(
        self,
        services: Services,
        call: Call,
        command: bytes,
        deadline_s: float,
        on_result: OnResult,
        on_retry_result: OnResult,
        *,
        may_have_happened: bool = False,
    ) -> None:
        """`may_have_happened` is true if an earlier attempt at this command had an unknown outcome."""
        super().__init__(data_pb2.CATALOG_COMMAND, CATALOG_PARTITION)
        self.item = command
        self.request_id = services.write_ids.next()
        self.deadline_s = deadline_s
        self._services = services
        self._call = call
        self._on_result = on_result
        self._on_retry_result = on_retry_result
        self._may_have_happened = may_have_happened

    def complete(self, result: data_pb2.Result) -> None:
        if result.status != data_pb2.OK:
            self._call.fail(result_error(result))
            return
        encoded = result.item
        self._services.run_guarded(self._call, lambda: self._on_result(catalog_pb2.CatalogResult.FromString(encoded)))

    def give_up(self, failure: Failure) -> None:
        """Retry a command with an unknown outcome until the deadline, or fail the call."""
        left_s = self.deadline_s - self._services.clock.monotonic()
        if failure is Failure.UNKNOWN and left_s > 0:
            self._services.port.submit(
                CatalogPending(
                    self._services,
                    self._call,
                    self.item,
                    self.deadline_s,
                    self._on_retry_result,
                    self._on_retry_result,
                    may_have_happened=True,
                )
            )
            return
        # Even if the last attempt had no effect, an earlier one may have.
        self._call.fail(failure_error(Failure.UNKNOWN if self._may_have_happened else failure))


def submit_command(
    services: Services,
    call: Call,
    command: catalog_pb2.CatalogCommand,
    on_result: OnResult,
    on_retry_result: OnResult,
) -> None:
    """`on_retry_result` gets the result instead if an earlier attempt may have been applied."""
    deadline_s = services.port.new_deadline_s()
    encoded = command.SerializeToString()
    services.port.submit(CatalogPending(services, call, encoded, deadline_s, on_result, on_retry_result))
