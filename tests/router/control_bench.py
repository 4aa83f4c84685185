"""Control operations over a real catalog group that decides at once."""

from __future__ import annotations

import random
from collections.abc import Callable
from typing import Any

import orjson
from recorded_call import REGION, RecordedCall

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
from topology.catalog.state_machine import CatalogState, bootstrap_catalog
from topology.settings.capacity import CapacitySettings
from topology.settings.cluster import load_settings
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
    """A router over a catalog group that decides at once; its copy follows every change."""

    def __init__(self, level: int = LEVEL) -> None:
        self.clock = ManualClock()
        self.copy = CatalogCopy()
        self.state = CatalogState()
        self.commands: list[pb.CatalogCommand] = []
        # How many of the next commands are overtaken by a change of somebody else, and what that is.
        self.overtaken = 0
        self.overtake: Callable[[], None] = self._tag_as_somebody_else
        # If set, the next command's response is lost, and this is called before the router learns of that.
        self.after_lost_response: Callable[[], object] | None = None
        self.services = Services(
            port=self,
            capacity=Gate(self, self.copy, Meter(self.copy, CapacitySettings(), random.Random(1).random)),
            copy=self.copy,
            clock=self.clock,
            # Over a copy without partitions nothing is counted.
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
        catalog.level = level
        self.apply(pb.CatalogCommand(bootstrap=pb.Bootstrap(catalog=catalog)))

    def apply(self, command: pb.CatalogCommand) -> pb.CatalogResult:
        result = self.state.apply(command)
        self.copy.replace(self.state.catalog)
        return result

    # --- the port -----------------------------------------------------------------------------------------------

    def submit(self, pending: Pending) -> None:
        command = pb.CatalogCommand.FromString(pending.item)
        self.commands.append(command)
        if self.overtaken:
            self.overtaken -= 1
            self.overtake()
        result = self.state.apply(command)
        if (meanwhile := self.after_lost_response) is not None:
            self.after_lost_response = None
            meanwhile()
            pending.give_up(Failure.UNKNOWN)
            return
        pending.complete(data_pb2.Result(status=data_pb2.OK, item=result.SerializeToString()))
        self.copy.replace(self.state.catalog)

    def _tag_as_somebody_else(self) -> None:
        table, settings = self._settings()
        theirs = {"Key": f"theirs-{table.revision}", "Value": ""}
        self._change_as_somebody_else(settings | {"Tags": [*settings.get("Tags", []), theirs]})

    def protect_as_somebody_else(self) -> None:
        self._change_as_somebody_else(self._settings()[1] | {"DeletionProtectionEnabled": True})

    def replace_as_somebody_else(self) -> None:
        """The table is deleted, and another made under its name."""
        table, _ = self._settings()
        self.state.apply(pb.CatalogCommand(delete_table=pb.DeleteTable(name="music", region=REGION)))
        self.state.apply(pb.CatalogCommand(forget_table=pb.ForgetTable(table_id=table.table_id)))
        key = pb.KeyAttribute(name="pk", type=pb.KEY_S)
        command = pb.CreateTable(name="music", region=REGION, partition_key=key, tables_max=5, uuid="newer")
        made = self.state.apply(pb.CatalogCommand(create_table=command)).table
        self.state.apply(pb.CatalogCommand(activate_table=pb.ActivateTable(table_id=made.table_id)))

    def _settings(self) -> tuple[pb.Table, dict[str, Any]]:
        table = self.state.table_by_name(REGION, "music")
        assert table is not None
        return table, orjson.loads(table.settings_json)

    def _change_as_somebody_else(self, settings: dict[str, Any]) -> None:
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

    def _dispatch(self, name: str, body: dict[str, Any], region: str) -> RecordedCall:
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
        # Creating and deleting are held for an effect that nobody brings about here, at most so long.
        self.copy.tick(self.clock.monotonic() + 3)
        return call

    def call(self, name: str, region: str = REGION, **body: Any) -> Any:
        return self._dispatch(name, body, region).answer

    def refused(self, name: str, **body: Any) -> tuple[str, str]:
        return self._dispatch(name, body, REGION).error

    # --- tables -------------------------------------------------------------------------------------------------

    def table(self, name: str = "music", **members: Any) -> Any:
        """Make a table and let it become ACTIVE; its description."""
        description = self.call("CreateTable", **({"TableName": name} | KEYS | members))["TableDescription"]
        made = self.state.table_by_name(REGION, name)
        assert made is not None
        self.apply(pb.CatalogCommand(activate_table=pb.ActivateTable(table_id=made.table_id)))
        return description

    def describe(self, name: str = "music") -> Any:
        return self.call("DescribeTable", TableName=name)["Table"]

    def update(self, **members: Any) -> Any:
        return self.call("UpdateTable", TableName="music", **members)["TableDescription"]

    def update_refused(self, **members: Any) -> tuple[str, str]:
        return self.refused("UpdateTable", TableName="music", **members)

    def set_index(self, name: str, state: int) -> None:
        table, index = self._row(name)
        command = pb.SetIndexState(table_id=table.table_id, index_id=index.index_id, state=state)  # type: ignore[arg-type]
        assert self.apply(pb.CatalogCommand(set_index_state=command)).outcome == pb.CATALOG_OK

    def forget_index(self, name: str) -> None:
        table, index = self._row(name)
        command = pb.ForgetIndex(table_id=table.table_id, index_id=index.index_id)
        assert self.apply(pb.CatalogCommand(forget_index=command)).outcome == pb.CATALOG_OK

    def _row(self, name: str) -> tuple[pb.Table, pb.Index]:
        table = self.state.table_by_name(REGION, "music")
        assert table is not None
        return table, next(index for index in table.indexes if index.name == name)


def definitions(*names: str) -> list[dict[str, str]]:
    return [{"AttributeName": name, "AttributeType": "S"} for name in names]


def schema(text: str) -> list[dict[str, str]]:
    """`a b / c`: HASH a and b, RANGE c."""
    partition, _, sort = text.partition("/")
    roles = [*((name, "HASH") for name in partition.split()), *((name, "RANGE") for name in sort.split())]
    return [{"AttributeName": name, "KeyType": role} for name, role in roles]


ALL = {"ProjectionType": "ALL"}
UNITS = {"ReadCapacityUnits": 5, "WriteCapacityUnits": 6}
KEYS: dict[str, Any] = {
    "AttributeDefinitions": definitions("pk", "sk"),
    "KeySchema": schema("pk / sk"),
    "BillingMode": "PAY_PER_REQUEST",
}
PROVISIONED: dict[str, Any] = {"BillingMode": "PROVISIONED", "ProvisionedThroughput": UNITS}
ARN = f"arn:aws:dynamodb:{REGION}:000000000000:table/music"
MISSING_ARN = f"arn:aws:dynamodb:{REGION}:000000000000:table/missing"
INVALID = "One or more parameter values were invalid: "
VALIDATION, IN_USE, LIMIT = "ValidationException", "ResourceInUseException", "LimitExceededException"
NOT_FOUND = "ResourceNotFoundException"
STILL = "Attempt to change a resource which is still in use: "
ONE_ONLINE = "Subscriber limit exceeded: Only 1 online index can be created or deleted simultaneously per table"
WARM = {"ReadUnitsPerSecond": 12000, "WriteUnitsPerSecond": 4000, "Status": "ACTIVE"}
NO_UNITS = {"NumberOfDecreasesToday": 0, "ReadCapacityUnits": 0, "WriteCapacityUnits": 0}


def index(name: str, keys: str, **members: Any) -> dict[str, Any]:
    return {"IndexName": name, "KeySchema": schema(keys), "Projection": ALL, **members}


def creation(name: str, keys: str, *defined: str, **members: Any) -> dict[str, Any]:
    """UpdateTable members that create an index."""
    return {
        "AttributeDefinitions": definitions(*defined),
        "GlobalSecondaryIndexUpdates": [{"Create": index(name, keys, **members)}],
    }


def changes(*updates: dict[str, Any]) -> dict[str, Any]:
    return {"GlobalSecondaryIndexUpdates": list(updates)}
