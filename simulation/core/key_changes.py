"""Enables encryption in a cluster without routers, by proposing the catalog command that a router would send."""

from functools import partial

from runtime.root_key import RootKey
from simulation.cluster.assembly import Cluster
from simulation.safety.transactions import leaders_of
from topology.placement.assignment import CATALOG_PARTITION
from wire import catalog_pb2 as pb
from wire import log_pb2

_RETRY_S = 0.5


def encrypt_all(cluster: Cluster, until_s: float) -> None:
    """Request encryption of all tables, and retry until the cluster has a root key or `until_s` is reached."""
    world, leader = cluster.world, leaders_of(cluster.machines).get(CATALOG_PARTITION)
    if world.now >= until_s or (cluster.newest_catalog() or pb.Catalog()).encryption.root_key_id:
        return
    world.at(_RETRY_S, partial(encrypt_all, cluster, until_s))
    if leader is not None and not leader.is_paused:
        version = RootKey(cluster.root_key_file, world.random_stream("root key").randbytes).create()
        command = pb.CatalogCommand(request_encryption=pb.RequestEncryption(root_key_id=version, encrypts_all=True))

        def propose() -> None:
            leader.host.replicas[CATALOG_PARTITION].propose_own(log_pb2.LogEntry(catalog_commands=[command]))
            leader.host.wake(CATALOG_PARTITION)

        world.trace_event("encryption is enabled")
        leader.post(propose)
