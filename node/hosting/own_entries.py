"""Lets a request handler commit an entry that the node itself creates, and wait for the outcome."""

import asyncio

from node.hosting.host import NodeHost
from wire import log_pb2


async def commit_own(host: NodeHost, group_id: int, entry: log_pb2.LogEntry) -> bool:
    """Return True once the entry is committed, and False if it was not or the outcome is unknown."""
    committed: asyncio.Future[bool] = asyncio.get_running_loop().create_future()
    host.replicas[group_id].propose_own(
        entry, lambda is_committed: None if committed.done() else committed.set_result(is_committed)
    )
    host.wake(group_id)
    return await committed
