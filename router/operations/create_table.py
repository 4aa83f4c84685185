"""CreateTable: sends one catalog command and responds when the table is ready.

The response reports CREATING, as in DynamoDB, but is held until this router's copy shows the table as ACTIVE, for at
most `timeouts.table_activation_ms`. boto3's waiter polls once immediately and then only every 20 s, so its first poll
should already succeed.
"""

from dataclasses import replace
from typing import Any, Final

import orjson

from dynamo.errors import DynamoError, internal_server_error, limit_exceeded, resource_in_use, validation
from dynamo.requests import CreateTableRequest, parse_create_table, validator_for
from dynamo.requests.throughput import PAY_PER_REQUEST
from dynamo.wording import ONE_ERROR
from router.operations.call import Call, Services
from router.operations.catalog_command import submit_command
from router.operations.change_table import info_of
from router.operations.index_messages import index_messages, key_message
from router.operations.index_updates import IN_USE
from router.operations.resource_policy import new_policy
from router.operations.stream_specification import new_stream, stream_settings
from router.operations.table_description import LAST_ON_DEMAND_MS, describe
from router.operations.tables import locate_table
from router.operations.tasks import run_as_task
from topology.catalog.tables import CREATING, SYSTEM_REGION, TableInfo, TablesByName
from wire import catalog_pb2 as pb

# The limit for the cluster's internal tables. The setting `limits.tables_max` applies only to clients' tables.
_INTERNAL_TABLES_MAX: Final = 100


def create_table(services: Services, call: Call, request: dict[str, Any]) -> None:
    region, name = locate_table(call, request["TableName"])
    if region != call.region:
        raise validation(f"{ONE_ERROR}Invalid AWS region in '{request['TableName']}'")
    # Validate again, because the name may have been extracted from an ARN.
    request = validator_for("CreateTable").validate(request | {"TableName": name})
    wanted = parse_create_table(request)
    if wanted.key_id or services.must_start_encryption:
        run_as_task("CreateTable", services, call, request)
    else:
        submit_creation(services, call, create_command(services, call.region, wanted, services.new_uuid()))


def submit_creation(services: Services, call: Call, command: pb.CreateTable) -> None:
    """Send the command to the catalog, and respond to `call` when the table is active."""

    def on_result(result: pb.CatalogResult) -> None:
        _created(services, call, result, command.name, command.uuid)

    command.has_one_router = services.is_lone_test_router
    submit_command(services, call, pb.CatalogCommand(create_table=command), on_result, on_result)


def create_command(services: Services, region: str, wanted: CreateTableRequest, uuid: str) -> pb.CreateTable:
    """Build the catalog command for a parsed CreateTable request."""
    schema = wanted.key_schema
    now_ms = services.clock.wall_ms()
    settings = dict(wanted.settings)
    if wanted.billing_mode == PAY_PER_REQUEST:
        settings[LAST_ON_DEMAND_MS] = now_ms
    if wanted.policy is not None:
        settings["ResourcePolicy"] = new_policy(wanted.policy, None, now_ms)
    streams = []
    if wanted.stream is not None:
        streams.append(new_stream(services, wanted.name, wanted.stream["StreamViewType"]))
        settings |= stream_settings(streams[0], wanted.stream)
    return pb.CreateTable(
        name=wanted.name,
        region=region,
        partition_key=key_message(schema.partition),
        sort_key=None if schema.sort is None else key_message(schema.sort),
        created_at_ms=now_ms,
        uuid=uuid,
        settings_json=orjson.dumps(settings),
        tables_max=_INTERNAL_TABLES_MAX if region == SYSTEM_REGION else services.tables_max,
        indexes=index_messages(wanted.indexes),
        streams=streams,
    )


def created_table(services: Services, result: pb.CatalogResult, name: str, uuid: str) -> TableInfo:
    """Return the table that a CreateTable command created. Raises DynamoError if the catalog rejected the command."""
    outcome = result.outcome
    # An existing table with our UUID means that an earlier attempt succeeded.
    if outcome not in (pb.CATALOG_OK, pb.CATALOG_TABLE_EXISTS) or result.table.uuid != uuid:
        raise _refusal(result, name, services.tables_max)
    return info_of(result.table)


def _created(services: Services, call: Call, result: pb.CatalogResult, name: str, uuid: str) -> None:
    table = created_table(services, result, name, uuid)
    table_id = table.table_id

    def respond(_in_time: bool) -> None:
        shown = replace(table, encryption=services.copy.tables.by_id.get(table_id, table).encryption)
        call.succeed(orjson.dumps({"TableDescription": describe(shown, services.clock.wall_ms(), "CREATING")}))

    def serves(tables: TablesByName) -> bool:
        known = tables.by_id.get(table_id)
        # If the copy includes the command but not the table, the table was already deleted, so stop waiting.
        return known.is_active if known is not None else tables.version >= result.version

    # The table exists, so the call succeeds even if the wait times out.
    deadline_s = services.clock.monotonic() + services.table_activation_ms / 1000
    services.copy.watch(serves, respond, deadline_s)


def _refusal(result: pb.CatalogResult, name: str, tables_max: int) -> DynamoError:
    if result.outcome == pb.CATALOG_TABLE_EXISTS:
        is_new = result.table.state == CREATING and not result.table.load_job_json
        return resource_in_use(f"{IN_USE}Table is being created: {name}" if is_new else f"Table already exists: {name}")
    if result.outcome == pb.CATALOG_LIMIT_EXCEEDED:
        return limit_exceeded(f"Subscriber limit exceeded: There is a limit of {tables_max} tables per subscriber")
    return internal_server_error()
