"""TransactGetItems: reads up to 100 items as of a single point in time. ExecuteTransaction also uses `read`."""

from collections.abc import Callable, Sequence
from functools import partial
from typing import Any, Final

import orjson

from dynamo.errors import validation
from dynamo.expressions import Bindings, project
from dynamo.limits import ITEM_BYTES_MAX, TRANSACTION_BYTES_MAX
from dynamo.records import RECORD_HEAD_BYTES, record_size
from dynamo.values import decode_item, encode_item
from dynamo.vectors import billed_size
from router.operations.actions import Part, find_tables, make_parts, read_action
from router.operations.call import Call, Services, guarded
from router.operations.cancellation import fail
from router.operations.metering import CAPACITY_MODES, Consumed
from router.operations.parameters import Expressions
from router.transactions.outcome import Ending, TransactionOutcome

_NOTHING: Final = b"{}"
# The most JSON to decode for projections before yielding to the event loop: tens of milliseconds at worst.
_PROJECTED_BYTES_MAX: Final = 1024 * 1024


def transact_get_items(services: Services, call: Call, request: dict[str, Any]) -> None:
    actions = [read_action(call, "Get", one["Get"]) for one in request["TransactItems"]]
    parts = make_parts(services, actions, find_tables(services, call, actions))
    read(services, call, request, parts, [action.expressions for action in actions])


def read(
    services: Services,
    call: Call,
    request: dict[str, Any],
    parts: list[Part],
    expressions: list[Expressions | None],
    *,
    shows_empty: bool = False,
) -> None:
    """Read all parts as of a single point in time and respond to `call`. `expressions` has each part's projection.

    With `shows_empty`, an item that has none of the projected attributes is returned as empty rather than as missing.
    """
    mode = request.get("ReturnConsumedCapacity")

    def respond(outcome: TransactionOutcome) -> None:
        if outcome.ending is not Ending.COMMITTED:
            fail(services, call, outcome, len(parts))
            return
        results = outcome.results
        records = [results[position].item for position in range(len(parts))]
        may_be_large = len(records) * ITEM_BYTES_MAX > TRANSACTION_BYTES_MAX
        if may_be_large and sum(record_size(record) for record in records if record) > TRANSACTION_BYTES_MAX:
            raise validation("Payload in response is too large.")
        capacity = _capacity(parts, records, mode) if mode in CAPACITY_MODES else b""
        _render(services, call, capacity, list(zip(records, expressions, strict=True)), [], shows_empty)

    operations = [part.operation for part in parts]
    services.read_together(operations, guarded(services, call, respond))


def _render(
    services: Services,
    call: Call,
    capacity: bytes,
    items: list[tuple[bytes, Expressions | None]],
    shown: list[bytes],
    shows_empty: bool,
) -> None:
    """Append the remaining `items` to `shown` and respond. Yields to the event loop between large projections."""
    projected_bytes = 0
    for record, expressions in items[len(shown) :]:
        if projected_bytes >= _PROJECTED_BYTES_MAX:
            rest: Callable[[], None] = partial(_render, services, call, capacity, items, shown, shows_empty)
            services.port.call_later(0, partial(services.run_guarded, call, rest))
            return
        shown.append(_item(record, expressions, shows_empty))
        if expressions is not None and expressions.projection is not None:
            projected_bytes += len(record)
    call.succeed(b'{%b"Responses":[%b]}' % (capacity, b",".join(shown)))


def _capacity(parts: Sequence[Part], records: Sequence[bytes], mode: str) -> bytes:
    consumed: dict[str, Consumed] = {}
    for part, record in zip(parts, records, strict=True):
        of_table = consumed.setdefault(part.table_name, Consumed(transactional=True))
        of_table.add_read(billed_size(record, part.table.vector_dimensions))
    return b'"ConsumedCapacity":%b,' % orjson.dumps([of.as_json(mode, name) for name, of in consumed.items()])


def _item(record: bytes, expressions: Expressions | None, shows_empty: bool) -> bytes:
    if not record:
        return _NOTHING
    encoded = record[RECORD_HEAD_BYTES:]
    if expressions is not None and expressions.projection is not None:
        bindings = Bindings(expressions.names, None)
        encoded = encode_item(project(expressions.projection, decode_item(encoded), bindings))
        if encoded == _NOTHING and not shows_empty:
            return _NOTHING
    return b'{"Item":%b}' % encoded
