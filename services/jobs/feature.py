"""How a feature plugs into the router and the worker. server.features lists the features."""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path

from router.http.exchange import Exchange
from router.operations.registry import Run
from runtime.tasks import TaskOwner
from services.jobs.cluster import Cluster, Handler, RegionHandler
from services.jobs.kinds import Kind

# Receives a request with its method and path, and returns whether it will handle the request.
RestHandler = Callable[[Exchange, bytes, bytes], bool]


@dataclass(frozen=True, slots=True, kw_only=True)
class Feature:
    """Everything that one feature adds to a cluster."""

    # DynamoDB operations that are coroutines. A task named after a core operation, such as `UpdateTable` or
    # `UpdateTable.SSESpecification`, runs only when that operation hands the call over (router.operations.tasks).
    tasks: Mapping[str, Handler] = field(default_factory=dict)
    # DynamoDB operations that are written with callbacks, like those of router.operations.
    operations: Mapping[str, Run] = field(default_factory=dict)
    # The methods that other regions may call, keyed by their name on the wire.
    region_methods: Mapping[str, RegionHandler] = field(default_factory=dict)
    # Builds the handler for HTTP paths other than `/`, and for the X-Amz-Target of services other than DynamoDB. The
    # path argument is the cluster's data directory.
    rest_api: Callable[[Cluster, Path, TaskOwner], RestHandler] | None = None
    # Classes of which every process has one instance, available as `Cluster.part`. They are created in the order of
    # `server.features.FEATURES`, so a constructor can use the parts before it.
    parts: Sequence[Callable[[Cluster, TaskOwner], object]] = ()
    # Called only by workers, so that a router does not spend time and memory on importing the code of jobs.
    job_kinds: Callable[[], Mapping[str, Kind]] = dict
