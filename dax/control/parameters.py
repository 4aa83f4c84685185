"""The stored configuration of DAX: parameter groups, the group in use, and the cluster's description and tags.

Invariants: the configuration is one inactive record in the jobs table, and every change is conditional on the revision
that was read, so the group in use always exists. Reading creates nothing. Every coroutine raises DynamoError when the
cluster does not respond.
"""

from collections.abc import Callable
from dataclasses import asdict, dataclass, field, replace
from typing import Final

from dynamo.errors import service_unavailable
from services.jobs.table import Job, JobTable
from topology.base.job_kinds import DAX_CONFIGURATION
from topology.settings.dax import DaxSettings

DEFAULT_GROUP: Final = "default.dax1.0"
_RECORD_ID: Final = "cluster"
_CHANGE_ATTEMPTS_MAX: Final = 20


@dataclass(frozen=True, slots=True)
class ParameterGroup:
    """A DAX parameter group. The field names are stored and must not change."""

    description: str = ""
    # None: the value in cluster.yaml applies.
    item_ttl_ms: int | None = None
    query_ttl_ms: int | None = None

    def ttls(self, settings: DaxSettings) -> tuple[int, int]:
        """The TTLs of the item cache and the query cache, in milliseconds."""
        return (
            settings.item_ttl_ms if self.item_ttl_ms is None else self.item_ttl_ms,
            settings.query_ttl_ms if self.query_ttl_ms is None else self.query_ttl_ms,
        )

    def with_ttls(self, item_ttl_ms: int | None, query_ttl_ms: int | None) -> ParameterGroup:
        """Return a copy with new TTLs. None leaves a TTL unchanged."""
        return replace(
            self,
            item_ttl_ms=self.item_ttl_ms if item_ttl_ms is None else item_ttl_ms,
            query_ttl_ms=self.query_ttl_ms if query_ttl_ms is None else query_ttl_ms,
        )


@dataclass(frozen=True, slots=True)
class Configuration:
    """The settings that the management API can change. The field names are stored and must not change."""

    # By name, without the default group.
    groups: dict[str, ParameterGroup] = field(default_factory=dict)
    group_in_use: str = DEFAULT_GROUP
    description: str = ""
    maintenance_window: str = ""
    tags: dict[str, str] = field(default_factory=dict)

    @property
    def all_groups(self) -> dict[str, ParameterGroup]:
        """All groups by name, including the default group."""
        return {DEFAULT_GROUP: ParameterGroup("Default parameter group for dax1.0")} | self.groups

    def ttls(self, settings: DaxSettings) -> tuple[int, int]:
        """Return the item TTL and the query TTL of the group in use, in milliseconds."""
        return self.all_groups[self.group_in_use].ttls(settings)


def _configuration_of(record: Job | None) -> Configuration:
    if record is None:
        return Configuration()
    stored = {name: value for name, value in record.spec.items() if name in Configuration.__dataclass_fields__}
    groups = {
        name: ParameterGroup(group["description"], group["item_ttl_ms"], group["query_ttl_ms"])
        for name, group in stored["groups"].items()
    }
    return Configuration(**{**stored, "groups": groups})


async def read_configuration(jobs: JobTable) -> Configuration:
    return _configuration_of(await jobs.get(DAX_CONFIGURATION, _RECORD_ID))


async def change_configuration(jobs: JobTable, change: Callable[[Configuration], Configuration]) -> Configuration:
    """Apply `change` to the latest configuration, store the result and return it. `change` may raise to abort."""
    for _ in range(_CHANGE_ATTEMPTS_MAX):
        record = await jobs.get(DAX_CONFIGURATION, _RECORD_ID)
        changed = change(_configuration_of(record))
        if record is None:
            if await jobs.put(Job(DAX_CONFIGURATION, _RECORD_ID, asdict(changed), is_active=False)):
                return changed
        else:
            update = {"spec": record.spec | asdict(changed), "revision": record.revision + 1}
            if await jobs.update(record, update, same=("revision",)) is not None:
                return changed
    raise service_unavailable("The DAX configuration is being changed by too many requests")


async def forget_configuration(jobs: JobTable) -> bool:
    """Delete the stored configuration, which restores the defaults. Returns whether there was one."""
    record = await jobs.get(DAX_CONFIGURATION, _RECORD_ID)
    if record is not None:
        await jobs.discard(record)
    return record is not None


async def effective_ttls(jobs: JobTable, settings: DaxSettings) -> tuple[int, int]:
    """Return the TTLs of the item cache and the query cache in milliseconds, from the parameter group in use."""
    return (await read_configuration(jobs)).ttls(settings)
