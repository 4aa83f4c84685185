"""The simulated owner of a global table, against a scripted region."""

from types import SimpleNamespace
from typing import Any

import pytest
from jumping_clock import run_jumping

from simulation.base.world import World
from simulation.regions import owner
from testbed.workloads.port import ClientResponse, RequestOutcome
from wire import catalog_pb2 as pb

pytestmark = pytest.mark.unit


class StaleRegion:
    """A region whose catalog lists a replica in "west", but whose router is cut off and describes an older state."""

    def __init__(self, described: list[dict[str, str]], *, is_running: bool) -> None:
        members = [pb.Member(id=1, region="east", state=pb.MEMBER_ACTIVE), pb.Member(id=2, region="west")]
        self.catalog = pb.Catalog(tables=[pb.Table(global_table=pb.GlobalTable(own_id=1, members=members))])
        self.cluster = SimpleNamespace(clients=self, newest_catalog=lambda: self.catalog if self._is_running else None)
        self.updates: list[Any] = []
        self._described = described
        self._is_running = is_running

    def table(self) -> pb.Table:
        return self.catalog.tables[0] if self._is_running else pb.Table()

    async def send(
        self, _router: str, action: str, request: dict[str, Any], _timeout_s: float | None
    ) -> ClientResponse:
        if action == "UpdateTable":
            self._is_running = True
            self.updates += request["ReplicaUpdates"]
            self.catalog.tables[0].global_table.members[1].state = pb.MEMBER_LEAVING
        return ClientResponse(RequestOutcome.OK, {"Table": {"Replicas": self._described}})


@pytest.mark.parametrize("is_running", [True, False], ids=["nodes running", "nodes down"])
@pytest.mark.parametrize(
    "described", [[], [{"RegionName": "west", "ReplicaStatus": "DELETING"}]], ids=["no replica", "an earlier replica"]
)
def test_simulated_user_deletes_a_replica_despite_a_stale_table_description(
    described: list[dict[str, str]], is_running: bool
) -> None:
    east = StaleRegion(described, is_running=is_running)
    run_jumping(owner.TableOwner(World(1, None), None, {"east": east}, None)._delete("east", "west"))
    assert east.updates == [{"Delete": {"RegionName": "west"}}]
