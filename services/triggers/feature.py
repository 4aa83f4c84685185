"""Registers functions and Kinesis destinations."""

from pathlib import Path
from typing import Final

from runtime.tasks import TaskOwner
from services.jobs.cluster import Cluster
from services.jobs.feature import Feature, RestHandler
from services.jobs.kinds import Kind
from services.triggers import kinesis_api
from services.triggers.mappings import Mappings
from services.triggers.names import Names
from services.triggers.rest import RestApi
from services.triggers.specs import KINESIS, MAPPING


def _rest_api(cluster: Cluster, folder: Path, tasks: TaskOwner) -> RestHandler:
    return RestApi(cluster, Mappings(cluster, Names(cluster.settings, folder)), tasks).take


def _job_kinds() -> dict[str, Kind]:
    from services.triggers import functions, kinesis

    return {MAPPING: Kind(functions.run), KINESIS: Kind(kinesis.run, kinesis.follow_catalog)}


TRIGGERS: Final = Feature(
    operations={
        "DescribeKinesisStreamingDestination": kinesis_api.describe_destinations,
        "DisableKinesisStreamingDestination": kinesis_api.disable_destination,
        "EnableKinesisStreamingDestination": kinesis_api.enable_destination,
        "UpdateKinesisStreamingDestination": kinesis_api.update_destination,
    },
    rest_api=_rest_api,
    job_kinds=_job_kinds,
)
