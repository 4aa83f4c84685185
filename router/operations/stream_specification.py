"""Enables and disables a table's stream, for the StreamSpecification of CreateTable and UpdateTable.

The table's settings store what DescribeTable shows: the view type while the stream is enabled, and the latest label
permanently.
"""

from typing import Any

from dynamo.errors import invalid_parameter, limit_exceeded, resource_in_use, validation
from dynamo.streams.names import IMAGES, stream_arn, stream_label
from router import limits
from router.operations.call import NeedsCatalog, Services
from router.operations.change_table import TableChange
from router.operations.index_updates import IN_USE
from topology.catalog.tables import TableInfo
from wire import catalog_pb2 as pb


def new_stream(services: Services, table_name: str, view_type: str, consumer: str = "") -> pb.Stream:
    """Build a stream for a catalog command. Raises LimitExceededException."""
    if len(services.copy.streams) >= limits.STREAMS_MAX:
        raise limit_exceeded(
            f"Subscriber limit exceeded: There is a limit of {limits.STREAMS_MAX} streams, including disabled "
            "streams whose retention period has not expired"
        )
    # The creation time is the stream's label, so it must be later than earlier streams' despite clock skew.
    earliest_ms = services.copy.stream_index.last_created_at_ms(table_name) + 1
    new_image, old_image = IMAGES[view_type]
    return pb.Stream(
        view=pb.StreamView(new_image=new_image, old_image=old_image),
        created_at_ms=max(services.clock.wall_ms(), earliest_ms),
        consumer=consumer,
    )


def stream_settings(stream: pb.Stream, wanted: dict[str, Any]) -> dict[str, Any]:
    return {"StreamSpecification": wanted, "LatestStreamLabel": stream_label(stream.created_at_ms)}


def plan_stream(services: Services, table: TableInfo, wanted: dict[str, Any], change: TableChange) -> None:
    """Add enabling or disabling the table's stream to `change`. Raises DynamoError."""
    settings = change.settings = dict(table.settings if change.settings is None else change.settings)
    if wanted["StreamEnabled"] == ("StreamSpecification" in settings):
        has = "already has an enabled stream" if wanted["StreamEnabled"] else "has no stream to disable"
        raise validation(f"Table {has}: TableName: {table.name}")
    if not wanted["StreamEnabled"] and table.global_table is not None and not table.global_table.is_strong:
        raise invalid_parameter("Disabling Stream is not allowed for a Global Table replica.")
    if table.has_unsettled_stream:
        raise resource_in_use(f"{IN_USE}A stream is being enabled or disabled: {table.name}")
    if wanted["StreamEnabled"]:
        stream = new_stream(services, table.name, wanted["StreamViewType"])
        change.enable_streams.append(stream)
        settings |= stream_settings(stream, wanted)
        return
    enabled = services.copy.streams.get(stream_arn(table.region, table.name, settings["LatestStreamLabel"]))
    if enabled is None:
        # `table` came from a conflict result, and is newer than the router's catalog copy.
        raise NeedsCatalog
    change.disable_streams.append(enabled.stream_id)
    del settings["StreamSpecification"]
