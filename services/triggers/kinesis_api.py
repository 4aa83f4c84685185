"""The operations Enable-, Disable-, Update- and DescribeKinesisStreamingDestination.

A destination is an entry in the table's settings and a hidden stream, which a worker reads (services.triggers.kinesis).
Invariant: both change in one catalog command.
"""

import re
from typing import Any, Final

import orjson

from dynamo.errors import validation
from router.operations.call import Call, NeedsCatalog, Services
from router.operations.change_table import TableChange, change_table
from router.operations.stream_specification import new_stream
from router.operations.tables import find_any
from topology.catalog.streams import StreamInfo
from topology.catalog.tables import TableInfo

PRECISION: Final = "ApproximateCreationDateTimePrecision"
# The hidden stream's consumer name is this prefix followed by the ARN of the Kinesis stream.
CONSUMER_PREFIX: Final = "kinesis "
# Beyond this number, the least recently changed destinations are dropped from the table's settings.
DESTINATIONS_LISTED_MAX: Final = 10
_SETTING: Final = "KinesisDestinations"
_STATUS: Final = "DestinationStatus"
_ARN: Final = re.compile(r"arn:aws[a-z-]*:kinesis:[a-z0-9-]+:[0-9]{12}:stream/[a-zA-Z0-9_.-]{1,128}")


def destinations_of(table: TableInfo) -> dict[str, dict[str, str]]:
    """Return the table's Kinesis destinations, keyed by the ARN of the Kinesis stream."""
    return {one["StreamArn"]: one for one in table.settings.get(_SETTING, ())}


def enable_destination(services: Services, call: Call, request: dict[str, Any]) -> None:
    """Add a destination and its hidden stream. Without `kinesis.endpoint`, the destination becomes ENABLE_FAILED."""
    arn = request["StreamArn"]
    if not _ARN.fullmatch(arn):
        raise validation(f"Invalid StreamArn: {arn} is not the ARN of a Kinesis data stream")
    precision = request.get("EnableKinesisStreamingConfiguration", {}).get(PRECISION, "MILLISECOND")
    # DynamoDB's response has this member even if the request does not.
    request = {"EnableKinesisStreamingConfiguration": {}} | request
    entry = {"StreamArn": arn, _STATUS: "ACTIVE", PRECISION: precision}

    def plan(table: TableInfo) -> TableChange:
        if any(one[_STATUS] == "ACTIVE" for one in destinations_of(table).values()):
            raise validation(
                "Table is not in a valid state to enable Kinesis Streaming Destination: "
                "EnableKinesisStreamingDestination must be DISABLED or ENABLE_FAILED to perform ENABLE operation."
            )
        if not services.has_kinesis:
            reason = "kinesis.endpoint is not set in cluster.yaml"
            return _with(table, entry | {_STATUS: "ENABLE_FAILED", "DestinationStatusDescription": reason})
        change = _with(table, entry)
        change.enable_streams.append(new_stream(services, table.name, "NEW_AND_OLD_IMAGES", CONSUMER_PREFIX + arn))
        return change

    change_table(services, call, request["TableName"], plan, lambda _, table: _response(request, table, "ENABLING"))


def disable_destination(services: Services, call: Call, request: dict[str, Any]) -> None:
    """Disable a destination. Changes that were written before this call are still delivered."""

    def plan(table: TableInfo) -> TableChange:
        change = _with(table, _active(table, request["StreamArn"], "DISABLE") | {_STATUS: "DISABLED"})
        stream = _newest_stream(services, table, request["StreamArn"])
        if stream is None or not stream.is_recording:
            # `table` came with a conflict response, and is newer than the streams in the catalog copy.
            raise NeedsCatalog
        change.disable_streams.append(stream.stream_id)
        return change

    change_table(services, call, request["TableName"], plan, lambda _, table: _response(request, table, "DISABLING"))


def update_destination(services: Services, call: Call, request: dict[str, Any]) -> None:
    precision = request.get("UpdateKinesisStreamingConfiguration", {}).get(PRECISION)
    if precision is None:
        raise validation(f"Streaming destination cannot be updated with given parameters: {PRECISION} is required")

    def plan(table: TableInfo) -> TableChange:
        entry = _active(table, request["StreamArn"], "UPDATE")
        if entry[PRECISION] == precision:
            raise validation(f"Invalid Request: Precision is already set to the desired value of {precision}")
        return _with(table, entry | {PRECISION: precision})

    change_table(services, call, request["TableName"], plan, lambda _, table: _response(request, table, "UPDATING"))


def describe_destinations(services: Services, call: Call, request: dict[str, Any]) -> None:
    table = find_any(services, call, request["TableName"])
    shown = []
    for arn, entry in destinations_of(table).items():
        stream = _newest_stream(services, table, arn)
        status = stream.status if stream is not None else ""
        shown.append(entry | {_STATUS: status} if status in ("ENABLING", "DISABLING") else entry)
    call.succeed(orjson.dumps({"TableName": table.name, "KinesisDataStreamDestinations": shown}))


def _newest_stream(services: Services, table: TableInfo, arn: str) -> StreamInfo | None:
    wanted = table.table_id, CONSUMER_PREFIX + arn
    hidden = services.copy.stream_index.hidden.values()
    return next((one for one in reversed(hidden) if (one.table_id, one.consumer) == wanted), None)


def _active(table: TableInfo, arn: str, action: str) -> dict[str, str]:
    entry = destinations_of(table).get(arn)
    if entry is None or entry[_STATUS] != "ACTIVE":
        # DynamoDB says "enable" when it refuses to disable.
        verb = "update" if action == "UPDATE" else "enable"
        raise validation(
            f"Table is not in a valid state to {verb} Kinesis Streaming Destination: "
            f"KinesisStreamingDestination must be ACTIVE to perform {action} operation."
        )
    return entry


def _with(table: TableInfo, entry: dict[str, str]) -> TableChange:
    others = [one for arn, one in destinations_of(table).items() if arn != entry["StreamArn"]]
    return TableChange(settings={**table.settings, _SETTING: [*others, entry][-DESTINATIONS_LISTED_MAX:]})


def _response(request: dict[str, Any], table: TableInfo, status: str) -> bytes:
    return orjson.dumps(request | {"TableName": table.name, _STATUS: status})
