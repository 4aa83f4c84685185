"""Waits until a cluster's processes are ready and its partitions have leaders, and reports the progress.

The supervisor passes in the functions that poll and pause.
"""

from collections.abc import Callable, Sequence

from local.clients.cache_nodes import CacheNodeResponse
from local.clients.status_probe import NodeResponse, RouterResponse
from local.status.cluster_status import ClusterStatus
from runtime.clock import Clock
from topology.settings.cluster import ClusterSettings, RouterSettings
from topology.settings.dax import CacheNodeSettings
from topology.status.lost_writes import awaiting_founders

HAND_OVER_TIMEOUT_S = 5.0

Poll = Callable[[], ClusterStatus]
# Waits between polls, given a description of what is still missing. It raises an exception to abort the wait.
Pause = Callable[[str], None]


def await_nodes(
    poll: Callable[[], Sequence[NodeResponse]],
    running: Callable[[], frozenset[str]],
    pause: Pause,
    echo: Callable[[str], None],
) -> None:
    """Wait until every node that `poll` queries responds. `running` returns the processes that run on this machine."""
    silent: dict[str, str] | None = None
    while silent is None or silent:
        before = silent
        responses = poll()
        silent = {response.node_id: response.reason for response in responses if response.status is None}
        awaited = {one.node_id: one.status.awaited_founders for one in responses if one.status is not None}
        waits = {name: awaiting_founders(name, others).text for name, others in awaited.items() if others}
        # An empty founder is not waited for if it needs a node that nobody has started here.
        silent |= {name: waits[name] for name in waits if running().issuperset(awaited[name])}
        for name in awaited:
            if name not in silent and (before is None or name in before):
                echo(waits.get(name, f"node {name} is up"))
        if silent:
            pause(", ".join(f"node {name}: {reason}" for name, reason in silent.items()))


def await_routers(
    settings: ClusterSettings,
    waiting: Sequence[RouterSettings],
    poll: Callable[[Sequence[RouterSettings]], Sequence[RouterResponse]],
    pause: Pause,
    echo: Callable[[str], None],
) -> None:
    while waiting:
        ready = {response.router_id: response for response in poll(waiting)}
        for router in waiting:
            if ready[router.id].ready:
                sdk = f" (SDK: {router.grpc_address})" if router.grpc_address else ""
                echo(f"router {router.id} is serving {settings.endpoint_of(router)}{sdk}")
        waiting = [router for router in waiting if not ready[router.id].ready]
        if waiting:
            pause(", ".join(f"router {router.id}: {ready[router.id].reason}" for router in waiting))


def await_cache_nodes(
    settings: ClusterSettings,
    waiting: Sequence[CacheNodeSettings],
    poll: Callable[[Sequence[CacheNodeSettings]], Sequence[CacheNodeResponse]],
    pause: Pause,
    echo: Callable[[str], None],
) -> None:
    while waiting:
        problems = {response.node_id: response.problem for response in poll(waiting) if response.problem}
        for node in waiting:
            if node.id not in problems:
                echo(f"cache node {node.id} is serving {settings.dax_endpoint_of(node)}")
        waiting = [node for node in waiting if node.id in problems]
        if waiting:
            pause(", ".join(f"cache node {name}: {why}" for name, why in problems.items()))


def await_leaders(poll: Poll, pause: Pause, echo: Callable[[str], None]) -> None:
    """Wait until every partition has a leader, and report the progress."""
    catalog_leader, with_leader = "", 0
    while True:
        status = poll()
        if status.catalog_leader and not catalog_leader:
            echo(f"catalog group has a leader: {status.catalog_leader}")
        if status.with_leader > with_leader:
            echo(f"{status.with_leader} of {len(status.partitions) - 1} partitions have leaders")
        catalog_leader, with_leader = status.catalog_leader or catalog_leader, max(with_leader, status.with_leader)
        if status.is_led:
            return
        missing = [str(partition.id) for partition in status.partitions if not partition.leader]
        pause(f"no leader for partitions {', '.join(missing)}")


def await_preferred_leaders(poll: Poll, pause: Pause, clock: Clock) -> None:
    """Wait briefly for a new cluster's leadership transfers, so that they do not pause a client's first requests.

    The cluster works without them, so running out of time is not an error.
    """
    give_up_at = clock.monotonic() + HAND_OVER_TIMEOUT_S
    while clock.monotonic() < give_up_at:
        status = poll()
        if status.layout is not None and status.is_led and not status.expects_hand_over:
            return
        pause("leaders are moving to their preferred nodes")
