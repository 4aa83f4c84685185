"""Registers Application Auto Scaling."""

from typing import Final

from services.auto_scaling import demand
from services.auto_scaling.endpoint import auto_scaling_service
from services.auto_scaling.scaler import Scaler
from services.jobs.feature import Feature
from services.jobs.json_endpoint import JsonEndpoint

AUTO_SCALING: Final = Feature(
    rest_api=lambda cluster, _folder, tasks: JsonEndpoint(auto_scaling_service(cluster), tasks, cluster.barrier).take,
    region_methods=demand.METHODS,
    parts=(Scaler,),
)
