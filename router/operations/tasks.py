"""Hands a call over to a coroutine of a feature (services.jobs.task_runner)."""

from typing import Any

from dynamo.errors import unknown_operation
from router.operations.call import Call, NeedsCatalog, Services


def run_as_task(name: str, services: Services, call: Call, request: dict[str, Any]) -> None:
    """Start the task `name`, after a strong read of the catalog."""
    if services.run_task is None:
        raise unknown_operation(name)
    if not call.catalog_confirmed:
        raise NeedsCatalog
    services.run_task(name, call, request)
