"""The schema of workload files, and a loader that reports each error with its line number.

Invariant: any workload that loads can be run, because impossible settings are rejected here.
"""

from pathlib import Path
from typing import Annotated, Any, Literal

from pydantic import Field, ValidationError

from runtime.files import read_limited
from topology.settings.error_messages import model_error_reason
from topology.settings.values import Section
from topology.settings.yaml_lines import Document, InvalidFile, Problem, parse

FOLDER = Path(__file__).with_name("workloads")
RECORDS_MAX = 100_000_000
# DynamoDB's limits on the items in one BatchGetItem and one BatchWriteItem request.
BATCH_GET_MAX, BATCH_WRITE_MAX = 100, 25

Weight = Annotated[float, Field(ge=0, le=1_000_000)]
Share = Annotated[float, Field(ge=0, le=1)]
HotItems = Annotated[float, Field(gt=0, le=1)]
Units = Annotated[int, Field(ge=1, le=1_000_000_000)]


class Keys(Section):
    """How operations choose their items."""

    distribution: Literal["uniform", "zipfian", "latest", "hotspot", "hotkey"] = "zipfian"
    # With hotspot, the fraction hot_items of the items receives the fraction hot_operations of the operations.
    # With hotkey, a single item receives them.
    hot_items: HotItems = 0.2
    hot_operations: Share = 0.8
    # Values of hot_items to step through, each for an equal part of the run. The report shows the effect of contention.
    hot_items_steps: Annotated[tuple[HotItems, ...], Field(max_length=50)] = ()


class Fields(Section):
    """The non-key attributes of each item."""

    count: Annotated[int, Field(ge=1, le=100)] = 10
    # The minimum leaves room for the prefix that --verify checks.
    bytes: Annotated[int, Field(ge=16, le=10_000)] = 100


class Operations(Section):
    """The relative frequency of each operation."""

    read: Weight = 0
    update: Weight = 0
    insert: Weight = 0
    read_modify_write: Weight = 0
    query: Weight = 0
    conditional_update: Weight = 0
    batch_get: Weight = 0
    batch_write: Weight = 0
    transfer: Weight = 0
    transact_get: Weight = 0


class TableOptions(Section):
    """The capacity of the table that a run creates."""

    billing: Literal["on_demand", "provisioned"] = "on_demand"
    # Provisioned throughput, or the maximum throughput of an on-demand table.
    read_units: Units | None = None
    write_units: Units | None = None
    # Switch throttling on for the table once its initial items are written.
    throttling: bool = False

    def create_members(self) -> dict[str, Any]:
        """Return the CreateTable parameters that set this capacity."""
        if self.billing == "provisioned":
            units = {"ReadCapacityUnits": self.read_units, "WriteCapacityUnits": self.write_units}
            return {"BillingMode": "PROVISIONED", "ProvisionedThroughput": units}
        limits = {"MaxReadRequestUnits": self.read_units, "MaxWriteRequestUnits": self.write_units}
        given = {name: units for name, units in limits.items() if units}
        return {"BillingMode": "PAY_PER_REQUEST"} | ({"OnDemandThroughput": given} if given else {})


class Workload(Section):
    name: Annotated[str, Field(pattern=r"^[a-z0-9][a-z0-9-]{0,39}$")]
    about: Annotated[str, Field(max_length=400)] = ""
    # The number of items that are written before the run.
    records: Annotated[int, Field(ge=1, le=RECORDS_MAX)] = 10_000
    # If above 1, the table has a sort key and queries return several items.
    items_per_partition: Annotated[int, Field(ge=1, le=1_000_000)] = 1
    # The fraction of reads, queries and batch reads that are strongly consistent.
    consistent: Share = 0
    keys: Keys = Keys()
    fields: Fields = Fields()
    table: TableOptions = TableOptions()
    operations: Operations
    # The limit of each query is a random number from 1 to this value.
    query_items: Annotated[int, Field(ge=1, le=1000)] = 100
    batch_get_items: Annotated[int, Field(ge=1, le=BATCH_GET_MAX)] = 25
    batch_write_items: Annotated[int, Field(ge=1, le=BATCH_WRITE_MAX)] = 25

    @property
    def weights(self) -> dict[str, float]:
        return {name: weight for name, weight in self.operations.model_dump().items() if weight > 0}

    @property
    def has_accounts(self) -> bool:
        """Whether the workload includes transfers, so that its items need a balance."""
        return self.operations.transfer > 0


class WorkloadError(InvalidFile):
    """An invalid workload file."""


def load(text: str | bytes, source: str) -> Workload:
    """Parse and validate a workload. `source` is the file name shown in errors. Raises WorkloadError."""
    document = parse(text)
    problems = list(document.problems)
    if not isinstance(document.value, dict):
        problems = problems or [Problem(1, (), "expected a mapping of name, records, keys, operations")]
        raise WorkloadError(source, problems)
    # An empty section, such as a bare `keys:`, selects the defaults.
    optional = ("keys", "fields", "table")
    given: dict[str, Any] = {
        key: {} if part is None and key in optional else part for key, part in document.value.items()
    }
    workload = None
    try:
        workload = Workload.model_validate(given)
    except ValidationError as error:
        for details in error.errors(include_url=False):
            path = details["loc"]
            problems.append(Problem(document.line_of(path), path, model_error_reason(Workload, details)))
    if workload is not None:
        problems += _relations(document, workload)
    if workload is None or problems:
        raise WorkloadError(source, problems)
    return workload


def _relations(document: Document, workload: Workload) -> list[Problem]:
    found = []
    if not workload.weights:
        found.append(("operations", "at least one operation must have a weight above 0"))
    if workload.operations.query and workload.items_per_partition == 1:
        found.append(("operations", "queries require a sort key; set items_per_partition above 1"))
    if workload.records < 2 and (workload.operations.transfer or workload.operations.transact_get):
        found.append(("records", "must be at least 2, because each transaction uses two items"))
    if workload.keys.hot_items_steps and workload.keys.distribution != "hotspot":
        found.append(("keys", "hot_items_steps requires the hotspot distribution"))
    table = workload.table
    if table.billing == "provisioned" and not (table.read_units and table.write_units):
        found.append(("table", "provisioned billing requires read_units and write_units"))
    return [Problem(document.line_of((key,)), (key,), reason) for key, reason in found]


def load_file(path: Path) -> Workload:
    """Read and validate a workload file. Raises WorkloadError or OSError."""
    return load(read_limited(path), str(path))


def names() -> list[str]:
    return sorted(path.stem for path in FOLDER.glob("*.yaml"))
