"""The context, errors and pagination that the operations of the management API share."""

from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass
from typing import Final

from dax.control.nodes import Replies
from dynamo.errors import DynamoError
from runtime.json_type import Json
from runtime.pages import page_by_name
from services.jobs.table import JobTable
from topology.settings.cluster import ClusterSettings

INVALID_VALUE: Final = "InvalidParameterValueException"
_PAGE_ENTRIES_MIN: Final = 20
_PAGE_ENTRIES_MAX: Final = 100
_DESCRIPTION_CHARACTERS_MAX: Final = 255


@dataclass(frozen=True, slots=True)
class Control:
    """The parts of a cluster that the management API uses."""

    settings: ClusterSettings
    jobs: JobTable
    # `status` and `reload` call all cache nodes, and return when each node has responded or timed out.
    status: Callable[[], Awaitable[Replies]]
    reload: Callable[[], Awaitable[Replies]]


# Takes the region and a request that satisfies the service model. Returns the response, or raises DynamoError.
Handler = Callable[[Control, str, Json], Awaitable[Json]]


def invalid_value(message: str) -> DynamoError:
    return DynamoError(INVALID_VALUE, message)


def unsupported(what: str, advice: str, code: str = INVALID_VALUE) -> DynamoError:
    """Return the error for a valid request that Trizone does not support. `code` must be in the operation's model."""
    return DynamoError(code, f"{what} is not supported by Trizone: {advice}")


def checked_description(text: str) -> str:
    """Return `text`. Raises DynamoError if it is too long."""
    if len(text) > _DESCRIPTION_CHARACTERS_MAX:
        raise invalid_value(f"Description can have at most {_DESCRIPTION_CHARACTERS_MAX} characters.")
    return text


def page_of(request: Json, member: str, entries: Mapping[str, Json]) -> Json:
    """Return the response with the requested page of `entries`, in the order of their names. Raises DynamoError."""
    size = request.get("MaxResults", _PAGE_ENTRIES_MAX)
    if not _PAGE_ENTRIES_MIN <= size <= _PAGE_ENTRIES_MAX:
        raise invalid_value(f"MaxResults must be between {_PAGE_ENTRIES_MIN} and {_PAGE_ENTRIES_MAX}.")
    invalid = invalid_value("NextToken must be the NextToken of a previous response.")
    page, token = page_by_name(entries, request.get("NextToken"), size, invalid)
    return {member: page, "NextToken": token} if token else {member: page}
