"""Creates the table of a restore or an import. Invariant: it stays CREATING until its job has loaded all items."""

from contextlib import suppress

from dynamo.errors import DynamoError, invalid_parameter
from dynamo.requests import parse_create_table, validator_for
from router.operations.call import Call, operation_of
from router.operations.create_table import create_command, created_table
from runtime.json_type import Json
from services.jobs.cluster import Cluster
from services.jobs.table import Job
from services.kms.table_keys import authorize_new_key, check_new_key, encryption_of_new_table
from topology.catalog.tables import TableInfo
from wire import catalog_pb2


async def create_loading_table(
    cluster: Cluster,
    call: Call,
    request: Json,
    job: Job,
    uuid: str,
    settings: Json | None = None,
    *,
    is_encrypted: bool = False,
) -> TableInfo:
    """Create the table of a CreateTable request together with its job. Raises the same errors as CreateTable.

    `is_encrypted` encrypts the table even if the request names no KMS key.
    """
    if any("WarmThroughput" in index for index in request.get("GlobalSecondaryIndexes", ())):
        operation = operation_of(call)
        raise invalid_parameter(f"WarmThroughput is not supported on Global Secondary Indexes via {operation}")
    wanted = parse_create_table(validator_for("CreateTable").validate(request))
    wanted.settings.update(settings or {})
    encryption = await encryption_of_new_table(
        cluster, call.region, wanted.name, wanted.key_id, is_encrypted=is_encrypted
    )
    authorize_new_key(cluster, call.caller, wanted.key_id, encryption.key.arn, wanted.name)
    command = create_command(cluster.services, call.region, wanted, uuid)
    command.MergeFrom(encryption)
    command.load_job_json = job.for_catalog()
    await cluster.jobs.create()
    result = await cluster.command(catalog_pb2.CatalogCommand(create_table=command))
    table = created_table(cluster.services, result, wanted.name, uuid)
    # If this fails, a worker adds the job from the catalog.
    with suppress(DynamoError):
        await cluster.jobs.put(job)
    await check_new_key(cluster, table.table_id)
    return table
