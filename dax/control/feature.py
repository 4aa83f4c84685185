"""Registers the management API of DAX."""

from typing import Final

from dax.control.endpoint import dax_service
from services.jobs.feature import Feature
from services.jobs.json_endpoint import JsonEndpoint

DAX: Final = Feature(
    rest_api=lambda cluster, _folder, tasks: JsonEndpoint(dax_service(cluster), tasks, cluster.barrier).take
)
