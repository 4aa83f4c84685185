"""A recording follows its table's key, and item keys are converted between tables with different hash keys."""

import asyncio
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace

import orjson
import pytest

from dynamo.arns import table_arn
from dynamo.keys import KeyAttribute, KeySchema
from runtime.clock import ManualClock
from runtime.root_key import open_root_key
from services.archive.encryption import EncryptedArchive, KeyUnavailable
from services.archive.folder_store import FolderStore
from services.archive.manifest import Manifest, write_manifest
from services.archive.runs import Damaged, read_run, write_object
from services.backups.keys import DATA_KEYS, data_key_of, key_in_catalog, recording_reader, saved_form
from services.backups.recording import Recording
from services.backups.records import Backup, all_backups, job_of
from services.backups.restore import next_rows
from services.backups.start_recording import recording_name
from services.backups.upkeep import is_to_be_encrypted
from services.global_tables.hashes import INLINE_KEYS_MAX, own_key, own_rows, public_key, public_rows
from services.jobs.table import Job
from topology.base.job_kinds import BACKUP, RECOVERY, TAKE_BACKUP
from topology.catalog.tables import NO_TABLES
from wire import catalog_pb2 as pb
from wire import data_pb2

pytestmark = pytest.mark.unit

PUBLIC = KeySchema(KeyAttribute("pk", "S"), KeyAttribute("sk", "N"))
KEYED, OTHER = replace(PUBLIC, hash_key=b"one"), replace(PUBLIC, hash_key=b"two")


async def offload(work, *arguments):
    return work(*arguments)


@pytest.fixture(autouse=True)
def empty_table_description(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("services.backups.recording.source_table", lambda _table, _now_ms: {})


class FakeCluster:
    """The cluster and the lease of one recording. Its KMS is an external one that is never called."""

    def __init__(self, directory: Path, kind: str = RECOVERY) -> None:
        self.store, self.root_key = FolderStore(directory / "archive"), open_root_key(str(directory / "root.key"))
        self.table = SimpleNamespace(name="t", encryption=pb.NOT_ENCRYPTED, key=None, key_problem=None, settings={})
        tables = SimpleNamespace(by_id={0: self.table}, encryption=SimpleNamespace(root_key_id=self.root_key.create()))
        name = recording_name(kind, "id")
        self.copy = SimpleNamespace(tables=tables, recordings={name: pb.Stream(consumer=name)})
        self.stores, self.offload, self.clock = SimpleNamespace(archive=self.store), offload, ManualClock()
        self.settings = SimpleNamespace(kms=SimpleNamespace(endpoint="external"))
        self.job, self.saved = Job(kind, "id", {"table_arn": "table"}), b"{}"
        self.restart()

    def restart(self) -> None:
        self.job = replace(self.job, progress=orjson.loads(self.saved), lease_counter=self.job.lease_counter + 1)
        self.recording = Recording(SimpleNamespace(cluster=self, job_list=None, copy=self.copy), self, "r/")

    async def save(self) -> None:
        self.saved = orjson.dumps(self.job.progress)

    def check(self) -> None:
        """The lease never ends."""

    def use_key(self, name: str) -> None:
        self.table.encryption = pb.ENCRYPTED
        self.table.key = pb.TableKey(arn=name, data_key=name.encode().ljust(32), wrapped_data_key=name[::-1].encode())

    async def ship(self, record: bytes) -> None:
        self.recording.chain.changes.append(await self.recording.write_run("r/", iter([(b"key", 1, record)])))
        await self.save()

    def records(self, store: EncryptedArchive) -> list[bytes]:
        return [record for run in self.recording.chain.changes for _, _, record in read_run(store, "r/", run)]

    def reader_of_table(self) -> EncryptedArchive:
        return EncryptedArchive(self.store, self.root_key, [data_key_of(self.table)], accepts_plaintext=False)


def test_pitr_data_stays_readable_and_is_reencrypted_when_the_kms_key_changes(tmp_path: Path) -> None:
    async def scenario(cluster: FakeCluster) -> None:
        await cluster.ship(b"plain")
        for name in ("first", "second"):
            cluster.use_key(name)
            await cluster.ship(name.encode())
            cluster.restart()
        records = [b"plain", b"first", b"second"]
        assert cluster.records(await recording_reader(cluster, cluster.job.progress)) == records
        await cluster.recording.encrypt()
        assert cluster.records(cluster.reader_of_table()) == records
        assert b"second".ljust(32).hex().encode() not in cluster.saved
        # Without a KMS key, the root key is enough.
        cluster.table.key = None
        await cluster.recording.encrypt()
        assert cluster.records(EncryptedArchive(cluster.store, cluster.root_key, accepts_plaintext=False)) == records
        write_object(cluster.store, *cluster.recording.chain.changes[0].names("r/"), [(b"key", 1, b"forged")])
        with pytest.raises(Damaged, match="not encrypted"):
            cluster.records(await recording_reader(cluster, orjson.loads(cluster.saved)))

    asyncio.run(scenario(FakeCluster(tmp_path)))


def test_backup_in_progress_keeps_its_encryption_key_when_the_table_key_changes(tmp_path: Path) -> None:
    async def scenario(cluster: FakeCluster) -> None:
        cluster.use_key("first")
        reader = cluster.reader_of_table()
        cluster.job.progress[DATA_KEYS] = [await saved_form(cluster, data_key_of(cluster.table))]
        cluster.use_key("second")
        await cluster.ship(b"item")
        await cluster.recording.encrypt()
        assert cluster.records(reader) == [b"item"]

    asyncio.run(scenario(FakeCluster(tmp_path, TAKE_BACKUP)))


def test_missing_root_key_is_not_reported_as_archive_damage(tmp_path: Path) -> None:
    async def scenario(cluster: FakeCluster) -> None:
        cluster.table.encryption = pb.ENCRYPTED
        await cluster.ship(b"item")
        cluster.root_key = open_root_key(str(tmp_path / "missing.key"))
        cluster.restart()
        with pytest.raises(KeyUnavailable, match=r"missing\.key does not exist"):
            await cluster.recording.check()
        assert not cluster.recording.chain.changes[0].damage

    asyncio.run(scenario(FakeCluster(tmp_path)))


def test_backup_data_key_becomes_unavailable_when_the_kms_key_is_disabled(tmp_path: Path) -> None:
    cluster = FakeCluster(tmp_path)
    cluster.use_key("first")
    key = data_key_of(cluster.table)
    assert key_in_catalog(cluster, key.wrapped) == key
    cluster.table.key_problem = pb.KeyProblem(code="DisabledException")
    assert key_in_catalog(cluster, key.wrapped) is None


def keys_of(schema: KeySchema, count: int) -> list[bytes]:
    return [schema.item_key_of_key({"pk": {"S": f"a\0{n}"}, "sk": {"N": str(n)}}) for n in range(count)]


@pytest.mark.parametrize("source", [PUBLIC, KEYED])
@pytest.mark.parametrize("target", [PUBLIC, KEYED, OTHER])
def test_restore_rehashes_item_keys_for_the_target_table(source: KeySchema, target: KeySchema) -> None:
    versions = iter([(key, 0, b"item") for key in keys_of(source, 3)])
    assert next_rows(versions, target) == ([(key, b"item") for key in keys_of(target, 3)], keys_of(source, 3)[-1])
    assert next_rows(versions, target) is None


@pytest.mark.parametrize("count", [1, INLINE_KEYS_MAX + 1])
def test_item_keys_are_rehashed_when_sent_between_regions(count: int) -> None:
    def rows(schema: KeySchema) -> data_pb2.VersionedRows:
        return data_pb2.VersionedRows(keys=keys_of(schema, count), items=[b"i"] * count, versions=[b"v"] * count)

    assert asyncio.run(public_rows(KEYED, rows(KEYED), offload)) == rows(PUBLIC)
    assert asyncio.run(own_rows(OTHER, rows(PUBLIC), offload)) == rows(OTHER)
    assert own_key(OTHER, public_key(KEYED, rows(KEYED).keys[0])) == rows(OTHER).keys[0]
    assert own_key(OTHER, b"") == b""


def test_enabling_cluster_encryption_does_not_encrypt_backups_of_other_clusters(tmp_path):
    async def return_empty(*_):
        return []

    manifest = Manifest("1700000000000-0123abcd", "b", "USER", 1, {"TableArn": table_arn("eu", "t"), "TableId": "u"})
    write_manifest(archive := FolderStore(tmp_path), manifest)
    tables = replace(NO_TABLES, encryption=pb.ClusterEncryption(root_key_id="v1", encrypts_all=True))
    cluster = SimpleNamespace(
        copy=SimpleNamespace(tables=tables, recordings={}),
        jobs=SimpleNamespace(all_of=return_empty, put=return_empty, wake=return_empty),
        stores=SimpleNamespace(archive=archive),
        root_key=None,
        offload=offload,
        clock=ManualClock(),
    )
    (adopted,) = asyncio.run(all_backups(cluster, adopts=True))
    assert not is_to_be_encrypted(cluster, adopted)
    assert is_to_be_encrypted(cluster, Backup.of(job_of(BACKUP, manifest)))
