"""Activates a version of the root key. This must happen before the cluster encrypts anything."""

from typing import Final

from dynamo.errors import service_unavailable, validation
from runtime.root_key import RootKeyUnavailable
from services.jobs.cluster import Cluster
from topology.catalog.tables import SYSTEM_REGION
from wire import catalog_pb2 as pb

# The catalog's leader waits a few seconds for nodes that are down.
_WAIT_MS: Final = 8_000


async def start_encryption(cluster: Cluster) -> str:
    """Start encrypting the logs, the catalog and the jobs table, and return the active root key version.

    The first call creates the root key if there is none. Also applies `security.encryption: all`. Raises DynamoError.
    """
    encrypts_all = cluster.settings.security.encryption == "all"
    await cluster.confirm()
    current = cluster.copy.tables.encryption
    if not current.root_key_id or (encrypts_all and not current.encrypts_all):
        try:
            version = current.root_key_id or await cluster.offload(cluster.root_key.create)
        except RootKeyUnavailable as error:
            raise validation(f"Encryption is not available: {error}") from error
        await use_root_key(cluster, version)

    def are_jobs_encrypted() -> bool:
        tables = cluster.copy.tables.by_id.values()
        return all(table.encryption != pb.ENCRYPTION_STARTING for table in tables if table.region == SYSTEM_REGION)

    await cluster.wait_for(are_jobs_encrypted, _WAIT_MS)
    if not are_jobs_encrypted():
        raise service_unavailable("Encryption has not started yet, because a partition has no leader")
    return cluster.copy.tables.encryption.root_key_id


async def use_root_key(cluster: Cluster, version: str) -> None:
    """Activate a root key version, once every running node has confirmed that it has it. Raises DynamoError."""
    request = pb.RequestEncryption(root_key_id=version, encrypts_all=cluster.settings.security.encryption == "all")
    result = await cluster.command(pb.CatalogCommand(request_encryption=request))

    def is_decided() -> bool:
        return cluster.copy.version >= result.version and not cluster.copy.tables.encryption.HasField("request")

    await cluster.wait_for(is_decided, _WAIT_MS)
    if not is_decided():
        raise service_unavailable("The nodes have not confirmed the root key yet")
    if lacking := cluster.copy.tables.encryption.nodes_without_key:
        raise validation(
            f"Encryption is not available: the root key {cluster.root_key.file.name} (version {version}) is missing on "
            f"{', '.join(lacking)}. Every node and router needs the same file (security.root_key_file)"
        )
    outcome = cluster.copy.tables.encryption
    if outcome.root_key_id != version or (request.encrypts_all and not outcome.encrypts_all):
        raise service_unavailable("Another router changed the cluster's encryption at the same time")
