"""A real catalog whose nodes change, and whose moves the test completes explicitly."""

from collections import Counter

from topology.catalog.founding import bootstrap_catalog
from topology.catalog.records import CatalogRecords
from topology.catalog.state_machine import CatalogState
from topology.placement import balance, nodes
from topology.settings.cluster import ClusterSettings
from wire import catalog_pb2 as pb
from wire.levels import LEVEL


class ChangingCatalog:
    """`zones` has one letter for each founding node: "abca" means n1 and n4 in az-a, n2 in az-b and n3 in az-c."""

    def __init__(self, zones: str = "abc", partitions: int = 6, level: int = LEVEL, host: str = "127.0.0.1") -> None:
        founders = [
            {"id": f"n{number}", "az": f"az-{zone}", "host": host, "port": 7000 + number, "metrics_port": 8000 + number}
            for number, zone in enumerate(zones, start=1)
        ]
        routers = [{"id": "r1", "az": "az-a", "http_port": 1, "metrics_port": 2}]
        settings = ClusterSettings.model_validate(
            {"nodes": founders, "routers": routers, "partitions": {"count": partitions}}
        )
        first = bootstrap_catalog(settings, "cluster")
        first.level = level
        self.state = CatalogState()
        self.state.apply(pb.CatalogCommand(bootstrap=pb.Bootstrap(catalog=first)))
        # Completed moves as (partition, new node).
        self.moved: list[tuple[int, str]] = []

    @property
    def catalog(self) -> pb.Catalog:
        return self.state.catalog

    @property
    def node_ids(self) -> set[str]:
        return {node.id for node in self.catalog.nodes}

    def add(self, zone: str, **fields: object) -> pb.CatalogResult:
        node = {"az": f"az-{zone}", "address": "127.0.0.1:9000", "disk_id": f"disk-{self.state.version}"} | fields
        return self.state.apply(pb.CatalogCommand(add_node=pb.AddNode(node=node)))

    def change(self, node_id: str, change: pb.NodeChange) -> pb.CatalogResult:
        return self.state.apply(pb.CatalogCommand(change_node=pb.ChangeNode(node_id=node_id, change=change)))

    def move(self, partition: int, *target: str) -> pb.CatalogResult:
        generation = self.catalog.partitions[partition].generation
        command = pb.MovePartition(partition=partition, target_replicas=target, if_generation=generation)
        return self.state.apply(pb.CatalogCommand(move_partition=command))

    def state_of(self, node_id: str) -> str:
        return nodes.state_name(self.catalog, nodes.find(self.catalog, node_id))

    def loads(self) -> Counter[str]:
        """The number of data replicas on each node."""
        return Counter(node_id for partition in self.catalog.partitions[1:] for node_id in partition.replicas)

    def moving(self) -> dict[int, str]:
        """The new node of each move in progress."""
        return {
            partition.id: node_id
            for partition in self.catalog.partitions
            for node_id in set(partition.target_replicas) - set(partition.replicas)
        }

    def plan(self, silent: set[str] = frozenset(), sizes: dict[int, int] | None = None, leaders_az: str = "") -> int:
        """Apply the next commands of the balancer, and return their number."""
        commands = balance.next_commands(self.catalog, self.node_ids - silent, sizes or {}, leaders_az)
        for command in commands:
            assert self.state.apply(command).outcome == pb.CATALOG_OK, command
        return len(commands)

    def complete(self, partition_id: int) -> None:
        partition = self.catalog.partitions[partition_id]
        self.moved.append((partition_id, self.moving()[partition_id]))
        done = pb.SetReplicas(
            partition=partition_id, replicas=partition.target_replicas, generation=partition.generation + 1
        )
        assert self.state.apply(pb.CatalogCommand(set_replicas=done)).outcome == pb.CATALOG_OK

    def settle(self, **options) -> None:
        """Plan and complete moves, one at a time, until nothing is left to do."""
        for _ in range(1000):
            if not self.plan(**options) and not self.moving():
                return
            receivers = list(self.moving().values())
            assert len(set(receivers)) == len(receivers) <= balance.MOVES_MAX
            if receivers:
                self.complete(min(self.moving()))
        raise AssertionError("the replicas never stop moving")


def records_of(catalog: pb.Catalog) -> CatalogRecords:
    records = CatalogRecords()
    records.load(catalog)
    records.end_update()
    return records
