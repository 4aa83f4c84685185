"""Commands find a cluster's root key, and refuse to start processes with a key that is missing, wrong or misplaced."""

from pathlib import Path

import pytest
from in_process_cli import run_trizone

from cli.inspection.encryption import check_encryption, key_finding
from cli.inspection.findings import Level
from local.base.errors import CommandError
from local.data_dir.folder import ClusterFolder
from local.security.root_key import key_path, remember_key_path, require_root_key
from local.settings.config_file import SHIPPED_CONFIG, read_settings
from node.encryption.keys import keys_in
from runtime.root_key import VARIABLE, open_root_key
from topology.settings.cluster import ClusterSettings
from topology.settings.security import SecuritySettings

pytestmark = pytest.mark.unit

SETTINGS = read_settings(SHIPPED_CONFIG)


def with_key(path: Path) -> ClusterSettings:
    return SETTINGS.model_copy(update={"security": SecuritySettings(root_key_file=str(path))})


def encrypt(folder: ClusterFolder, node: str, path: Path) -> None:
    root_key = open_root_key(str(path))
    keys_in(folder.path / "nodes" / node, root_key).add(root_key.create())


@pytest.fixture
def folder(tmp_path: Path) -> ClusterFolder:
    folder = ClusterFolder(tmp_path / "data")
    folder.create()
    return folder


def test_root_key_path_from_the_environment_is_remembered_for_later_commands(
    folder: ClusterFolder, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv(VARIABLE, "/keys/first")
    remember_key_path(folder)
    monkeypatch.delenv(VARIABLE)
    remember_key_path(folder)
    assert key_path(folder, SETTINGS) == Path("/keys/first")
    monkeypatch.setenv(VARIABLE, "/keys/moved")
    assert key_path(folder, SETTINGS) == Path("/keys/moved")
    assert key_path(folder, with_key(Path("/keys/configured"))) == Path("/keys/configured")


def test_root_key_file_inside_the_data_directory_is_refused_even_via_a_symlink(
    folder: ClusterFolder, tmp_path: Path
) -> None:
    (tmp_path / "link").symlink_to(folder.path)
    for path in (folder.path / "root.key", tmp_path / "link" / "keys" / "root.key"):
        with pytest.raises(CommandError, match="is inside the data directory"):
            require_root_key(folder, with_key(path), ())
    require_root_key(folder, with_key(tmp_path / "data.key"), ())


def test_root_key_mismatch_on_one_node_blocks_only_that_node_from_starting(
    folder: ClusterFolder, tmp_path: Path
) -> None:
    encrypt(folder, "n1", tmp_path / "right")
    encrypt(folder, "n2", tmp_path / "other")
    require_root_key(folder, with_key(tmp_path / "right"), ["n1", "n3", "r1"])
    with pytest.raises(CommandError, match=r"data of n2: the root key .*/right is not the one"):
        require_root_key(folder, with_key(tmp_path / "right"), ["n2"])
    with pytest.raises(CommandError, match=r"data of n1, n2: the root key .*/absent does not exist"):
        require_root_key(folder, with_key(tmp_path / "absent"), ["r1"])


def test_start_fails_and_modifies_no_files_when_the_root_key_is_missing(folder: ClusterFolder, tmp_path: Path) -> None:
    config, key = tmp_path / "cluster.yaml", tmp_path / "root.key"
    config.write_text(f"security: {{root_key_file: {key}}}\n")
    assert run_trizone("init", "--config", config, "--data", folder.path).code == 0
    encrypt(folder, "n1", key)
    key.unlink()

    def files() -> dict[Path, bytes]:
        return {path: path.read_bytes() for path in tmp_path.rglob("*") if path.is_file() and path.name != "lock"}

    before = files()
    for arguments in (("start", "n1"), ("start", "r1"), ("start", "n1", "--rebuild")):
        result = run_trizone(*arguments, "--data", folder.path)
        message = " ".join(result.err.split())
        assert (result.code, result.out) == (1, "")
        assert "cannot decrypt the data of n1" in message
        assert "next: restore the file" in message
        assert "rebuild" not in message
    assert files() == before


def test_doctor_checks_the_version_and_permissions_of_the_root_key_file(tmp_path: Path) -> None:
    path = tmp_path / "root.key"
    assert "does not exist" in key_finding(path, "").text
    version = open_root_key(str(path)).create()
    assert key_finding(path, version).level is Level.OK
    assert "lacks version 00" in key_finding(path, "00").text
    path.chmod(0o640)
    assert key_finding(path, version).advice == f"chmod 600 {path}"


def test_doctor_warns_of_leftover_directories_that_may_hold_unencrypted_data(
    folder: ClusterFolder, tmp_path: Path
) -> None:
    settings, nodes = with_key(tmp_path / "root.key"), folder.path / "nodes"
    left = [nodes / "n1" / "logs-before-open", nodes / "n2.damaged-1", nodes / "n4"]
    for path in left:
        path.mkdir(parents=True)
        (path / "000001.log").touch()
    folder.write_members(folder.members().without_node("n4"))
    assert list(check_encryption(folder, settings)) == []
    encrypt(folder, "n1", tmp_path / "root.key")
    warnings = [finding.text for finding in check_encryption(folder, settings) if finding.level is not Level.OK]
    assert [text.split()[0] for text in warnings] == list(map(str, left))
