"""Encryption for the console's page, `trizone encryption`, `trizone status` and `trizone doctor`.

Invariant: the root key is only read in a cluster that has encrypted something.
"""

import orjson

from console.loop_bridge import LoopBridge
from runtime.json_type import Json
from runtime.root_key import RootKeyUnavailable
from services.encryption.admin_api import describe_encryption, rotate_root_key
from services.jobs.cluster import Cluster


async def with_own_key(cluster: Cluster, report: Json) -> Json:
    """Add this router's `RootKeyFile` and `RouterProblem` (empty if there is none) to an encryption report."""
    version, path, problem = report["RootKeyId"], cluster.root_key.file.name, ""
    try:
        # The router may still have the key in memory, but it would not have it after a restart.
        if version and version not in await cluster.offload(cluster.root_key.versions):
            problem = f"the root key {path} lacks version {version}, which the cluster uses"
    except RootKeyUnavailable as error:
        problem = str(error)
    if cluster.settings.security.encryption == "all" and not report["EncryptsAll"]:
        problem = problem or "`security.encryption: all` is not in effect yet; see encryption_not_started in its log"
    return report | {"RootKeyFile": path, "RouterProblem": problem}


class EncryptionBridge(LoopBridge):
    """Serves the encryption endpoints. Every method can raise Refusal."""

    def report(self) -> bytes:
        return orjson.dumps(self._run(self._report()))

    async def _report(self) -> Json:
        return await with_own_key(self._cluster, await describe_encryption(self._cluster))

    def rotate(self, request: Json) -> bytes:
        return orjson.dumps(self._run(rotate_root_key(self._cluster, request)))
