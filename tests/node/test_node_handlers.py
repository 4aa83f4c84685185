"""Every kind of operation has an entry in KIND_PROPERTIES, and every evaluated kind has a handler."""

import pytest

from node.leader.handlers import HANDLERS
from wire import data_pb2
from wire.operation_kinds import EVALUATED, KIND_PROPERTIES

pytestmark = pytest.mark.unit


def test_every_operation_type_is_listed_in_the_properties_table() -> None:
    # A CHECK is only ever sent as an action of a transaction.
    never_sent = {data_pb2.OPERATION_KIND_UNSPECIFIED, data_pb2.CHECK}
    assert set(KIND_PROPERTIES) == set(data_pb2.OperationKind.values()) - never_sent


def test_every_write_has_a_handler() -> None:
    assert set(HANDLERS) == EVALUATED
