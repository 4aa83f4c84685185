"""The admin port's operations on cluster-wide encryption: the encryption report and root key rotation."""

from dynamo.errors import service_unavailable, validation
from runtime.json_type import Json
from runtime.root_key import RootKey, RootKeyUnavailable
from services.archive.stores import StoreUnavailable
from services.jobs.cluster import Cluster
from services.kms.escrow import rewrap_keys
from services.kms.port import KmsUnavailable
from services.kms.root import use_root_key
from topology.status.table_status import encryption_report


async def describe_encryption(cluster: Cluster) -> Json:
    """Return the encryption report after a strong read of the catalog. Raises DynamoError."""
    await cluster.confirm()
    return encryption_report(cluster.copy.tables, cluster.settings.kms.endpoint)


async def rotate_root_key(cluster: Cluster, request: Json) -> Json:
    """Switch to the last version in the root key's file. `{"Generate": true}` appends a new version first.

    Returns `RootKeyId` and `PreviousRootKeyId`. Raises DynamoError, after which the caller retries without `Generate`.
    """
    generates = request.get("Generate", False)
    if not isinstance(generates, bool) or request.keys() - {"Generate"}:
        raise validation("The only parameter is Generate, which must be true or false")
    await cluster.confirm()
    if not (previous := cluster.copy.tables.encryption.root_key_id):
        raise validation("The cluster has no root key yet, because nothing is encrypted")
    try:
        version = await cluster.offload(next_version, cluster.root_key, previous, generates)
    except RootKeyUnavailable as error:
        raise validation(f"The root key cannot be rotated: {error}") from error
    await use_root_key(cluster, version)
    try:
        await rewrap_keys(cluster)
    except (KmsUnavailable, StoreUnavailable) as error:
        raise service_unavailable(
            f"Version {version} is in use, but KMS keys are not wrapped with it: {error}"
        ) from error
    return {"RootKeyId": version, "PreviousRootKeyId": previous}


def next_version(root_key: RootKey, in_use: str, generates: bool) -> str:
    """Return the id of the root key version to rotate to. Blocks. Raises RootKeyUnavailable."""
    versions = root_key.versions()
    if in_use not in versions:
        raise RootKeyUnavailable(f"{root_key.file.name} lacks version {in_use}, which is in use")
    return root_key.add_version() if generates else versions[-1]
