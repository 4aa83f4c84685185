"""Waits during `trizone up` until the partitions have leaders. The supervisor passes in `Poll` and `Pause`."""

from collections.abc import Callable

from local.status.cluster_status import ClusterStatus
from runtime.clock import Clock

HAND_OVER_TIMEOUT_S = 5.0

Poll = Callable[[], ClusterStatus]
# Waits between polls, given a description of what is still missing. It raises an exception to abort the wait.
Pause = Callable[[str], None]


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
