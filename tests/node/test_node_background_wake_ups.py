"""Which changes of the catalog wake up the control loop of a node that leads no partition."""

from types import SimpleNamespace

import pytest

from node.background.control_loop import ControlLoop
from simulation.base.table import GROUPS, simulated_catalog
from simulation.scripted.quiet import QuietCluster
from wire import catalog_pb2 as pb

pytestmark = pytest.mark.unit

KEY = pb.KeyAttribute(name="pk", type=pb.KEY_S)


class CountingLoop(ControlLoop):
    wake_ups = 0

    def changed(self) -> None:
        self.wake_ups += 1


def table(state: pb.TableState, **fields: object) -> pb.Catalog:
    return pb.Catalog(tables=[pb.Table(table_id=900, name="new", region="r", state=state, partition_key=KEY, **fields)])


CHANGES = {
    "a new table": (table(pb.TABLE_CREATING), False),
    "a deleted table": (table(pb.TABLE_DELETING), False),
    "a reset": (pb.Catalog(resets=1, retired_ids=[900]), False),
    "a loaded table": (table(pb.TABLE_CREATING, was_loaded=True), True),
    "an encrypted table": (table(pb.TABLE_CREATING, encryption=pb.ENCRYPTION_STARTING), True),
    "a new index": (table(pb.TABLE_ACTIVE, indexes=[{"state": pb.INDEX_CREATING}]), True),
    "a delay": (pb.Catalog(index_delay_ms=5), True),
}


@pytest.mark.parametrize(("change", "is_notable"), CHANGES.values(), ids=CHANGES.keys())
def test_irrelevant_metadata_changes_do_not_wake_the_background_task(change: pb.Catalog, is_notable: bool) -> None:
    cluster = QuietCluster()
    leaders = {cluster.leader(group).node_id for group in GROUPS}
    process = next(cluster.process(node_id) for node_id in cluster.machines if node_id not in leaders)
    control = CountingLoop(process.host, process.machine.clock, SimpleNamespace(secret_of=None), detours=None)

    def publish(version: int, addition: pb.Catalog) -> None:
        catalog = simulated_catalog()
        catalog.MergeFrom(addition)
        catalog.version, control.wake_ups = version, 0
        process.host.take_remote_catalog(catalog)
        process.host.manager.publish_catalog()

    publish(100, pb.Catalog())
    publish(101, change)
    assert (control.wake_ups, control.notable_version) == ((1, 101) if is_notable else (0, 100))
