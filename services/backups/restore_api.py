"""RestoreTableFromBackup and RestoreTableToPointInTime. Each creates a loading table and the job that fills it."""

from typing import Final

from dynamo.arns import table_arn
from dynamo.errors import DynamoError, validation
from dynamo.requests.encryption import AWS_MANAGED_ALIAS, specification_of
from dynamo.requests.throughput import PROVISIONED
from router.operations.call import Call
from router.operations.change_table import still_in_use
from router.operations.table_description import describe
from router.operations.tables import check_key, split_table_name
from runtime.json_type import Json
from services.backups.backup_api import find_available
from services.backups.descriptions import billing_mode_of, source_table
from services.backups.recovery_api import find_table, to_ms, window_of
from services.backups.target_table import create_loading_table
from services.jobs.cluster import Cluster, Handler
from services.jobs.table import Job
from services.jobs.table_requests import INDEX_DEFINITION, INDEX_MEMBERS, indexes_of, picked, throughput_of
from services.kms.table_keys import find_key, require_usable
from topology.base.job_kinds import BACKUP, RESTORE
from wire.catalog_pb2 import NOT_ENCRYPTED


def _fixed_part(index: Json) -> object:
    """Return what an override cannot change: the keys that items were validated against, or a whole vector index."""
    if "VectorAttribute" not in index:
        return index.get("KeySchema")
    projection = index["Projection"] | {"NonKeyAttributes": sorted(index["Projection"].get("NonKeyAttributes", ()))}
    schema = sorted(index.get("SearchSchema", ()), key=lambda element: element["AttributeName"])
    return index | {"Projection": projection, "SearchSchema": schema}


def create_request(source: Json, request: Json) -> Json:
    """Build the CreateTable request for a restore from the source's description and the overrides. Pure."""
    mode_before = billing_mode_of(source)
    mode = request.get("BillingModeOverride", mode_before)

    def for_mode(original: Json) -> Json:
        kept = ["ProvisionedThroughput" if mode == PROVISIONED else "OnDemandThroughput"] if mode == mode_before else []
        return picked(original, *INDEX_DEFINITION, *kept)

    wanted = {"TableName": request["TargetTableName"], "KeySchema": source["KeySchema"], "BillingMode": mode}
    wanted |= for_mode(throughput_of(source)) | picked(source.get("TableClassSummary", {}), "TableClass")
    for member in ("ProvisionedThroughput", "OnDemandThroughput", "SSESpecification"):
        if f"{member}Override" in request:
            wanted[member] = request[f"{member}Override"]
    keys = list(source["KeySchema"])
    for member in INDEX_MEMBERS:
        known = {index["IndexName"]: for_mode(index) for index in indexes_of(source, member)}
        for index in request.get(member.removesuffix("es") + "Override", known.values()):
            before = known.get(index["IndexName"], {})
            if _fixed_part(before) != _fixed_part(index):
                raise validation(
                    f"Index {index['IndexName']} does not match a secondary index that existed in the source table "
                    "and cannot be created during the restore operation"
                )
            wanted.setdefault(member, []).append(before | index)
            keys += index.get("KeySchema") or index.get("SearchSchema", ())
    used = {key["AttributeName"] for key in keys}
    return wanted | {
        "AttributeDefinitions": [one for one in source["AttributeDefinitions"] if one["AttributeName"] in used]
    }


async def _inherited_key(cluster: Cluster, region: str, table: Json) -> str:
    """Return the KMS key for a restore without SSESpecificationOverride: the source's key, or "" if it has none."""
    if "SSEDescription" not in table:
        return ""
    if split_table_name(table["TableArn"], region)[0] != region:
        raise validation("Invalid Request: sseSpecificationOverride must be provided for cross-region restores")
    # If another cluster took the backup, its KMS key may be usable for reading but not for new tables.
    arn = await find_key(cluster, region, table["TableName"], table["SSEDescription"]["KMSMasterKeyArn"])
    return arn or AWS_MANAGED_ALIAS


async def _restore(cluster: Cluster, call: Call, request: Json, table: Json, source: Json, is_encrypted: bool) -> Json:
    name, uuid = request["TargetTableName"], cluster.services.new_uuid()
    summary = {"SourceTableArn": table["TableArn"], "RestoreDateTime": source["time_ms"] / 1000}
    if "BackupArn" in request:
        summary["SourceBackupArn"] = request["BackupArn"]
    job = Job(RESTORE, cluster.new_id(), {"table_arn": table_arn(call.region, name), "uuid": uuid, "source": source})
    try:
        wanted = create_request(table, request)
        if not wanted.get("SSESpecification"):
            wanted["SSESpecification"] = specification_of(await _inherited_key(cluster, call.region, table))
        settings = {"RestoreSummary": summary}
        made = await create_loading_table(cluster, call, wanted, job, uuid, settings, is_encrypted=is_encrypted)
    except DynamoError as error:
        if error.code != "ResourceInUseException":
            raise
        other = cluster.copy.tables.find(call.region, name)
        if other is not None and not other.is_active:
            raise DynamoError("TableInUseException", still_in_use(other.state, name).message) from None
        raise DynamoError("TableAlreadyExistsException", error.message) from None
    return {"TableDescription": describe(made, cluster.clock.wall_ms(), "CREATING")}


async def restore_from_backup(cluster: Cluster, call: Call, request: Json) -> Json:
    manifest = (await find_available(cluster, request["BackupArn"])).manifest
    if (key := manifest.data_key) is not None:
        cluster.authorizer.require_key(call.caller, ("kms:Decrypt",), key.arn, manifest.table["TableName"])
        await require_usable(cluster, key)
    source = {"kind": BACKUP, "id": manifest.backup_id, "time_ms": manifest.moment_ms, "since_ms": None}
    return await _restore(cluster, call, request, manifest.table, source, manifest.is_encrypted)


async def restore_to_point_in_time(cluster: Cluster, call: Call, request: Json) -> Json:
    names = list(picked(request, "SourceTableArn", "SourceTableName").values())
    if len(names) != 1:
        raise validation("Invalid Request: Exactly one of SourceTableArn and SourceTableName must be specified")
    if request.get("UseLatestRestorableTime", False) == ("RestoreDateTime" in request):
        raise validation(
            "Invalid Request: Exactly one of RestoreDateTime and UseLatestRestorableTime must be specified"
        )
    table = find_table(cluster, call, names[0])
    check_key(table)
    cluster.require_archive()
    window = await window_of(cluster, table)
    time_ms = to_ms(request["RestoreDateTime"]) if "RestoreDateTime" in request else window.latest_ms
    refusal = window.clock_refusal(time_ms)
    if not refusal and not window.contains(time_ms):
        raise DynamoError("InvalidRestoreTimeException", window.outside_message(time_ms, table.name))
    if refusal := refusal or window.refusal(time_ms):
        raise DynamoError("InvalidRestoreTimeException", f"Invalid RestoreDateTime: {refusal}")
    described, is_encrypted = source_table(table, cluster.clock.wall_ms()), table.encryption != NOT_ENCRYPTED
    return await _restore(cluster, call, request, described, window.source(time_ms), is_encrypted)


HANDLERS: Final[dict[str, Handler]] = {
    "RestoreTableFromBackup": restore_from_backup,
    "RestoreTableToPointInTime": restore_to_point_in_time,
}
