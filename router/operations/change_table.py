"""Changes an existing table, with optimistic concurrency control.

A change is planned from the router's copy of the table and sent with that copy's revision. The catalog accepts it only
at that revision, so concurrent changes never overwrite each other, and the loser plans again from the newer table. An
error that depends on the table is returned only after a catalog read that began after the request arrived.
"""

from collections.abc import Callable
from dataclasses import dataclass, field
from functools import partial
from typing import Any, Final

import orjson

from dynamo.errors import DynamoError, internal_server_error, resource_in_use, resource_not_found
from router import limits
from router.operations.call import Call, NeedsCatalog, Services
from router.operations.catalog_command import submit_command
from router.operations.items import failure_error
from router.operations.replicas.table_settings import with_shared_change
from router.operations.tables import check_key, denied, find_any
from router.routing.pending import Failure
from topology.catalog.table_changes import CHANGE_IDS_MAX
from topology.catalog.tables import CREATING, DELETING, TableInfo, TablesByName, tables_of
from wire import catalog_pb2 as pb

# The settings that affect authorization. See router.access.resources.
_ACCESS_SETTINGS: Final = ("ResourcePolicy", "Tags", "StreamSettings")


@dataclass(slots=True)
class TableChange:
    """A planned change. `settings` replaces the table's settings, and `index_settings` those of indexes, by ID."""

    settings: dict[str, Any] | None = None
    add_indexes: list[pb.Index] = field(default_factory=list)
    delete_indexes: list[int] = field(default_factory=list)
    index_settings: dict[int, dict[str, Any]] = field(default_factory=dict)
    enable_streams: list[pb.Stream] = field(default_factory=list)
    disable_streams: list[int] = field(default_factory=list)
    # If None, a global table's shared settings are derived from this change, so that the other regions apply it too.
    global_table: pb.GlobalTable | None = None
    # None leaves the KMS key unchanged. An empty message removes it.
    key: pb.TableKey | None = field(default=None, repr=False)
    # Encrypts the table even if it has no KMS key.
    is_encrypted: bool = False


# Plans a change from the current table, or returns None if nothing needs to change. Raises DynamoError.
ChangePlanner = Callable[[TableInfo], TableChange | None]
# Builds the response JSON from the table before and after the change.
RenderResponse = Callable[[TableInfo, TableInfo], bytes]


def change_table(
    services: Services,
    call: Call,
    given: str,
    plan: ChangePlanner,
    render: RenderResponse,
    not_found: DynamoError | None = None,
) -> None:
    """Change the table with the name or ARN `given`, and respond once this router's catalog copy shows the change.

    Raises ResourceNotFoundException (or `not_found`), ResourceInUseException and whatever `plan` raises.
    """
    table = find_any(services, call, given, not_found)
    _ChangeRun(services, call, plan, render).begin(table)


def still_in_use(state: pb.TableState, name: str) -> DynamoError:
    """Return the ResourceInUseException for a table that is being created, updated or deleted."""
    doing = {CREATING: "created", DELETING: "deleted"}.get(state, "updated")
    return resource_in_use(f"Attempt to change a resource which is still in use: Table is being {doing}: {name}")


def info_of(table: pb.Table) -> TableInfo:
    (info,) = tables_of(pb.Catalog(tables=[table])).by_id.values()
    return info


def newer_table(call: Call, table: TableInfo, conflict: pb.CatalogResult) -> TableInfo:
    """Return the current version of `table` from a conflict result, for another attempt.

    Raises NeedsCatalog to force a new authorization if the table was recreated or its access settings changed.
    Otherwise the call could overwrite a new policy that denies it.
    """
    newer = info_of(conflict.table)
    if call.caller.is_checked and (
        newer.table_id != table.table_id
        or any(newer.settings.get(name) != table.settings.get(name) for name in _ACCESS_SETTINGS)
    ):
        raise NeedsCatalog
    return newer


class _ChangeRun:
    """One table change in flight, including its retries after conflicts."""

    def __init__(self, services: Services, call: Call, plan: ChangePlanner, render: RenderResponse) -> None:
        self._services = services
        self._call = call
        self._plan = plan
        self._render = render
        self._attempts_left = limits.TABLE_CHANGE_ATTEMPTS_MAX

    def begin(self, table: TableInfo) -> None:
        try:
            change = self._changes(table)
        except DynamoError as error:
            raise denied(self._call, error) from error
        self._send(table, change)

    def _changes(self, table: TableInfo) -> TableChange | None:
        if not table.is_active:
            raise still_in_use(table.state, table.name)
        change = self._plan(table)
        if (
            change is not None
            and table.archival >= pb.ARCHIVAL_DROPPING
            and (change.add_indexes or change.enable_streams)
        ):
            check_key(table)
        return change

    def _send(self, table: TableInfo, change: TableChange | None) -> None:
        if change is None:
            self._call.succeed(self._render(table, table))
            return
        command = pb.CatalogCommand(
            change_table=pb.ChangeTable(
                table_id=table.table_id,
                if_revision=table.revision,
                settings_json=b"" if change.settings is None else orjson.dumps(change.settings),
                add_indexes=change.add_indexes,
                delete_indexes=change.delete_indexes,
                enable_streams=change.enable_streams,
                disable_streams=change.disable_streams,
                global_table=change.global_table,
                key=change.key,
                is_encrypted=change.is_encrypted,
                index_settings=[
                    pb.IndexSettings(index_id=index_id, settings_json=orjson.dumps(settings))
                    for index_id, settings in change.index_settings.items()
                ],
            )
        )
        if change.global_table is None and table.global_table is not None:
            group = with_shared_change(table, table.global_table, command.change_table, self._services.clock.wall_ms())
            command.change_table.global_table.CopyFrom(group)
        command.change_table.change_id = self._services.write_ids.next()
        on_retry_result = partial(self._handle_retry_result, table=table)
        submit_command(self._services, self._call, command, partial(self._handle_result, table=table), on_retry_result)

    def _handle_retry_result(self, result: pb.CatalogResult, table: TableInfo) -> None:
        """A refusal proves that the earlier attempt had no effect only if the table would still list its id."""
        is_forgotten = not result.HasField("table") or result.table.revision - table.revision > CHANGE_IDS_MAX
        if is_forgotten and result.outcome != pb.CATALOG_OK:
            raise failure_error(Failure.UNKNOWN)
        self._handle_result(result, table)

    def _handle_result(self, result: pb.CatalogResult, table: TableInfo) -> None:
        match result.outcome:
            case pb.CATALOG_OK:
                self._finish(result, table)
            case pb.CATALOG_CONFLICT if self._attempts_left:
                self._attempts_left -= 1
                newer = newer_table(self._call, table, result)
                self._send(newer, self._changes(newer))
            case pb.CATALOG_CONFLICT | pb.CATALOG_TABLE_NOT_ACTIVE:
                raise still_in_use(result.table.state, table.name)
            case pb.CATALOG_TABLE_NOT_FOUND:
                raise resource_not_found(f"Requested resource not found: Table: {table.name} not found")
            case _:
                raise internal_server_error()

    def _finish(self, result: pb.CatalogResult, table: TableInfo) -> None:
        body = self._render(table, info_of(result.table))
        # The change is committed, so the response is the same even if the wait times out.
        deadline_s = self._services.clock.monotonic() + self._services.table_activation_ms / 1000

        def is_visible(tables: TablesByName) -> bool:
            # Also wait for the stream: even clients that do not wait for ACTIVE expect it to contain their next write.
            known = tables.by_id.get(table.table_id)
            return tables.version >= result.version and not (known is not None and known.has_unsettled_stream)

        self._services.copy.watch(is_visible, lambda _in_time: self._call.succeed(body), deadline_s)
