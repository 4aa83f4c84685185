"""The argument and result types of the rules that list each operation's required permissions."""

from collections.abc import Callable, Iterable, Iterator
from typing import NamedTuple

from access.callers import Context
from dynamo.arns import table_arn
from router.operations.call import Call
from router.operations.tables import locate_table
from runtime.json_type import Json
from topology.catalog.tables import TableInfo, TablesByName


class Requirement(NamedTuple):
    """A required permission, whose condition keys are computed only if a policy or a recording needs them."""

    action: str
    resource: str
    # Raises DynamoError if the request is too malformed to determine the keys.
    keys: Callable[[], Context] = dict
    # The action reads or writes items, so it also needs access to the table's customer managed key.
    uses_items: bool = False
    # See `Need.open_keys`.
    open_keys: frozenset[str] = frozenset()
    # If False, no Allow is needed and only an explicit Deny fails the request. The need is then not recorded.
    needs_allow: bool = True
    # The position of the statement in an ExecuteTransaction.
    position: int = 0


class Target(NamedTuple):
    """The table that a request names. `table` is None if the catalog has none of that name."""

    region: str
    name: str
    table: TableInfo | None

    @property
    def arn(self) -> str:
        return table_arn(self.region, self.name)

    def arn_of(self, index_name: str | None) -> str:
        """Return the ARN of an index, or of the table if `index_name` is None."""
        return self.arn if index_name is None else f"{self.arn}/index/{index_name}"


class Scope(NamedTuple):
    """The context in which a rule is evaluated: the operation's name, the call and the catalog's tables."""

    operation: str
    call: Call
    tables: TablesByName

    @property
    def action(self) -> str:
        return f"dynamodb:{self.operation}"

    def target(self, given: str) -> Target:
        """Resolve a table name or ARN as the operations do. Raises DynamoError."""
        region, name = locate_table(self.call, given)
        return Target(region, name, self.tables.find(region, name))


# Takes a request that satisfies the service model. Raises DynamoError if the request names no valid resource.
Rule = Callable[[Scope, Json], Iterable[Requirement]]


def requirements(names: Iterable[str], resource: str) -> Iterator[Requirement]:
    return (Requirement(f"dynamodb:{name}", resource) for name in names)


def tag_keys(prefix: str, tags: Iterable[tuple[str, str]]) -> dict[str, tuple[str, ...]]:
    """Convert tags to condition keys. Tags whose names differ only in case share a key."""
    keys: dict[str, tuple[str, ...]] = {}
    for name, value in tags:
        key = prefix + name.lower()
        keys[key] = (*keys.get(key, ()), value)
    return keys


def resource_tag_keys(tags: Iterable[tuple[str, str]]) -> Context:
    return tag_keys("aws:resourcetag/", tags)


def request_tag_keys(tags: Iterable[tuple[str, str]]) -> Context:
    """Return the condition keys of a request that sets these tags."""
    pairs = list(tags)
    return tag_keys("aws:requesttag/", pairs) | tag_name_keys(name for name, _ in pairs)


def tag_name_keys(names: Iterable[str]) -> dict[str, tuple[str, ...]]:
    """Return the aws:TagKeys key of a request that sets or removes these tags."""
    listed = tuple(names)
    return {"aws:tagkeys": listed} if listed else {}
