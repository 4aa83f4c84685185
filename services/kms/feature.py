"""Registers the built-in KMS."""

from typing import Final

from services.jobs.feature import Feature
from services.jobs.json_endpoint import JsonEndpoint
from services.jobs.kinds import Kind
from services.kms import deletion
from services.kms.endpoint import kms_service
from topology.base.job_kinds import KMS_DELETION

KMS: Final = Feature(
    rest_api=lambda cluster, _folder, tasks: JsonEndpoint(kms_service(cluster), tasks, cluster.barrier).take,
    job_kinds=lambda: {KMS_DELETION: Kind(deletion.run)},
)
