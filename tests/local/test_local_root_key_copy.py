"""A root key that Trizone created has a second copy beside the data directory, and either one is enough."""

import base64
import shutil
from pathlib import Path

import pytest

from cli.inspection.encryption import check_encryption
from cli.inspection.findings import Level
from local.data_dir.folder import ClusterFolder
from local.security.root_key import copy_path, require_root_key, root_key_of
from local.security.secrets_directory import move_files
from local.settings.config_file import SHIPPED_CONFIG, read_settings
from node.encryption.keys import keys_in
from runtime import volumes
from runtime.root_key import COPY_VARIABLE, VARIABLE, RootKey, RootKeyUnavailable, open_root_key, root_key_path
from runtime.secret_files import DiskSecretFile
from topology.settings.archive import ArchiveSettings
from topology.settings.security import SecuritySettings

pytestmark = pytest.mark.unit

SETTINGS = read_settings(SHIPPED_CONFIG)
SUPPLIED = base64.b64encode(bytes(32)).decode() + "\n"


@pytest.fixture
def folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> ClusterFolder:
    """A data directory, in an environment like that of its processes."""
    monkeypatch.delenv(VARIABLE)
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path / "home"))
    folder = ClusterFolder(tmp_path / "data")
    folder.create()
    monkeypatch.setenv(COPY_VARIABLE, str(copy_path(folder, SETTINGS)))
    return folder


@pytest.fixture
def copy(folder: ClusterFolder) -> Path:
    return folder.path.with_name("data.secrets") / "root.key"


def versions_in(path: Path) -> list[str]:
    return RootKey(DiskSecretFile(path)).versions()


def test_new_and_rotated_versions_are_copied_to_a_private_directory_that_git_ignores(copy: Path) -> None:
    root_key = open_root_key()
    assert [root_key.create(), root_key.add_version()] == versions_in(copy)
    assert copy.with_name(".gitignore").read_text() == "*\n"
    assert (copy.stat().st_mode & 0o777, copy.parent.stat().st_mode & 0o777) == (0o600, 0o700)


@pytest.mark.parametrize("content", [None, "", "\0\0\0", "cut off"])
@pytest.mark.parametrize("loses_copy", [False, True])
def test_missing_or_damaged_file_is_restored_from_the_other(copy: Path, loses_copy: bool, content: str | None) -> None:
    versions = [open_root_key().create(), open_root_key().add_version()]
    lost = copy if loses_copy else root_key_path()
    if content is None:
        shutil.rmtree(lost.parent)
    else:
        lost.write_text(lost.read_text()[:-9] if content == "cut off" else content)
    assert open_root_key().versions() == versions
    assert versions_in(lost) == versions


def test_key_of_another_cluster_in_a_new_home_stays_the_newest_version(copy: Path) -> None:
    own = open_root_key().create()
    root_key_path().unlink()
    other = RootKey(DiskSecretFile(root_key_path())).create()
    assert open_root_key().versions() == versions_in(root_key_path()) == [own, other]
    assert own in versions_in(copy)


def test_key_that_the_user_supplied_is_neither_copied_nor_changed(copy: Path) -> None:
    own = open_root_key().create()
    root_key_path().write_text(SUPPLIED)
    assert own in open_root_key().versions()
    assert (root_key_path().read_text(), versions_in(copy)) == (SUPPLIED, [own])


def test_copy_is_enough_when_the_home_directory_cannot_be_written(copy: Path, tmp_path: Path) -> None:
    version = open_root_key().create()
    shutil.rmtree(tmp_path / "home")
    (tmp_path / "home").touch()
    assert open_root_key().versions() == [version]
    with pytest.raises(RootKeyUnavailable, match="cannot write the root key"):
        open_root_key().add_version()
    assert versions_in(copy) == [version]


def test_process_in_a_container_copies_an_existing_key_at_startup(copy: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    version = RootKey(DiskSecretFile(root_key_path())).create()
    monkeypatch.setenv(volumes.VARIABLE, "1")
    monkeypatch.setattr(volumes, "_file_systems", lambda _: {copy.parent: "ext4"})
    open_root_key()
    assert versions_in(copy) == [version]


def test_commands_read_the_copy_without_changing_anything(folder: ClusterFolder) -> None:
    version = open_root_key().create()
    keys_in(folder.path / "nodes" / "n1", open_root_key()).add(version)
    root_key_path().unlink()
    require_root_key(folder, SETTINGS, ["n1"])
    assert root_key_of(folder, None).versions() == [version]
    levels = [finding.level for finding in check_encryption(folder, SETTINGS) if finding.about == "root key"]
    assert levels == [Level.WARNING, Level.OK]
    assert not root_key_path().exists()


def test_key_has_no_copy_at_a_chosen_path_or_inside_the_archive(folder: ClusterFolder, tmp_path: Path) -> None:
    chosen = SecuritySettings(root_key_file=str(tmp_path / "own.key"))
    for update in ({"security": chosen}, {"archive": ArchiveSettings(url=str(tmp_path))}):
        assert copy_path(folder, SETTINGS.model_copy(update=update)) is None
    open_root_key(chosen.root_key_file).create()
    assert not (tmp_path / "data.secrets").exists()


def test_copy_survives_securing_the_cluster_and_follows_a_rename(folder: ClusterFolder, tmp_path: Path) -> None:
    version = open_root_key().create()
    move_files(folder, SETTINGS, print)
    renamed = ClusterFolder(folder.path.rename(tmp_path / "renamed"))
    assert copy_path(renamed, SETTINGS) is None
    move_files(renamed, SETTINGS, print)
    root_key_path().unlink()
    assert root_key_of(renamed, SETTINGS).versions() == [version]
