"""What a workload needs from the run that drives it: a client, and the key schema of its table."""

import enum
from collections.abc import Callable, Sequence
from typing import NamedTuple, Protocol

from runtime.json_type import Json
from testbed.histories.records import Call


class RequestOutcome(enum.Enum):
    """What a client can conclude about the effect of its request."""

    OK = "ok"
    FAILED = "failed"  # a condition failed, or a transaction was cancelled for another reason
    REFUSED = "refused"  # no effect, and a retry may succeed
    UNKNOWN = "unknown"  # the request may have taken effect
    ERROR = "error"  # no effect; `code` names the error


class ClientResponse(NamedTuple):
    outcome: RequestOutcome
    body: Json
    code: str = ""
    # The AZ of the router that responded, and the node that served the request. Empty if unknown.
    router_az: str = ""
    served_by: str = ""

    @property
    def is_ok(self) -> bool:
        return self.outcome is RequestOutcome.OK


class Client(Protocol):
    """One workload's access to a cluster. The workload's concurrent workers are numbered from 0."""

    @property
    def routers(self) -> Sequence[str]:
        """The names of the routers."""

    def now(self) -> float:
        """Return the time of the history's clock, in seconds."""

    async def send(self, worker: int, action: str, request: Json) -> ClientResponse:
        """Send one request. Consecutive workers prefer different routers."""

    async def send_until(
        self, action: str, request: Json, is_accepted: Callable[[ClientResponse], bool]
    ) -> ClientResponse:
        """Send a request to each router in turn until `is_accepted` holds, or the run gives up."""

    async def send_until_ok(self, router_id: str, action: str, request: Json) -> None:
        """Send a request to one router until it succeeds, or the run gives up."""

    def record(self, worker: int, call: Call, response: ClientResponse) -> None:
        """Add a call to the history."""

    def violation(self, what: str) -> Exception:
        """Return the exception to raise for a response that a correct store cannot give."""


class Table(NamedTuple):
    """A table with string keys. `key_of` returns the key of the item with a given name, partition key first."""

    name: str
    key_of: Callable[[str], Json]

    def address(self, item: str) -> Json:
        """Return the members that select an item in a request."""
        return {"TableName": self.name, "Key": self.key_of(item)}


async def create_item(client: Client, address: Json, attributes: Json) -> None:
    """Put an item unless it exists. The condition keeps a delayed earlier attempt from undoing later writes."""
    *_, key_name = key = address["Key"]
    request = {
        "TableName": address["TableName"],
        "Item": key | attributes,
        "ConditionExpression": f"attribute_not_exists({key_name})",
    }
    await client.send_until("PutItem", request, lambda one: one.is_ok or one.outcome is RequestOutcome.FAILED)
