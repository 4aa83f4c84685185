"""The list of features, and the tables that routers and workers build from it."""

from functools import partial
from pathlib import Path
from typing import Final

from dax.control.feature import DAX
from router.operations.registry import CORE_OPERATIONS, OperationSet
from router.operations.tasks import run_as_task
from runtime.tasks import TaskOwner
from services.auto_scaling.feature import AUTO_SCALING
from services.backups.feature import BACKUPS
from services.capacity.feature import CAPACITY
from services.cloudwatch.feature import CLOUDWATCH
from services.encryption.feature import ENCRYPTION
from services.exports.feature import EXPORTS
from services.global_tables.feature import GLOBAL_TABLES
from services.imports.feature import IMPORTS
from services.jobs.cluster import Cluster
from services.jobs.feature import RestHandler
from services.jobs.kinds import Kind
from services.kms.feature import KMS
from services.triggers.feature import TRIGGERS

FEATURES: Final = (
    TRIGGERS,
    BACKUPS,
    EXPORTS,
    IMPORTS,
    GLOBAL_TABLES,
    ENCRYPTION,
    KMS,
    DAX,
    CLOUDWATCH,
    CAPACITY,
    AUTO_SCALING,
)


def _all_operations() -> OperationSet:
    served = CORE_OPERATIONS
    for feature in FEATURES:
        own = [name for name in feature.tasks if name.partition(".")[0] not in CORE_OPERATIONS.runs]
        tasks = {name: partial(run_as_task, name) for name in own}
        served = served.extended({**feature.operations, **tasks})
    return served


OPERATIONS: Final = _all_operations()
TASKS: Final = {name: handler for feature in FEATURES for name, handler in feature.tasks.items()}
REGION_METHODS: Final = {name: handler for feature in FEATURES for name, handler in feature.region_methods.items()}


def job_kinds() -> dict[str, Kind]:
    """Return every kind of job, keyed by its stored name. This imports the jobs' code."""
    return {name: kind for feature in FEATURES for name, kind in feature.job_kinds().items()}


def create_parts(cluster: Cluster, tasks: TaskOwner) -> None:
    for feature in FEATURES:
        for kind in feature.parts:
            cluster.parts[kind] = kind(cluster, tasks)


def rest_api(cluster: Cluster, folder: Path, tasks: TaskOwner) -> RestHandler:
    """Return a handler that offers each request to the features in turn."""
    handlers = [feature.rest_api(cluster, folder, tasks) for feature in FEATURES if feature.rest_api]
    return lambda exchange, method, path: any(handler(exchange, method, path) for handler in handlers)
