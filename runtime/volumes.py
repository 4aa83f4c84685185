"""Keeps a container from storing a secret in a place that is deleted with the container."""

import errno
import re
from collections.abc import Callable
from pathlib import Path
from typing import Final

from runtime.secret_files import DiskSecretFile
from runtime.system.machine import MOUNT_TABLE

# The container image sets this variable to require a volume for the root key.
VARIABLE: Final = "TRIZONE_ROOT_KEY_NEEDS_VOLUME"
_IN_MEMORY: Final = ("tmpfs", "ramfs")


def _file_systems(mounts: str) -> dict[Path, str]:
    """Map each mount point in a mount table to its file system type. The table uses octal escapes for spaces."""
    rows = (line.split(" ") for line in mounts.splitlines())
    return {Path(re.sub(r"\\([0-7]{3})", lambda code: chr(int(code[1], 8)), row[1])): row[2] for row in rows}


class VolumeSecretFile(DiskSecretFile):
    """A secret file that can be read anywhere, but is only written to a persistent volume."""

    def __init__(self, path: Path, mounts: Path = MOUNT_TABLE) -> None:
        super().__init__(path)
        self._mounts = mounts

    def update(self, change: Callable[[str | None], str]) -> None:
        mounts, path = _file_systems(self._mounts.read_text(errors="surrogateescape")), self.path.resolve()
        # The last parent is the container's own file system.
        kind = next((mounts[one] for one in (path, *path.parents[:-1]) if one in mounts), None)
        if kind is None or kind in _IN_MEMORY:
            raise OSError(
                errno.EROFS,
                "it is not on a persistent volume and would be lost with this container. Mount the same volume at "
                f"{self.path.parent} in all containers. In Kubernetes, put the key in the Secret trizone-root-key",
            )
        super().update(change)
