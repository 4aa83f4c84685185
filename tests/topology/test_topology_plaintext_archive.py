"""A table does not become ENCRYPTED while the archive may have its plaintext."""

import pytest

from topology.catalog import encryption, table_changes
from topology.catalog.tables import CAPACITY_TABLE, JOBS_TABLE, SYSTEM_REGION
from wire import catalog_pb2 as pb

pytestmark = pytest.mark.unit

ORDERS, JOBS, CAPACITY = ("eu", "orders"), (SYSTEM_REGION, JOBS_TABLE), (SYSTEM_REGION, CAPACITY_TABLE)


@pytest.mark.parametrize(
    ("place", "state", "encrypts_all", "has_jobs", "waits"),
    [
        (ORDERS, pb.TABLE_ACTIVE, False, True, True),
        (ORDERS, pb.TABLE_ACTIVE, True, False, False),
        (ORDERS, pb.TABLE_CREATING, True, True, False),
        (JOBS, pb.TABLE_ACTIVE, False, True, False),
        (JOBS, pb.TABLE_ACTIVE, True, True, True),
        (CAPACITY, pb.TABLE_ACTIVE, True, True, False),
    ],
)
def test_table_encryption_waits_until_no_plaintext_backups_remain(
    place: tuple[str, str], state: pb.TableState, encrypts_all: bool, has_jobs: bool, waits: bool
) -> None:
    cluster = pb.ClusterEncryption(encrypts_all=encrypts_all)
    table = pb.Table(region=place[0], name=place[1], state=state)
    encryption.start_existing(cluster, table, has_jobs=has_jobs)
    assert (table.encryption, table.has_plaintext_archive) == (pb.ENCRYPTION_STARTING, waits)


def test_encryption_finishes_only_once_the_archive_has_no_plaintext() -> None:
    table = pb.Table(encryption=pb.ENCRYPTION_PURGING, has_plaintext_archive=True)
    encryption.advance(pb.ClusterEncryption(), table, next_id=1)
    assert table.encryption == pb.ENCRYPTION_PURGING
    table = table_changes.without_plaintext_archive(table)
    encryption.advance(pb.ClusterEncryption(), table, next_id=1)
    assert table.encryption == pb.ENCRYPTED
