"""The pure rules for tables with KMS keys: the catalog's states, the schedule of checks, and what replicas share."""

from dataclasses import replace
from typing import Any

import orjson
import pytest
from refusals import refused

from dynamo.errors import kms_error
from dynamo.requests.encryption import requested_key, specification_of
from node.background.expiry import expiring
from node.background.lifecycle import ids_to_drop
from router.operations.change_table import info_of
from router.operations.replicas.encryption import founding_values, is_encrypted, key_to_adopt, unshared_values
from router.operations.replicas.shared_settings import share
from router.operations.table_description import describe
from runtime.root_key import RootKeyUnavailable, open_root_key
from services.encryption.admin_api import next_version
from services.encryption.schedule import CheckSchedule
from services.encryption.table_api import check_key_change
from services.global_tables.encryption import share_keys
from topology.catalog.table_changes import with_key_problem
from topology.catalog.tables import tables_of
from topology.settings.security import KmsSettings
from topology.status.table_status import encryption_report
from wire import catalog_pb2 as pb

pytestmark = pytest.mark.unit

DISABLED = {"code": "DisabledException", "message": "arn is disabled.", "since_ms": 5000}
SETTINGS = KmsSettings(check_interval_ms=1000, archive_after_ms=2500)


def table(**fields: Any) -> pb.Table:
    plain = {
        "table_id": 7,
        "name": "music",
        "region": "here",
        "state": pb.TABLE_ACTIVE,
        "partition_key": {"name": "pk", "type": pb.KEY_S},
        "encryption": pb.ENCRYPTED,
        "key": {"arn": "arn", "data_key": b"secret", "wrapped_data_key": b"wrapped"},
    }
    return pb.Table(**plain | fields)


def archived(current: pb.Table, archival: int) -> pb.Table | None:
    problem = DISABLED | {"archival": archival}
    return with_key_problem(current, pb.SetKeyProblem(if_revision=current.revision, problem=problem))


def test_sse_status_is_updating_until_the_table_is_fully_encrypted() -> None:
    for state, status in ((pb.ENCRYPTION_PURGING, "UPDATING"), (pb.ENCRYPTED, "ENABLED")):
        assert describe(info_of(table(encryption=state)), 0)["SSEDescription"]["Status"] == status
    with refused(message_part="Server-Side Encryption is still being updated"):
        check_key_change(info_of(table(encryption=pb.ENCRYPTION_PURGING)), "another")


def test_ttl_expiry_is_paused_while_the_kms_key_is_disabled() -> None:
    settings = orjson.dumps({"TimeToLive": {"Enabled": True, "AttributeName": "t"}})
    assert expiring(table(settings_json=settings))
    assert not expiring(table(settings_json=settings, key_problem=DISABLED))


def test_denied_access_to_a_key_is_an_access_denied_exception() -> None:
    error = kms_error("AccessDeniedException", "no")
    assert (error.code, error.message.partition(":")[0]) == ("AccessDeniedException", "KMS key access denied error")


def test_archiving_a_table_irreversibly_deletes_its_items_and_data_key() -> None:
    backing_up = archived(table(key_problem=DISABLED), pb.ARCHIVAL_BACKING_UP)
    assert (backing_up.key.data_key, list(ids_to_drop(backing_up))) == (b"secret", [])
    assert with_key_problem(backing_up, pb.SetKeyProblem(if_revision=backing_up.revision)) is None
    dropping = archived(backing_up, pb.ARCHIVAL_DROPPING)
    assert (dropping.key.data_key, list(ids_to_drop(dropping))) == (b"", [7])
    assert describe(info_of(dropping), 0)["TableStatus"] == "ARCHIVING"


@pytest.mark.parametrize(
    "busy",
    [
        {"recordings": ["take-backup 1"]},
        {"encryption": pb.ENCRYPTION_PURGING},
        {"indexes": [{"name": "index", "state": pb.INDEX_BACKFILLING}]},
    ],
)
def test_table_archival_waits_for_a_running_backup_backfill_or_encryption(busy: dict[str, Any]) -> None:
    assert archived(table(**busy), pb.ARCHIVAL_DROPPING) is None


@pytest.mark.parametrize(
    ("fields", "is_watched"),
    [
        ({}, False),
        ({"key": {"arn": "arn", "is_external": True}}, True),
        ({"key_problem": DISABLED}, True),
        ({"key_problem": DISABLED | {"archival": pb.ARCHIVED}}, False),
    ],
)
def test_kms_key_is_polled_only_if_it_is_external_or_currently_unusable(
    fields: dict[str, Any], is_watched: bool
) -> None:
    assert bool(tables_of(pb.Catalog(tables=[table(**fields)])).with_watched_keys()) == is_watched


def test_table_is_due_for_archival_once_its_kms_key_is_disabled_for_the_configured_time() -> None:
    schedule, inaccessible = CheckSchedule(SETTINGS, {}), info_of(table(key_problem=DISABLED))
    now_ms = 0
    while schedule.due([inaccessible], now_ms) and not schedule.confirmed(inaccessible, now_ms):
        assert not schedule.due([inaccessible], now_ms + schedule.wait_ms(now_ms) - 1)
        now_ms += schedule.wait_ms(now_ms)
    assert now_ms == SETTINGS.archive_after_ms


def test_kms_outage_does_not_count_toward_archiving_an_inaccessible_table() -> None:
    saved: dict[str, int] = {}
    schedule, inaccessible = CheckSchedule(SETTINGS, saved), info_of(table(key_problem=DISABLED))
    assert not schedule.confirmed(inaccessible, 0)
    assert not schedule.confirmed(inaccessible, 1000)
    schedule.postpone(inaccessible, 2000)
    assert not schedule.confirmed(inaccessible, 50_000)
    schedule = CheckSchedule(SETTINGS, saved)
    assert not schedule.confirmed(inaccessible, 90_000)
    assert schedule.confirmed(inaccessible, 91_500)


def test_table_archival_timer_restarts_when_the_kms_key_is_disabled_again() -> None:
    saved: dict[str, int] = {}
    schedule, first = CheckSchedule(SETTINGS, saved), info_of(table(key_problem=DISABLED))
    schedule.confirmed(first, 0)
    schedule.confirmed(first, 2000)
    second = info_of(table(key_problem=DISABLED | {"since_ms": 9000}))
    assert (schedule.due([second], 2001), saved) == ([second], {})
    assert not schedule.confirmed(second, 3000)


@pytest.mark.parametrize("code", ["NotFoundException", "InvalidCiphertextException", "AccessDeniedException"])
def test_ambiguous_error_from_an_external_kms_does_not_archive_the_table(code: str) -> None:
    external, problem = {"arn": "arn", "is_external": True}, DISABLED | {"code": code}
    schedule, unknown = CheckSchedule(SETTINGS, {}), info_of(table(key=external, key_problem=problem))
    disabled = info_of(table(key=external, key_problem=DISABLED))
    assert not schedule.confirmed(disabled, 0)
    assert not schedule.confirmed(unknown, 10_000)
    assert not schedule.confirmed(disabled, 20_000)
    assert schedule.confirmed(disabled, 30_000)
    assert not schedule.confirmed(unknown, 40_000)
    # The built-in KMS cannot be mistaken.
    assert not info_of(table(key_problem=problem)).has_unknown_key


def test_overlong_key_id_is_rejected_with_the_length_limit() -> None:
    with refused(message_part="KMSMasterKeyId must have 1 to 2048 characters"):
        requested_key(specification_of("x" * 2049))


def test_disabled_kms_key_never_archives_a_strongly_consistent_global_table() -> None:
    schedule = CheckSchedule(SETTINGS, {})
    inaccessible = info_of(table(key_problem=DISABLED, global_table={"is_strong": True}))
    assert not any(schedule.confirmed(inaccessible, now_ms) for now_ms in (0, 10_000))


@pytest.mark.parametrize("is_legacy", [False, True])
def test_replica_does_not_switch_kms_keys_while_the_current_key_is_disabled(is_legacy: bool) -> None:
    group = pb.GlobalTable(own_id=1, members=[{"id": 1, "region": "here"}], is_legacy=is_legacy)
    replica = replace(info_of(table()), global_table=group)
    share(group, founding_values(replica, group), 0)
    assert (is_encrypted(group), key_to_adopt(replica), unshared_values(replica, group)) == (True, None, {})
    share_keys(group, {"here": "another"}, 0)
    assert key_to_adopt(replica) == (None if is_legacy else "another")
    assert key_to_adopt(replace(replica, key_problem=pb.KeyProblem(**DISABLED))) is None


def test_encryption_report_lists_only_encrypted_user_tables() -> None:
    tables = [
        table(key_problem=DISABLED),
        table(table_id=8, name="owned", key=None, encryption=pb.ENCRYPTION_PURGING),
        table(table_id=9, name="plain", key=None, encryption=pb.NOT_ENCRYPTED),
        table(table_id=10, name="jobs", key=None, region="*system"),
    ]
    catalog = pb.Catalog(tables=tables, encryption={"root_key_id": "01", "secret": b"secret"})
    status = {"TableStatus": "INACCESSIBLE_ENCRYPTION_CREDENTIALS", "KeyProblem": "DisabledException: arn is disabled."}
    assert encryption_report(tables_of(catalog), "") == {
        "RootKeyId": "01",
        "EncryptsAll": False,
        "Kms": "built-in",
        "Tables": [
            {"Region": "here", "TableName": "music", "State": "encrypted", "KeyArn": "arn", **status},
            {"Region": "here", "TableName": "owned", "State": "encrypting", "TableStatus": "ACTIVE"},
        ],
    }


def test_root_key_rotation_is_refused_if_the_current_key_is_missing_from_the_file(tmp_path) -> None:
    root_key = open_root_key(str(tmp_path / "root.key"))
    first = root_key.create()
    with pytest.raises(RootKeyUnavailable, match="lacks version 00, which is in use"):
        next_version(root_key, "00", generates=True)
    assert root_key.versions() == [first]
