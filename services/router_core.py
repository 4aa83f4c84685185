"""The parts of a router that its listeners and its console use. server.core builds them."""

from collections.abc import Mapping
from dataclasses import dataclass

from router.access.authorizer import Authorizer
from router.counts import Counts
from router.operations.registry import Operations
from router.routing.catalog_copy import CatalogCopy
from router.routing.catalog_reader import CatalogReader
from router.routing.dispatcher import Dispatcher
from router.routing.write_check import WriteCheck
from router.transactions.counting import TransactionCounts
from runtime.memory import MemoryBudget
from services.jobs.cluster import Cluster


@dataclass(frozen=True, slots=True)
class RouterCore:
    copy: CatalogCopy
    reader: CatalogReader
    counts: Counts
    dispatcher: Dispatcher
    operations: Operations
    # The memory budget for large requests.
    memory: MemoryBudget
    write_check: WriteCheck
    # Keyed by "write" and "read".
    transactions: Mapping[str, TransactionCounts]
    cluster: Cluster

    @property
    def authorizer(self) -> Authorizer:
        """Checks permissions, also for requests that are not DynamoDB operations."""
        return self.cluster.authorizer
