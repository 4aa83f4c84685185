"""In a container, the root key is only created on a persistent volume."""

from pathlib import Path

import pytest

from runtime.root_key import RootKey, RootKeyUnavailable
from runtime.volumes import VolumeSecretFile

pytestmark = pytest.mark.unit


def key_on(kind: str, tmp_path: Path) -> RootKey:
    """A key in the directory `my keys`, where a file system of this kind is mounted unless `kind` is empty."""
    table = tmp_path / "mounts"
    table.write_text("overlay / overlay rw 0 0\n" + (f"none {tmp_path}/my\\040keys {kind} rw 0 0\n" if kind else ""))
    return RootKey(VolumeSecretFile(tmp_path / "my keys" / "root.key", table))


@pytest.mark.parametrize("kind", ["", "tmpfs"])
def test_root_key_is_not_created_on_the_container_filesystem_or_tmpfs(kind: str, tmp_path: Path) -> None:
    with pytest.raises(RootKeyUnavailable, match=f"not on a persistent volume.* at {tmp_path}/my keys "):
        key_on(kind, tmp_path).create()
    assert not (tmp_path / "my keys").exists()


def test_existing_root_key_can_be_read_from_tmpfs(tmp_path: Path) -> None:
    version = key_on("ext4", tmp_path).create()
    assert key_on("tmpfs", tmp_path).create() == version
