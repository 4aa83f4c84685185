"""Every encryption mode survives faults, and the checks of encryption detect seeded defects."""

import random
from compression import zstd
from itertools import count
from operator import attrgetter

import pytest

from dynamo.vectors import pack
from node.encryption import store
from node.encryption.areas import END
from node.encryption.rows import RowCipher
from node.storage import keyspace
from replication.ports import Family
from simulation.base.knobs import Encryption
from simulation.base.sampling import draw_knobs, with_encryption
from simulation.base.table import TABLE_KEY, key_item, to_item
from simulation.base.world import Violation, World
from simulation.run import run_seed
from simulation.safety.plaintext import VECTOR_MARKER, PlaintextChecks
from topology.catalog import encryption
from wire import catalog_pb2 as pb

pytestmark = [
    pytest.mark.simulation,
    pytest.mark.timeout(400),
    pytest.mark.rotating("simulation", "node/encryption", separate=True),
]

Patch = pytest.MonkeyPatch
# These runs are the shortest.
KIND = "transactions"
RECORD = to_item("g0r0", "v1")
VECTOR = pack([{"N": str(element)} for element in VECTOR_MARKER])


def first_seed(mode: Encryption) -> int:
    knobs = draw_knobs(random.Random(0))
    return next(seed for seed in count(1) if with_encryption(knobs, seed).encryption is mode)


@pytest.mark.parametrize("mode", [mode for mode in Encryption if mode is not Encryption.NONE], ids=attrgetter("value"))
def test_no_plaintext_is_left_in_any_encryption_mode(mode: Encryption) -> None:
    report = run_seed(first_seed(mode), only=KIND)
    assert not report.violation
    assert report.ciphertexts > 100


def partition_keys_stay_in_plaintext(patch: Patch) -> None:
    patch.setattr(store, "partition_key_end", lambda _layout, _key: -1)


def old_logs_are_not_rewritten(patch: Patch) -> None:
    rewrite = store.EncryptedStore._rewrite_rows

    def skip_logs(self: store.EncryptedStore, cipher: RowCipher, name: bytes, *more: object) -> tuple[bytes, int]:
        return rewrite(self, cipher, name, *more) if len(name) == keyspace.ITEM_HEAD_BYTES else (END, 1)

    patch.setattr(store.EncryptedStore, "_rewrite_rows", skip_logs)
    # That check would notice it first, as a log that cannot be read.
    patch.setattr("simulation.safety.checks.check_reopened", lambda _process: None)


def nonces_start_at_zero(patch: Patch) -> None:
    start = RowCipher.__init__
    patch.setattr(RowCipher, "__init__", lambda self, _random_bytes: start(self, bytes))


def purging_never_ends(patch: Patch) -> None:
    patch.setattr(encryption, "can_finish", lambda _table: False)


@pytest.mark.parametrize(
    ("defect", "mode", "found_as"),
    [
        (partition_keys_stay_in_plaintext, Encryption.KEY, "writes a partition key"),
        (old_logs_are_not_rewritten, Encryption.KEY_LATER, "still has plaintext"),
        (nonces_start_at_zero, Encryption.ALL, "is used twice"),
        (purging_never_ends, Encryption.ALL_LATER, "the purge of table 1 has made no progress"),
    ],
)
def test_a_defect_in_encryption_is_detected(monkeypatch, defect, mode, found_as) -> None:
    defect(monkeypatch)
    assert found_as in run_seed(first_seed(mode), only=KIND, splits=False).violation


def checks_of(*states: pb.EncryptionState) -> PlaintextChecks:
    checks = PlaintextChecks(World(1))
    tables = [pb.Table(table_id=number, encryption=state) for number, state in enumerate(states, start=1)]
    checks.update_catalog(pb.Catalog(version=1, tables=tables))
    return checks


@pytest.mark.fast
def test_plaintext_leak_check_skips_tables_that_are_still_being_encrypted() -> None:
    checks, key = checks_of(pb.ENCRYPTED, pb.ENCRYPTION_PURGING), TABLE_KEY.item_key_of_key(key_item("g0r0"))
    encrypted, purging = (keyspace.prefix(1, 1) + keyspace.item_key(table_id, key) for table_id in (1, 2))
    checks.check_pair("n1 writes", Family.DATA, purging, RECORD)
    with pytest.raises(Violation, match="a partition key"):
        checks.check_pair("n1 writes", Family.DATA, encrypted, b"")
    with pytest.raises(Violation, match="plaintext in DATA"):
        checks.check_pair("n1 writes", Family.DATA, encrypted[: keyspace.ITEM_HEAD_BYTES], RECORD)


@pytest.mark.fast
@pytest.mark.parametrize(
    "data", [RECORD, VECTOR, pb.Table(partition_key={"name": "g", "type": pb.KEY_S}).SerializeToString()]
)
def test_checker_detects_plaintext_leaked_into_raft_logs_and_backups(data: bytes) -> None:
    checks = checks_of(pb.ENCRYPTED, pb.ENCRYPTED)
    with pytest.raises(Violation, match="plaintext in LOG"):
        checks.check_pair("n1 writes", Family.LOG, b"key", data)
    with pytest.raises(Violation, match="the archive has plaintext"):
        checks.check_object("a.run", b"TZR1" + zstd.compress(data * 10))


@pytest.mark.fast
def test_leak_checker_allows_pre_encryption_plaintext_until_it_is_purged() -> None:
    checks, started = PlaintextChecks(World(1)), pb.ClusterEncryption(root_key_id="v1")
    early, late = to_item("g0r0", "early"), to_item("g0r0", "late")

    def learn(version: int, *states: pb.EncryptionState) -> None:
        tables = [pb.Table(table_id=1, encryption=state) for state in states]
        checks.update_catalog(pb.Catalog(version=version, encryption=started, tables=tables))

    checks.check_pair("n1 writes", Family.LOG, b"1", early)
    learn(1)
    checks.check_pair("n1 writes", Family.LOG, b"2", late)
    learn(2, pb.ENCRYPTED)
    checks.check_pair("n1 still has", Family.LOG, b"1", early)
    with pytest.raises(Violation, match="plaintext in LOG"):
        checks.check_pair("n1 still has", Family.LOG, b"2", late)
    learn(3, pb.ENCRYPTION_PURGING)
    learn(4, pb.ENCRYPTED)
    with pytest.raises(Violation, match="plaintext in LOG"):
        checks.check_pair("n1 still has", Family.LOG, b"1", early)
