"""Looks up a resource's table, resource policy and tags in the catalog."""

import re
from dataclasses import dataclass, field
from functools import lru_cache
from typing import Final

import orjson

from access.callers import Context
from access.policy import UNREADABLE, InvalidPolicy, Policy, parse_policy
from dynamo.arns import own_account, table_arn
from router.access.needs import resource_tag_keys
from router.operations.resource_policy import SETTING
from router.operations.resources import Resource
from router.routing.catalog_copy import CatalogCopy
from topology.catalog.tables import TableInfo

POLICIES_CACHED_MAX: Final = 512
_ARN: Final = re.compile(
    r"arn:aws:dynamodb:(?P<region>[^:]*):(?P<account>[^:]*):table/(?P<name>[^/*]+)(?:/index/.*|/stream/(?P<label>.*))?",
    re.DOTALL,
)


@dataclass(frozen=True, slots=True)
class ResourceFacts:
    """The catalog's data about a resource. An index has its table's policy and tags, and a stream has its own."""

    table: TableInfo | None = None
    policy: Policy | None = None
    tags: Context = field(default_factory=dict)
    # The ARN names a table, index or stream that is not in the router's catalog copy.
    is_missing: bool = False
    # The resource is a stream whose table was deleted, along with the stream's policy and tags and the table's key.
    is_orphan: bool = False


def facts_of(copy: CatalogCopy, arn: str) -> ResourceFacts:
    """Look up a table, index or stream by ARN. Other resources, such as backups, have neither a policy nor tags."""
    parts = _ARN.fullmatch(arn)
    if parts is None or parts["account"] != own_account():
        return ResourceFacts()
    if parts["label"] is None:
        table = copy.tables.find(parts["region"], parts["name"])
    else:
        # Look the table up by id: a stream outlives its table, and another table may have the name by now.
        stream = copy.streams.get(arn)
        table = None if stream is None else copy.tables.by_id.get(stream.table_id)
        if stream is not None and table is None:
            return ResourceFacts(is_missing=True, is_orphan=True)
    if table is None:
        return ResourceFacts(is_missing=True)
    resource = Resource(table, parts["label"] or "")
    stored = resource.setting(SETTING)
    tags = resource_tag_keys((tag["Key"], tag["Value"]) for tag in resource.setting("Tags") or ())
    return ResourceFacts(table, None if stored is None else _stored_policy(stored["Policy"]), tags)


def resource_policy_warnings(copy: CatalogCopy) -> list[str]:
    """Return the warnings about the policies of all tables and streams."""
    tables = copy.tables.by_id
    arns = [table_arn(table.region, table.name) for table in tables.values()]
    arns += [arn for arn, stream in copy.streams.copy().items() if stream.table_id in tables]
    policies = ((arn, facts_of(copy, arn).policy) for arn in arns)
    return [text for arn, policy in policies if policy and (text := policy.warning(f"the resource policy of {arn}"))]


def parse_resource_policy(text: str) -> Policy:
    """Parse a resource policy from text that is known to be valid JSON. Raises InvalidPolicy."""
    return parse_policy(orjson.loads(text), "resource", "the resource policy")


@lru_cache(POLICIES_CACHED_MAX)
def _stored_policy(text: str) -> Policy:
    """Parse a stored policy, or return UNREADABLE. A cluster without an access file stores policies unvalidated."""
    try:
        return parse_resource_policy(text)
    except InvalidPolicy, orjson.JSONDecodeError:
        return UNREADABLE
