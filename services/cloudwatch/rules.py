"""The contributor insights rules of tables and global indexes, and how they are stored. Pure.

Invariant: the rules are stored in one table setting, keyed by the id of the table or index. Backups and replicas do not
inherit the rules, because they copy only a fixed list of settings. Nor does a recreated index, because it has a new id.
"""

from collections.abc import Iterator
from dataclasses import asdict, dataclass
from typing import Any, Final, NamedTuple

from services.capacity.tallies import key_names
from services.cloudwatch.resources import Resource, resources_of, tables_in
from topology.catalog.tables import TablesByName

SETTING: Final = "ContributorInsights"
ALL_KEYS: Final = "ACCESSED_AND_THROTTLED_KEYS"
THROTTLED_KEYS: Final = "THROTTLED_KEYS"
NAME_CHARACTERS_MAX: Final = 128
# The length to which the names of the table and the index are cut if the rule's name would be too long.
_PART_CHARACTERS_MAX: Final = 40


@dataclass(frozen=True, slots=True)
class Insights:
    # 0 if the state has never changed.
    updated_ms: int = 0
    # When the rules for accessed keys and for throttled keys were created, or 0 if they do not exist.
    accessed_ms: int = 0
    throttled_ms: int = 0

    @property
    def mode(self) -> str | None:
        """The ContributorInsightsMode, or None while insights are disabled."""
        return ALL_KEYS if self.accessed_ms else THROTTLED_KEYS if self.throttled_ms else None


class Rule(NamedTuple):
    resource: Resource
    # Whether the rule ranks full primary keys rather than partition keys.
    has_sort_key: bool
    # Whether the rule counts throttled events rather than consumed units.
    is_throttled: bool
    created_ms: int

    @property
    def name(self) -> str:
        kind = f"{'SK' if self.has_sort_key else 'PK'}{'T' if self.is_throttled else 'C'}"
        start, end = f"DynamoDBContributorInsights-{kind}-", f"-{self.created_ms}"
        parts = [name for name in self.resource.names if name]
        if len(start + "-".join(parts) + end) > NAME_CHARACTERS_MAX:
            parts = [name[:_PART_CHARACTERS_MAX] for name in parts]
        return start + "-".join(parts) + end

    @property
    def keys(self) -> dict[str, str]:
        """The names of the attributes that identify a contributor, keyed by their labels in a report."""
        partition, sort = key_names(*self.resource)
        roles = (("PartitionKey", partition), ("SortKey", sort if self.has_sort_key else ()))
        # The key of a global index can have several attributes in each role.
        return {
            f"{role}{number if number > 1 else ''}": name
            for role, names in roles
            for number, name in enumerate(names, start=1)
        }


def insights_of(resource: Resource) -> Insights:
    return Insights(**resource.table.settings.get(SETTING, {}).get(str(resource.resource_id), {}))


def settings_with(resource: Resource, mode: str | None, now_ms: int) -> dict[str, Any]:
    """Return the table's settings with Contributor Insights for `resource` set to `mode`, or disabled by None.

    A rule that exists in both the old and the new mode keeps its creation time, which is part of its name.
    """
    states = {one.resource_id: insights_of(one) for one in resources_of(resource.table)}
    # The time is part of a rule's name, which must be unique even if it was shortened.
    now_ms = max(now_ms, *(state.updated_ms + 1 for state in states.values()))
    old = states[resource.resource_id]
    states[resource.resource_id] = Insights(
        updated_ms=now_ms,
        accessed_ms=(old.accessed_ms or now_ms) if mode == ALL_KEYS else 0,
        throttled_ms=(old.throttled_ms or now_ms) if mode else 0,
    )
    stored = {str(resource_id): asdict(state) for resource_id, state in states.items() if state.updated_ms}
    return resource.table.settings | {SETTING: stored}


def rules_of(resource: Resource) -> list[Rule]:
    state = insights_of(resource)
    return [
        Rule(resource, has_sort_key, is_throttled, created_ms)
        for is_throttled, created_ms in ((False, state.accessed_ms), (True, state.throttled_ms))
        for has_sort_key in ((False, True) if key_names(*resource)[1] else (False,))
        if created_ms
    ]


def enabled_in(tables: TablesByName, region: str) -> Iterator[Resource]:
    """Yield the region's resources that have contributor insights enabled, in name order."""
    for table in tables_in(tables, region):
        if SETTING in table.settings:
            yield from (resource for resource in resources_of(table) if insights_of(resource).mode)


def rules_in(tables: TablesByName, region: str) -> dict[str, Rule]:
    return {rule.name: rule for resource in enabled_in(tables, region) for rule in rules_of(resource)}
