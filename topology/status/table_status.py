"""The status of tables and of their encryption, for DescribeTable, the CLI and the console. Pure.

Invariant: nothing that is returned here is secret.
"""

from typing import Any, Final

from dynamo.indexes import IndexState
from topology.catalog.global_tables import is_changing
from topology.catalog.tables import ACTIVE, CREATING, SYSTEM_REGION, TableInfo, TablesByName
from wire import catalog_pb2 as pb

INACCESSIBLE: Final = "INACCESSIBLE_ENCRYPTION_CREDENTIALS"
_STATUS_WITHOUT_KEY: Final = {
    pb.NOT_ARCHIVED: INACCESSIBLE,
    pb.ARCHIVAL_BACKING_UP: "ARCHIVING",
    pb.ARCHIVAL_DROPPING: "ARCHIVING",
    pb.ARCHIVED: "ARCHIVED",
}


def table_status(table: TableInfo) -> str:
    """Return the TableStatus: UPDATING while an index, stream or replica changes, except during a backfill."""
    if table.state == CREATING:
        return "CREATING"
    if table.state != ACTIVE:
        return "DELETING"
    if table.key_problem is not None:
        return _STATUS_WITHOUT_KEY[table.archival]
    is_updating = any(index.state in (IndexState.CREATING, IndexState.DELETING) for index in table.indexes)
    return "UPDATING" if is_updating or table.has_unsettled_stream or is_changing(table.global_table) else "ACTIVE"


def encryption_report(tables: TablesByName, kms_endpoint: str) -> dict[str, Any]:
    """The root key in use, the KMS, and the clients' tables that are encrypted or being encrypted."""
    return {
        "RootKeyId": tables.encryption.root_key_id,
        "EncryptsAll": tables.encryption.encrypts_all,
        "Kms": kms_endpoint or "built-in",
        "Tables": [
            _encryption_row(table)
            for _, table in sorted(tables.by_name.items())
            if table.encryption != pb.NOT_ENCRYPTED and table.region != SYSTEM_REGION
        ],
    }


def _encryption_row(table: TableInfo) -> dict[str, str]:
    state = "encrypted" if table.encryption == pb.ENCRYPTED else "encrypting"
    row = {"Region": table.region, "TableName": table.name, "State": state, "TableStatus": table_status(table)}
    if table.key is not None:
        row["KeyArn"] = table.key.arn
    if table.key_problem is not None:
        row["KeyProblem"] = f"{table.key_problem.code}: {table.key_problem.message}"
    return row
