"""DiskWatch distinguishes a hung disk from a slow one, and from a paused process."""

import pytest
from node_support import put_in_group

from node.base.disk_watch import SLOW_FOR_S, DiskWatch
from node.hosting.syncs import SYNC_STUCK_S
from simulation.scripted.quiet import QuietCluster

pytestmark = pytest.mark.unit


def run_operation(watch: DiskWatch, *, start: float, seconds: float) -> float | None:
    """Poll during one operation, and return after how many seconds it counted as hung, if it did."""
    number, hung_after_s = watch.started(start), None
    for tick in range(1, int(seconds * 4) + 1):
        waited_s = watch.poll(start + tick / 4)
        if watch.is_hung and hung_after_s is None:
            hung_after_s = waited_s
    assert watch.ended(number, start + seconds) == seconds
    assert (watch.poll(start + seconds), watch.is_hung) == (0.0, False)
    return hung_after_s


@pytest.mark.parametrize(
    ("earlier_s", "idle_s", "hung_after_s"),
    [
        pytest.param(0.25, 0.0, 1.25, id="a fast disk gets one second"),
        pytest.param(2.5, 0.0, 5.25, id="a slow disk gets twice its last duration"),
        pytest.param(2.5, SLOW_FOR_S, 1.25, id="earlier slowness expires"),
        pytest.param(5.0, 0.0, 1.25, id="an earlier hang does not count as slowness"),
    ],
)
def test_hung_disk_timeout_adapts_to_the_duration_of_recent_operations(
    earlier_s: float, idle_s: float, hung_after_s: float
) -> None:
    watch = DiskWatch("read", timeout_s=0.2)
    run_operation(watch, start=100.0, seconds=earlier_s)
    assert run_operation(watch, start=100.0 + earlier_s + idle_s, seconds=10.0) == hung_after_s


@pytest.mark.parametrize(("idle_s", "is_slow"), [(0.0, True), (SLOW_FOR_S, False)])
def test_disk_is_temporarily_marked_slow_after_two_slow_operations_in_quick_succession(idle_s, is_slow) -> None:
    watch = DiskWatch("read", timeout_s=1.0)
    run_operation(watch, start=100.0, seconds=2.0)
    assert not watch.is_slow(102.0)
    run_operation(watch, start=102.0 + idle_s, seconds=2.0)
    assert watch.is_slow(104.0 + idle_s) == is_slow
    assert not watch.is_slow(104.0 + idle_s + SLOW_FOR_S)


def test_recently_slow_disk_is_marked_slow_again_after_a_single_stall() -> None:
    watch = DiskWatch("read", timeout_s=1.0)
    for start in (100.0, 102.0, 110.0 + SLOW_FOR_S):
        assert not watch.is_slow(start)
        run_operation(watch, start=start, seconds=2.0)
    assert watch.is_slow(112.0 + SLOW_FOR_S)


def test_hung_disk_operation_is_detected_even_while_others_complete() -> None:
    watch = DiskWatch("read", timeout_s=1.0)
    watch.started(100.0)
    for now in (100.5, 101.0, 101.5):
        watch.ended(watch.started(now), now)
    assert (watch.poll(101.5), watch.is_hung) == (1.5, True)


def test_process_pause_is_not_mistaken_for_a_hung_disk() -> None:
    watch = DiskWatch("sync", timeout_s=1.0)
    watch.started(100.0)
    assert [watch.poll(now) for now in (100.5, 160.5, 161.0)] == [0.5, 0.5, 1.0]
    assert not watch.is_hung


def test_process_pause_during_an_fsync_is_not_mistaken_for_a_hung_disk() -> None:
    """A pause longer than SYNC_STUCK_S must not be mistaken for a hung disk."""
    cluster = QuietCluster()
    leader = cluster.leader(1)
    machine = cluster.machines[leader.node_id]
    machine.slow_syncs_until = cluster.world.now + 1.0
    cluster.fake_router(leader).submit(put_in_group(1, "v"))
    watch = leader.host._turns.syncs.watch
    cluster.world.run_until(cluster.world.now + 1.0, lambda: bool(watch.running))
    assert watch.running
    leader.pause(SYNC_STUCK_S + 1.0)
    cluster.run(SYNC_STUCK_S + 2.0)
    assert machine.process is leader
    cluster.settle(1)
