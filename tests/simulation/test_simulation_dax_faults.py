"""Three cache nodes keep serving while one node or one link stays failed or slow."""

import pytest

from simulation.matrix import dax

pytestmark = pytest.mark.simulation

LEADER, REPLICA, OTHER_REPLICA = "d1", "d2", "d3"
# A write takes up to about 80 ms in a healthy cluster.
HEALTHY_WRITE_MS = 150


def counts_of(fault: str, *victim: str, delay_s: float = 0.0) -> dict[str, int]:
    assert victim in dax.victims(fault)
    outcome = dax.run(fault, victim, delay_s, seed=1)
    assert not outcome.violation
    return outcome.counts


@pytest.mark.parametrize(
    ("fault", "link", "delay_s"),
    [
        ("link-cut", (LEADER, REPLICA), 0.0),
        ("link-cut", (REPLICA, OTHER_REPLICA), 0.0),
        ("link-cut-one-way", (LEADER, REPLICA), 0.0),
        ("link-cut-one-way", (REPLICA, LEADER), 0.0),
        ("link-slow", (LEADER, REPLICA), 0.05),
        ("link-slow", (LEADER, REPLICA), 1.2),
    ],
)
def test_failed_link_causes_no_takeover_and_no_slow_writes(fault: str, link: tuple[str, str], delay_s: float) -> None:
    counts = counts_of(fault, *link, delay_s=delay_s)
    assert counts["terms"] == 0
    assert counts["settled_write_ms"] < HEALTHY_WRITE_MS


@pytest.mark.parametrize(("fault", "delay_s"), [("node-isolated", 0.0), ("node-slow", 1.2)])
def test_unreachable_replica_neither_takes_over_nor_delays_writes(fault: str, delay_s: float) -> None:
    counts = counts_of(fault, REPLICA, delay_s=delay_s)
    assert counts["terms"] == 0
    assert counts["settled_write_ms"] < HEALTHY_WRITE_MS


@pytest.mark.parametrize(("fault", "delay_s"), [("node-isolated", 0.0), ("node-slow", 0.45), ("node-slow", 1.2)])
def test_isolated_or_slow_leader_is_replaced_once(fault: str, delay_s: float) -> None:
    assert counts_of(fault, LEADER, delay_s=delay_s)["terms"] == 1
