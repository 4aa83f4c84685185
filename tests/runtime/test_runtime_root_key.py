"""The root key's file: created once and privately, extended by rotation, and never replaced."""

import base64
import stat
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from runtime.ciphers import NotAuthentic
from runtime.root_key import VARIABLE, RootKeyUnavailable, open_root_key, root_key_path

pytestmark = pytest.mark.unit

LINE = base64.b64encode(bytes(range(32)))


def test_concurrent_creation_yields_one_key_with_private_permissions(tmp_path):
    path = tmp_path / "new" / "root.key"
    with ThreadPoolExecutor(4) as threads:
        versions = set(threads.map(lambda _: open_root_key(str(path)).create(), range(8)))
    assert len(versions) == 1
    assert (stat.S_IMODE(path.stat().st_mode), stat.S_IMODE(path.parent.stat().st_mode)) == (0o600, 0o700)


def test_old_and_new_data_can_be_decrypted_after_a_root_key_rotation(tmp_path):
    writer, reader = (open_root_key(str(tmp_path / "root.key")) for _ in range(2))
    old = writer.wrap(writer.create(), b"old", b"use")
    assert reader.unwrap(old, b"use") == b"old"
    new = writer.wrap(writer.add_version(), b"new", b"use")
    assert (reader.unwrap(new, b"use"), reader.unwrap(old, b"use")) == (b"new", b"old")
    with pytest.raises(NotAuthentic):
        reader.unwrap(new, b"another use")


@pytest.mark.parametrize("content", [LINE, b"\xef\xbb\xbf" + LINE + b"\r\n", b"# mine\n\n  " + LINE + b" \n\n"])
def test_handwritten_key_file_is_read_and_not_modified(tmp_path, content):
    (tmp_path / "plain").write_bytes(LINE + b"\n")
    (tmp_path / "root.key").write_bytes(content)
    assert [open_root_key(str(tmp_path / "root.key")).create()] == open_root_key(str(tmp_path / "plain")).versions()
    assert (tmp_path / "root.key").read_bytes() == content


@pytest.mark.parametrize(
    ("content", "message"), [(b"", "is empty"), (LINE + b"\n" + LINE[:-8], "line 2 of"), (b"\xff" * 32, "line 1 of")]
)
def test_invalid_key_file_is_reported_and_not_replaced(tmp_path, content, message):
    (tmp_path / "root.key").write_bytes(content)
    key = open_root_key(str(tmp_path / "root.key"))
    for action in (key.create, key.add_version):
        with pytest.raises(RootKeyUnavailable, match=message):
            action()
    assert (tmp_path / "root.key").read_bytes() == content


def test_rotation_does_not_create_a_missing_file(tmp_path):
    with pytest.raises(RootKeyUnavailable, match="does not exist"):
        open_root_key(str(tmp_path / "root.key")).add_version()
    assert not list(tmp_path.iterdir())


def test_key_path_precedence_is_setting_then_environment_then_default(monkeypatch):
    monkeypatch.setenv(VARIABLE, "/from/environment")
    monkeypatch.setenv("XDG_CONFIG_HOME", "/config")
    assert (root_key_path("/from/settings"), root_key_path()) == (Path("/from/settings"), Path("/from/environment"))
    monkeypatch.delenv(VARIABLE)
    assert root_key_path() == Path("/config/trizone/root.key")
