"""No file of a stopped cluster contains the attribute names, values, vectors or partition keys of an encrypted table.

Every table has its own random secrets. Unencrypted tables get the same treatment, and theirs must be found.
"""

import json
import secrets
import struct
import time
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from functools import partial
from itertools import count
from pathlib import Path
from threading import Event
from typing import Any

import pytest
from in_process_cli import run_on
from plaintext_search import search
from stream_reader import StreamReader
from table_builder import GlobalIndex, LocalIndex, table_definition
from vector_requests import numbers, vector_index

from dynamo.keys import KeyAttribute, KeySchema, partition_hash
from dynamo.numbers import sort_bytes
from services.archive.folder_store import FolderStore
from testbed.harness.clients import client_of
from testbed.harness.cluster import LocalCluster
from testbed.harness.waiting import wait_until

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(400)]

Json = dict[str, Any]
until = partial(wait_until, timeout_s=90)
SETTINGS = {
    "partitions": {"count": 2},
    "storage": {"memtable_bytes": 1 << 20},
    "archive": {"ship_interval_ms": 200},
    "background": {"ttl_sweep_interval_ms": 200},
}
ENCRYPTED = {"Enabled": True, "SSEType": "KMS"}
KEYS = 4
OTHER_REGION = "us-west-1"
FUNCTION = """
from pathlib import Path

def handler(event, context):
    Path(__file__).with_name(event["Records"][0]["eventSourceARN"].split("/")[1]).touch()
"""


def new_key(cluster: LocalCluster, region: str = "us-east-1") -> str:
    return str(client_of(cluster.endpoint(), service="kms", region=region).create_key()["KeyMetadata"]["Arn"])


class Table:
    """A table, and the copies that restores, imports and replication make of it."""

    def __init__(self, cluster: LocalCluster, name: str, key_type: str = "S", sse: Json | None = None) -> None:
        self.cluster, self.db = cluster, cluster.dynamodb(retries=True)
        self.name, self.key_type, self.sse = name, key_type, sse
        self._name, self._value = f"n{secrets.token_hex(7)}", secrets.token_hex(8)
        self._key, self._index_key = str(10**28 + secrets.randbelow(10**28)), secrets.token_hex(8)
        self.pk, self.sk, self.group, self.rank, self.text, self.expires = (self._name + end for end in "psgrte")
        self.tenant, self.kind, self.vector = (self._name + end for end in "hkv")
        self._tenant, self._kind = secrets.token_hex(8), secrets.token_hex(8)
        self._vector = [secrets.randbelow(1 << 24) for _ in range(4)]
        self._numbers = count()

    def secrets(self) -> dict[bytes, str]:
        """Map each secret to a label with the table's name and the kind of secret."""
        found = {
            self._name.encode(): "attribute name",
            self._value.encode(): "value",
            self._key.encode(): "partition key",
            # Without the exponent and the last digits, which differ between keys.
            sort_bytes(self._key + "01")[3:-3]: "partition key",
            self._index_key.encode(): "index partition key",
        }
        # Each secret makes the search slower, and these do not depend on the key's type.
        if self.key_type == "S":
            found |= {self._tenant.encode(): "HASH value", self._kind.encode(): "filter value"}
            found[struct.pack("<4f", *self._vector)] = "packed vector"
        return {secret: f"{self.name}: {what}" for secret, what in found.items()}

    def public_hashes(self) -> dict[bytes, str]:
        """The unkeyed hashes, which would confirm a guessed partition key."""
        schema = KeySchema(KeyAttribute(self.pk, "S"))
        keys = (schema.item_key_of_item(self.key(number)) for number in range(KEYS))
        return dict.fromkeys(map(partition_hash, keys), f"{self.name}: public hash")

    def key(self, number: int) -> Json:
        text = f"{self._key}{number % KEYS + 1:02}"
        return {self.pk: {self.key_type: text.encode() if self.key_type == "B" else text}, self.sk: {"N": str(number)}}

    def new_item(self, padding: int = 0) -> Json:
        number = next(self._numbers)
        text = self._value + secrets.token_hex(padding // 2)
        more = {self.group: {"S": f"{self._index_key}{number % 3}"}, self.rank: {"N": str(number)}}
        if number < 3 * KEYS or number % 10 == 0:
            more |= {self.tenant: {"S": self._tenant}, self.kind: {"S": f"{self._kind}{number // KEYS}"}}
            more |= {self.vector: {"L": numbers(*self._vector)}}
        return self.key(number) | more | {self.text: {"S": text}}

    def _definition(self, name: str, *local_indexes: LocalIndex) -> Json:
        vector = {"VectorAttribute": {"AttributeName": self.vector}, "Dimensions": len(self._vector)}
        # Without a HASH attribute, the entries are keyed by the table's partition key.
        hashed = {"hashed": self.tenant, "filters": [self.kind]}
        schema = hashed if self.key_type == "S" else {"filters": [self.tenant, self.kind]}
        return table_definition(
            name,
            f"{self.pk} {self.key_type}, {self.sk} N",
            GlobalIndex("global", self.group),
            *local_indexes,
            attributes=f"{self.tenant}, {self.kind}",
            VectorIndexes=[vector_index("vectors", **schema, **vector)],
            **({"SSESpecification": self.sse} if self.sse else {}),
        )

    def wait_ready(self, name: str = "", db: Any = None) -> Json:
        client = db or self.db

        def active() -> Json | None:
            try:
                table = client.describe_table(TableName=name or self.name)["Table"]
            except client.exceptions.ResourceNotFoundException:
                return None
            states = {table["TableStatus"], *(index["IndexStatus"] for index in table["GlobalSecondaryIndexes"])}
            is_encrypted = table.get("SSEDescription", {}).get("Status") == "ENABLED"
            return table if states == {"ACTIVE"} and is_encrypted == bool(self.sse) else None

        return until(active, what=f"{name or self.name} is active and {'' if self.sse else 'not '}encrypted")

    def create(self) -> None:
        self.db.create_table(
            **self._definition(self.name, LocalIndex("local", f"{self.pk}, {self.rank} N")),
            StreamSpecification={"StreamEnabled": True, "StreamViewType": "NEW_AND_OLD_IMAGES"},
        )
        self.wait_ready()
        expiry = {"Enabled": True, "AttributeName": self.expires}
        self.db.update_time_to_live(TableName=self.name, TimeToLiveSpecification=expiry)

    def encrypt(self, sse: Json) -> None:
        self.db.update_table(TableName=self.name, SSESpecification=sse)
        self.sse = sse

    def put(self, items: int = 1, padding: int = 0) -> None:
        puts = [{"PutRequest": {"Item": self.new_item(padding)}} for _ in range(items)]
        while puts:
            puts = self.db.batch_write_item(RequestItems={self.name: puts})["UnprocessedItems"].get(self.name)

    def write_in_every_way(self) -> None:
        db, table, text = self.db, {"TableName": self.name}, {"S": self._value + " changed"}
        first, second, expired = self.new_item(), self.new_item(), self.new_item()
        expired[self.expires] = {"N": str(int(time.time()) - 1)}
        key, other_key, expired_key = ({k: item[k] for k in (self.pk, self.sk)} for item in (first, second, expired))
        update = {"UpdateExpression": f"SET {self.text} = :text", "ExpressionAttributeValues": {":text": text}}
        self.put(2 * KEYS)
        db.put_item(**table, Item=expired)
        puts = [{"Put": table | {"Item": item}} for item in (first, second, self.new_item(), self.new_item())]
        db.transact_write_items(TransactItems=puts, ClientRequestToken=secrets.token_hex(8))
        db.update_item(**table, Key=key, **update, ReturnValues="ALL_OLD")
        with pytest.raises(db.exceptions.ConditionalCheckFailedException):
            db.put_item(**table, Item=first, ConditionExpression=f"attribute_not_exists({self.pk})")
        statement = f'UPDATE "{self.name}" SET {self.text}2 = ? WHERE {self.pk} = ? AND {self.sk} = ?'
        db.execute_statement(Statement=statement, Parameters=[text, *key.values()])
        db.delete_item(**table, Key=other_key, ReturnValues="ALL_OLD")
        until(lambda: "Item" not in db.get_item(**table, Key=expired_key), what="the item has expired")
        assert db.get_item(**table, Key=key, ConsistentRead=True)["Item"][f"{self.text}2"] == text

    def size(self, name: str = "", db: Any = None, **members: Any) -> int:
        pages = (db or self.db).get_paginator("scan").paginate(TableName=name or self.name, Select="COUNT", **members)
        return sum(page["Count"] for page in pages)

    def finds_vectors(self) -> bool:
        """Whether a search returns exactly the items that have one filter value."""
        request = {
            "TableName": self.name,
            "SearchVector": numbers(*self._vector),
            "TopK": 100,
            "SearchConditionExpression": f"{self.tenant} = :tenant AND {self.kind} = :kind",
            "ExpressionAttributeValues": {":tenant": {"S": self._tenant}, ":kind": {"S": f"{self._kind}1"}},
        }
        found = self.db.search_vectors(IndexName="vectors", **request)["SearchResults"]
        return sorted(int(result["Item"][self.sk]["N"]) for result in found) == [*range(KEYS, 2 * KEYS)]

    def start_recording(self, function: Path) -> None:
        """Enable point-in-time recovery, and add a trigger to the stream."""
        wanted = {"PointInTimeRecoveryEnabled": True}
        self.db.update_continuous_backups(TableName=self.name, PointInTimeRecoverySpecification=wanted)
        added = self.cluster.command("trigger", "add", self.name, f"{function}:handler", "--from-start")
        assert added.returncode == 0, added.stderr
        until(function.with_name(self.name).exists, what="the function was called")

    def back_up(self) -> str:
        arn: str = self.db.create_backup(TableName=self.name, BackupName="backup")["BackupDetails"]["BackupArn"]

        def status() -> str:
            return self.db.describe_backup(BackupArn=arn)["BackupDescription"]["BackupDetails"]["BackupStatus"]

        until(lambda: status() == "AVAILABLE", what="the backup is available")
        return arn

    def restore(self, name: str, backup: str = "") -> None:
        """From a backup, or else to the latest point in time."""
        request = {"TargetTableName": name} | ({"SSESpecificationOverride": self.sse} if self.sse else {})
        if backup:
            self.db.restore_table_from_backup(**request, BackupArn=backup)
        else:
            self.db.restore_table_to_point_in_time(**request, SourceTableName=self.name, UseLatestRestorableTime=True)
        self.wait_ready(name)
        assert self.size(name, ConsistentRead=True) >= 2 * KEYS

    def import_items(self, name: str) -> None:
        bucket = FolderStore(self.cluster.data / "buckets" / "files")
        bucket.create()
        bucket.put(f"{name}/items.json", "\n".join(json.dumps({"Item": self.new_item()}) for _ in range(KEYS)).encode())
        source = {"S3Bucket": "files", "S3KeyPrefix": f"{name}/"}
        definition = self._definition(name)
        self.db.import_table(S3BucketSource=source, InputFormat="DYNAMODB_JSON", TableCreationParameters=definition)
        self.wait_ready(name)
        assert self.size(name, ConsistentRead=True) == KEYS

    def export(self) -> None:
        source = self.wait_ready()["TableArn"]
        arn = self.db.export_table_to_point_in_time(TableArn=source, S3Bucket="files")["ExportDescription"]["ExportArn"]
        described = partial(self.db.describe_export, ExportArn=arn)
        until(lambda: described()["ExportDescription"]["ExportStatus"] == "COMPLETED", what="the export is complete")

    def add_index(self) -> None:
        self.db.update_table(TableName=self.name, **GlobalIndex("later", f"{self.group}, {self.rank} N").creation())
        self.wait_ready()

    def replicate(self) -> None:
        other = self.cluster.dynamodb(region=OTHER_REGION, retries=True)
        replica = {"RegionName": OTHER_REGION}
        if "KMSMasterKeyId" in (self.sse or {}):
            replica["KMSMasterKeyId"] = new_key(self.cluster, OTHER_REGION)
        self.db.update_table(TableName=self.name, ReplicaUpdates=[{"Create": replica}])
        self.wait_ready(db=other)
        other.put_item(TableName=self.name, Item=self.new_item())
        self.write_in_every_way()
        until(lambda: self.size() == self.size(db=other), what="the replicas have the same items")

    def check_indexes_and_stream(self) -> None:
        for name in ("global", "local"):
            until(lambda name=name: self.size(IndexName=name) == self.size(), what=f"index {name} has every item")
        assert self.finds_vectors()
        assert self._value in str(StreamReader(self.cluster.endpoint(), self.name).wait_for_records(1))


def for_each(tables: Iterable[Table], action: Callable[[Table], object]) -> list[Any]:
    with ThreadPoolExecutor(16) as threads:
        return list(threads.map(action, tables))


@contextmanager
def serving(tables: list[Table]) -> Iterator[None]:
    """Write to the tables and search them in the background."""
    until(lambda: all(table.finds_vectors() for table in tables), what="the vectors are indexed")
    is_over = Event()

    def write() -> None:
        while not is_over.wait(0.1):
            for table in tables:
                table.put()
                assert table.finds_vectors()

    with ThreadPoolExecutor(1) as thread:
        writing = thread.submit(write)
        try:
            yield
        finally:
            is_over.set()
        writing.result()


def fill(table: Table) -> None:
    """Enough for several flushes, since indexes and the stream repeat every item."""
    for _ in range(4):
        table.put(25, padding=2000)


def kill_and_search(cluster: LocalCluster, tables: list[Table], hashes_of: list[Table]) -> dict[str, set[Path]]:
    cluster.supervisor.kill_some(sorted(cluster.supervisor.running()))
    wanted = [table.secrets() for table in tables] + [table.public_hashes() for table in hashes_of]
    return search(cluster.data, {secret: label for labels in wanted for secret, label in labels.items()})


def kinds_of_files(found: dict[str, set[Path]], label: str) -> set[str]:
    return {f"{path.parts[0]}/*{path.suffix}" for path in found.get(label, ())}


def copy_in_every_way(table: Table, earlier_backup: str) -> None:
    name = table.name
    table.add_index()
    steps = (
        lambda _: table.restore(f"{name}-earlier", earlier_backup),
        lambda _: table.restore(f"{name}-later", table.back_up()),
        lambda _: table.restore(f"{name}-latest"),
        lambda _: (table.import_items(f"{name}-imported"), table.export()),
    )
    with ThreadPoolExecutor(len(steps)) as threads:
        list(threads.map(lambda step: step(table), steps))
    table.replicate()


def test_no_feature_writes_plaintext_of_an_encrypted_table_to_disk(
    make_cluster: Callable[..., LocalCluster], tmp_path: Path
) -> None:
    cluster, function = make_cluster(overrides=SETTINGS), tmp_path / "function.py"
    function.write_text(FUNCTION)
    plain = [Table(cluster, f"plain-{kind}", kind) for kind in "SNB"]
    converted = [Table(cluster, f"converted-{kind}", kind) for kind in "SNB"]
    for_each(plain + converted, lambda table: (table.create(), table.write_in_every_way()))
    for_each([plain[0], converted[0]], lambda table: (table.start_recording(function), fill(table)))
    backups = for_each([plain[0], converted[0]], Table.back_up)
    assert any(cluster.data.rglob("*.sst"))

    # One node misses the start of the encryption, and another one joins afterwards.
    cluster.terminate("n3")
    key = new_key(cluster)
    created = [Table(cluster, f"created-{kind}", kind, ENCRYPTED | {"KMSMasterKeyId": key}) for kind in "SNB"]
    for_each(created, lambda table: (table.create(), table.write_in_every_way()))
    created[0].start_recording(function)
    backups.append(created[0].back_up())
    with serving(converted):
        for_each(converted, lambda table: table.encrypt(ENCRYPTED))
        cluster.start_process("n3")
        cluster.add_node("az-a")
        for_each(converted, Table.wait_ready)
    # Later writes would overwrite what is left in recycled logs.
    assert not search(cluster.data, converted[0].secrets())
    cluster.wait_settled()

    with_every_feature = dict(zip((plain[0], converted[0], created[0]), backups, strict=True))
    for_each(with_every_feature, lambda table: copy_in_every_way(table, with_every_feature[table]))
    fill(created[0])
    tables = converted + created + plain
    for_each(tables, lambda table: (table.write_in_every_way(), table.check_indexes_and_stream()))
    found = kill_and_search(cluster, tables, hashes_of=[created[0], plain[0]])

    # Import sources and export files are not encrypted.
    assert kinds_of_files(found, "created-S: value") >= {"buckets/*.json", "buckets/*.gz"}
    leaks = {label: {path for path in paths if path.parts[0] != "buckets"} for label, paths in found.items()}
    assert not {label: paths for label, paths in leaks.items() if paths and not label.startswith("plain")}
    for label in (plain[0].secrets() | plain[0].public_hashes()).values():
        # The archive holds items, but no index entries.
        archived = set() if label.endswith("packed vector") else {"archive/*.run"}
        assert kinds_of_files(found, label) >= {"nodes/*.sst", "nodes/*.log", *archived}, label
    assert {label for table in plain for label in table.secrets().values()} <= found.keys()


def test_encrypting_all_tables_of_an_existing_cluster_leaves_no_plaintext(
    make_cluster: Callable[..., LocalCluster],
) -> None:
    cluster = make_cluster(overrides=SETTINGS)
    old = Table(cluster, "old")
    old.create()
    old.write_in_every_way()
    fill(old)
    backup = old.back_up()
    before = kill_and_search(cluster, [old], hashes_of=[])
    assert kinds_of_files(before, "old: value") >= {"nodes/*.sst", "nodes/*.log", "archive/*.run"}

    cluster.override({"security": {"encryption": "all"}})
    cluster.start()
    with serving([old]):
        until(lambda: is_all_encrypted(cluster), what="every table is encrypted")
    new = Table(cluster, "new")
    new.create()
    for_each([old, new], lambda table: (table.write_in_every_way(), table.check_indexes_and_stream()))
    old.restore("restored", backup)
    assert not kill_and_search(cluster, [old, new], hashes_of=[new])


def is_all_encrypted(cluster: LocalCluster) -> bool:
    report = json.loads(run_on(cluster, "encryption", "status", "--json").out)
    return [table["state"] for table in report["tables"]] == ["encrypted"]
