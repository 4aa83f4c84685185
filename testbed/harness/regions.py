"""One real cluster per region, connected in the same way as by `trizone up --regions`."""

import secrets
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any

from local.settings.region_layout import connected
from local.settings.security import SECURITY_DIRECTORY
from testbed.harness.cluster import LocalCluster
from testbed.harness.settings import Overrides, Secure


class LocalRegions:
    """The clusters of several regions, as `regions[name]`. The invariants of testbed.harness.cluster apply."""

    def __init__(
        self,
        folder: Path,
        names: Sequence[str],
        *,
        routers: int = 1,
        overrides: Overrides | None = None,
        secure: Secure = False,
        access: str = "",
    ) -> None:
        """Configure the clusters without starting them. `overrides` apply to all, and may have a `regions` section."""
        self.clusters = {
            name: LocalCluster(
                folder / name,
                routers=routers,
                overrides=overrides,
                secure=secure,
                access=access,
                security_folder=folder / SECURITY_DIRECTORY,
            )
            for name in names
        }
        resolved = {name: cluster.resolve() for name, cluster in self.clusters.items()}
        for name, settings in connected(resolved, secrets.token_hex(32)).items():
            self.clusters[name].override({"regions": settings.regions.model_dump(mode="json")})

    def __getitem__(self, name: str) -> LocalCluster:
        return self.clusters[name]

    def start(self) -> None:
        """Start all stopped processes, including those of killed regions, and wait until all regions serve."""
        for cluster in self.clusters.values():
            cluster.start()

    def kill(self, name: str) -> None:
        """Simulate the loss of a region by sending SIGKILL to all its processes at once. Its data is kept."""
        supervisor = self[name].supervisor
        supervisor.kill_some(sorted(supervisor.running()))

    def dynamodb(self, name: str, *, router: int = 0, retries: bool = False, user: str = "") -> Any:
        return self[name].dynamodb(router=router, region=name, retries=retries, user=user)

    def close(self) -> None:
        with ExitStack() as stack:
            for cluster in self.clusters.values():
                stack.callback(cluster.close)


@contextmanager
def running_regions(
    folder: Path,
    names: Sequence[str],
    *,
    routers: int = 1,
    overrides: Overrides | None = None,
    secure: Secure = False,
    access: str = "",
) -> Iterator[LocalRegions]:
    """Start a cluster for each region, and close them all on exit."""
    regions = LocalRegions(folder, names, routers=routers, overrides=overrides, secure=secure, access=access)
    try:
        regions.start()
        yield regions
    finally:
        regions.close()
