"""Encrypted objects reveal no plaintext. Any modification is reported as damage, but a missing key is not."""

import zlib
from pathlib import Path

import pytest

from runtime.root_key import RootKey, open_root_key
from services.archive.chain import Base, Chain
from services.archive.encryption import EncryptedArchive, KeyUnavailable, ObjectKey, UsableKey, WrappedKey
from services.archive.folder_store import FolderStore
from services.archive.manifest import Manifest, copy_backup, manifest_name, read_manifest, write_manifest
from services.archive.replay import Replay
from services.archive.runs import Damaged, Run, write_object

pytestmark = pytest.mark.unit

BACKUP_ID = "01489173575360-b308cd7d"
FIRST = UsableKey(WrappedKey.of("arn:first", b"wrapped first", {"table": "t"}), bytes(32))
SECOND = UsableKey(WrappedKey.of("arn:second", b"wrapped second", {"table": "t"}), bytes(range(32)))


@pytest.fixture
def store(tmp_path: Path) -> FolderStore:
    return FolderStore(tmp_path / "archive")


@pytest.fixture
def root(tmp_path: Path) -> RootKey:
    root = open_root_key(str(tmp_path / "root.key"))
    root.create()
    return root


@pytest.fixture(params=["root key", "data key"])
def key(request: pytest.FixtureRequest, root: RootKey) -> ObjectKey:
    return root.create() if request.param == "root key" else FIRST


def with_checksum(name: str, body: bytes) -> bytes:
    return body + zlib.crc32(name.encode() + body).to_bytes(4, "big")


def test_same_plaintext_encrypts_to_a_different_ciphertext_each_time(
    store: FolderStore, root: RootKey, key: ObjectKey
) -> None:
    archive, stored = EncryptedArchive(store, root, [FIRST], write_key=key), []
    for _ in range(2):
        archive.put("a", b"a secret value")
        stored.append(store.get("a"))
        assert archive.get("a") == archive.open("a").read() == b"a secret value"
    assert b"secret" not in b"".join(stored)
    assert stored[0][-34:-20] != stored[1][-34:-20]


def test_modified_ciphertext_is_reported_as_damaged(store: FolderStore, root: RootKey, key: ObjectKey) -> None:
    archive = EncryptedArchive(store, root, [FIRST], write_key=key)
    archive.put("a", b"one")
    archive.put("b", b"two")
    data = store.get("a")
    flipped = [data[:at] + bytes([data[at] ^ 4]) + data[at + 1 :] for at in range(len(data))]
    # A forger can compute the checksum, but not the tag.
    forged = [with_checksum("a", body[:-4]) for body in (*flipped[-67:-4], store.get("b"))]
    for damaged in [*flipped[3:], *(data[:at] for at in range(3, len(data))), store.get("b"), *forged]:
        with pytest.raises(Damaged, match="a is damaged"):
            archive.decrypt("a", damaged)


def test_missing_encryption_key_is_not_reported_as_corruption(
    store: FolderStore, root: RootKey, tmp_path: Path
) -> None:
    EncryptedArchive(store, root, write_key=root.create()).put("a", b"one")
    EncryptedArchive(store, root, write_key=FIRST).put("b", b"two")
    other = open_root_key(str(tmp_path / "other.key"))
    with pytest.raises(KeyUnavailable, match=r"other\.key does not exist"):
        EncryptedArchive(store, other).get("a")
    other.create()
    with pytest.raises(KeyUnavailable, match=r"other\.key is not the one"):
        EncryptedArchive(store, other).get("a")
    with pytest.raises(KeyUnavailable, match="arn:first"):
        EncryptedArchive(store, root, [SECOND]).get("b")
    store.put("a", with_checksum("a", b"TZE\x02\x00\x00"))
    with pytest.raises(KeyUnavailable, match="requires a newer version"):
        EncryptedArchive(store, root).get("a")


def test_objects_stay_readable_after_the_root_key_is_rotated(store: FolderStore, root: RootKey) -> None:
    EncryptedArchive(store, root, write_key=root.create()).put("a", b"one")
    root.add_version()
    assert EncryptedArchive(store, RootKey(root.file)).get("a") == b"one"


def test_unencrypted_object_is_readable_unless_the_archive_requires_encryption(
    store: FolderStore, root: RootKey, tmp_path: Path
) -> None:
    without_key = EncryptedArchive(store, open_root_key(str(tmp_path / "none")))
    without_key.put("a", b"one")
    assert without_key.get("a") == store.get("a") == b"one"
    strict = EncryptedArchive(store, root, write_key=root.create(), accepts_plaintext=False)
    strict.encrypt_in_place("a")
    with pytest.raises(Damaged, match="not encrypted"):
        strict.get("a")


def test_reencryption_skips_missing_damaged_and_up_to_date_objects(store: FolderStore, root: RootKey) -> None:
    for name, key in {"plain": None, "root": root.create(), "first": FIRST, "done": SECOND, "bad": FIRST}.items():
        EncryptedArchive(store, root, write_key=key).put(name, name.encode())
    store.put("bad", store.get("bad")[:-1])
    unchanged = [store.get("done"), store.get("bad")]
    for name in ("plain", "root", "first", "done", "bad", "missing"):
        EncryptedArchive(store, root, [FIRST], write_key=SECOND).encrypt_in_place(name)
    reader = EncryptedArchive(store, open_root_key("/nonexistent"), [SECOND], accepts_plaintext=False)
    assert [reader.get(name) for name in ("plain", "root", "first")] == [b"plain", b"root", b"first"]
    assert [store.get("done"), store.get("bad")] == unchanged
    assert not list(store.list("missing"))


def test_encrypted_backup_can_be_copied_without_unwrapping_its_data_key(
    store: FolderStore, root: RootKey, tmp_path: Path
) -> None:
    run, versions, name = Run(), [(b"k", 0, b"v")], Run().next_name("r/", "base")
    run.count("base", versions, write_object(EncryptedArchive(store, root, write_key=FIRST), name, versions))
    chain = Chain("r/", [Base(run, 0, 5)], [], 5)
    manifest = Manifest(BACKUP_ID, "nightly", "USER", 1, {}, chain=chain, is_encrypted=True, data_key=FIRST.wrapped)
    write_manifest(EncryptedArchive(store, root, write_key=root.create()), manifest)
    copy_backup(manifest, store, other := FolderStore(tmp_path / "other"), root)
    assert b"nightly" not in other.get(manifest_name(BACKUP_ID))
    assert read_manifest(EncryptedArchive(other, root), BACKUP_ID) == manifest
    assert list(Replay(EncryptedArchive(other, root, [FIRST]), chain, 5).items()) == [(b"k", b"v")]
    store.put(name, store.get(name)[:-1])
    with pytest.raises(Damaged, match="is damaged"):
        copy_backup(manifest, store, other, root)
    write_object(store, name, versions)
    with pytest.raises(Damaged, match="not encrypted"):
        copy_backup(manifest, store, other, root)
