"""Control plane operations over the real catalog state machine, which applies commands immediately."""

import random
from collections.abc import Callable
from typing import Any

import orjson
from recorded_call import REGION, RecordedCall
from table_builder import GlobalIndex, LocalIndex, table_definition

from dynamo.errors import DynamoError
from dynamo.requests import validator_for
from router.capacity.gate import Gate
from router.capacity.meter import Meter
from router.operations.call import Call, NeedsCatalog, Services, WriteIds
from router.operations.control_plane import CONTROL_OPERATIONS
from router.operations.create_table import create_table
from router.operations.delete_table import delete_table
from router.operations.describe_table import describe_table
from router.operations.table_counts import TableCounts
from router.routing.catalog_copy import CatalogCopy
from router.routing.pending import Failure, Pending
from runtime.clock import ManualClock
from services.cloudwatch.feature import CLOUDWATCH
from services.triggers.feature import TRIGGERS
from topology.catalog.founding import bootstrap_catalog
from topology.catalog.state_machine import CatalogState
from topology.settings.capacity import CapacitySettings
from topology.settings.loader import load_settings
from wire import catalog_pb2 as pb
from wire import data_pb2
from wire.levels import LEVEL

CLUSTER = """\
nodes:
  - {id: n1, az: az-a, port: 7101, metrics_port: 7201}
  - {id: n2, az: az-b, port: 7102, metrics_port: 7202}
  - {id: n3, az: az-c, port: 7103, metrics_port: 7203}
routers:
  - {id: r1, az: az-a, http_port: 8000, metrics_port: 7211}
"""
RUN: dict[str, Callable[..., None]] = (
    CONTROL_OPERATIONS
    | dict(TRIGGERS.operations)
    | dict(CLOUDWATCH.operations)
    | {
        "CreateTable": create_table,
        "DeleteTable": delete_table,
        "DescribeTable": describe_table,
    }
)


class Bench:
    """A router whose catalog commands are applied immediately. Its copy of the catalog follows every change."""

    def __init__(self) -> None:
        self.clock = ManualClock()
        self.copy = CatalogCopy()
        self.state = CatalogState()
        self.commands: list[pb.CatalogCommand] = []
        # The next `conflicts_left` commands lose a race against `concurrent_change`.
        self.conflicts_left = 0
        self.concurrent_change: Callable[[], None] = self.tag_concurrently
        # If set, the next command's response is lost, and this is called before the router learns of that.
        self.after_lost_response: Callable[[], object] | None = None
        self.services = Services(
            port=self,
            capacity=Gate(self, self.copy, Meter(self.copy, CapacitySettings(), random.Random(1).random)),
            copy=self.copy,
            clock=self.clock,
            # With an empty catalog copy, no items are counted.
            table_counts=TableCounts(self, CatalogCopy(), self.clock),
            write_ids=WriteIds(b"process!"),
            new_uuid=lambda: f"uuid-{len(self.commands)}",
            table_activation_ms=2000,
            tables_max=2500,
            retry=lambda _call: None,
            run_guarded=self.run_guarded,
            run_native=lambda _name, _call, _request: None,
            write_together=lambda _actions, _token, _ended: None,
            read_together=lambda _actions, _ended: None,
        )
        catalog = bootstrap_catalog(load_settings(CLUSTER, "cluster.yaml"), "c-1")
        catalog.level = LEVEL
        self.apply(pb.CatalogCommand(bootstrap=pb.Bootstrap(catalog=catalog)))

    def apply(self, command: pb.CatalogCommand) -> pb.CatalogResult:
        result = self.state.apply(command)
        self.copy.replace(self.state.catalog)
        return result

    # --- the port -----------------------------------------------------------------------------------------------

    def submit(self, pending: Pending) -> None:
        command = pb.CatalogCommand.FromString(pending.item)
        self.commands.append(command)
        if self.conflicts_left:
            self.conflicts_left -= 1
            self.concurrent_change()
        result = self.state.apply(command)
        if (meanwhile := self.after_lost_response) is not None:
            self.after_lost_response = None
            meanwhile()
            pending.give_up(Failure.UNKNOWN)
            return
        pending.complete(data_pb2.Result(status=data_pb2.OK, item=result.SerializeToString()))
        self.copy.replace(self.state.catalog)

    def tag_concurrently(self) -> None:
        table, settings = self._settings()
        theirs = {"Key": f"theirs-{table.revision}", "Value": ""}
        self._change_concurrently(settings | {"Tags": [*settings.get("Tags", []), theirs]})

    def protect_concurrently(self) -> None:
        self._change_concurrently(self._settings()[1] | {"DeletionProtectionEnabled": True})

    def replace_concurrently(self) -> None:
        """Delete the table and create another with the same name."""
        table, _ = self._settings()
        self.state.apply(pb.CatalogCommand(delete_table=pb.DeleteTable(name="music", region=REGION)))
        self.state.apply(pb.CatalogCommand(forget_table=pb.ForgetTable(table_id=table.table_id)))
        key = pb.KeyAttribute(name="pk", type=pb.KEY_S)
        command = pb.CreateTable(name="music", region=REGION, partition_key=key, tables_max=5, uuid="newer")
        created = self.state.apply(pb.CatalogCommand(create_table=command)).table
        self.state.apply(pb.CatalogCommand(activate_table=pb.ActivateTable(table_id=created.table_id)))

    def _settings(self) -> tuple[pb.Table, dict[str, Any]]:
        table = self.state.table_by_name(REGION, "music")
        assert table is not None
        return table, orjson.loads(table.settings_json)

    def _change_concurrently(self, settings: dict[str, Any]) -> None:
        table, _ = self._settings()
        change = pb.ChangeTable(
            table_id=table.table_id, if_revision=table.revision, settings_json=orjson.dumps(settings)
        )
        assert self.state.apply(pb.CatalogCommand(change_table=change)).outcome == pb.CATALOG_OK

    def new_deadline_s(self) -> float:
        return self.clock.monotonic() + 3

    def run_guarded(self, call: Call, work: Callable[[], None]) -> None:
        try:
            work()
        except DynamoError as error:
            call.fail(error)

    # --- requests -----------------------------------------------------------------------------------------------

    def call(self, name: str, region: str = REGION, **body: Any) -> Any:
        """Run an operation, and return its response or raise its error."""
        call = RecordedCall(name, region=region)
        try:
            request = validator_for(name).validate(orjson.loads(orjson.dumps(body)))
            try:
                RUN[name](self.services, call, request)
            except NeedsCatalog:
                call.catalog_confirmed = True
                self.copy.replace(self.state.catalog)
                RUN[name](self.services, call, request)
        except DynamoError as error:
            call.fail(error)
        # CreateTable and DeleteTable wait for the nodes. There are none here, so let that wait time out.
        self.copy.tick(self.clock.monotonic() + 3)
        return call.response

    # --- tables -------------------------------------------------------------------------------------------------

    def create_table(self, *indexes: GlobalIndex | LocalIndex, name: str = "music", **members: Any) -> Any:
        """Create a table with the key `pk, sk`, and activate it. Returns the description in CreateTable's response."""
        description = self.call("CreateTable", **table_definition(name, KEY, *indexes, **members))["TableDescription"]
        created = self.state.table_by_name(REGION, name)
        assert created is not None
        self.apply(pb.CatalogCommand(activate_table=pb.ActivateTable(table_id=created.table_id)))
        return description

    def describe(self, name: str = "music") -> Any:
        return self.call("DescribeTable", TableName=name)["Table"]

    def update(self, **members: Any) -> Any:
        return self.call("UpdateTable", TableName="music", **members)["TableDescription"]

    def set_index_state(self, name: str, state: int) -> None:
        table, index = self._find_index(name)
        command = pb.SetIndexState(table_id=table.table_id, index_id=index.index_id, state=state)  # type: ignore[arg-type]
        assert self.apply(pb.CatalogCommand(set_index_state=command)).outcome == pb.CATALOG_OK

    def forget_index(self, name: str) -> None:
        table, index = self._find_index(name)
        command = pb.ForgetIndex(table_id=table.table_id, index_id=index.index_id)
        assert self.apply(pb.CatalogCommand(forget_index=command)).outcome == pb.CATALOG_OK

    def _find_index(self, name: str) -> tuple[pb.Table, pb.Index]:
        table = self.state.table_by_name(REGION, "music")
        assert table is not None
        return table, next(index for index in table.indexes if index.name == name)


KEY = "pk, sk"
UNITS = {"ReadCapacityUnits": 5, "WriteCapacityUnits": 6}
PROVISIONED: dict[str, Any] = {"BillingMode": "PROVISIONED", "ProvisionedThroughput": UNITS}
ARN = f"arn:aws:dynamodb:{REGION}:000000000000:table/music"
MISSING_ARN = f"arn:aws:dynamodb:{REGION}:000000000000:table/missing"
INVALID = "One or more parameter values were invalid: "
VALIDATION, IN_USE, LIMIT = "ValidationException", "ResourceInUseException", "LimitExceededException"
NOT_FOUND = "ResourceNotFoundException"
STILL_IN_USE = "Attempt to change a resource which is still in use: "
ONE_INDEX_AT_A_TIME = (
    "Subscriber limit exceeded: Only 1 online index can be created or deleted simultaneously per table"
)
WARM = {"ReadUnitsPerSecond": 12000, "WriteUnitsPerSecond": 4000, "Status": "ACTIVE"}
NO_UNITS = {"NumberOfDecreasesToday": 0, "ReadCapacityUnits": 0, "WriteCapacityUnits": 0}


def index_updates(*updates: dict[str, Any]) -> dict[str, Any]:
    return {"GlobalSecondaryIndexUpdates": list(updates)}
