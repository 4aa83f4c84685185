"""Runs of a DAX cluster pass, are deterministic, and detect seeded defects."""

import re
from collections.abc import Callable
from dataclasses import replace
from typing import Any, NamedTuple

import pytest
from defect_support import Patch, wrap

from dax.cache import coordinator, election, tickets
from dax.cache.coordinator import Coordinator
from dax.cache.leader import Leader
from dax.cache.members import Members
from dax.cache.node import CacheNode
from dax.cache.replica import Replica
from dax.cache.state import NodeState
from dax.operations.item_cache import ItemCache
from simulation.base.dax_plan import DaxFault, draw_plan
from simulation.dax import run
from simulation.run import run_seed

pytestmark = [pytest.mark.simulation, pytest.mark.rotating("simulation", "dax", separate=True)]

SEEDS_MAX = 48
STALE = r"was acknowledged|during a write|but the table has"
# Short and busy runs whose entries stay cached.
SHAPE = {
    "is_stored": False,
    "nodes": 3,
    "keys": 5,
    "ttl_ms": 0,
    "cache_bytes": 1 << 20,
    "doubted_keys_max": 1000,
    "faults_s": 10.0,
    "fault_interval_s": 2.5,
    "ends_with_cut_leader": False,
}


def ignore_overlaps(patch: Patch, *, of_writes: bool) -> None:
    def close(original: Any, self: tickets.Tickets, ticket: tickets.Ticket) -> set[bytes]:
        clean = original(self, ticket)
        return set(ticket.writes_begun) if ticket.is_write == of_writes else clean

    wrap(patch, tickets.Tickets, "close", close)


def miss_ignores_an_overlapping_write(patch: Patch) -> None:
    ignore_overlaps(patch, of_writes=False)


def overlapping_writes_cache_their_values(patch: Patch) -> None:
    ignore_overlaps(patch, of_writes=True)


def miss_is_filled_by_a_weak_read(patch: Patch) -> None:
    async def load(self: ItemCache, keys: Any, *, is_strong: bool) -> Any:
        tables = self._tables
        weak = type("Weak", (), {"load": lambda _, keys, is_strong: tables.load(keys, is_strong=False)})()
        weak.current = tables.current
        return await original(ItemCache(self._node, weak, self._lists, self._offload), keys, is_strong=is_strong)

    original = ItemCache._load
    patch.setattr(ItemCache, "_load", load)


def write_does_not_wait_for_replicas(patch: Patch) -> None:
    def invalidate(original: Any, self: Members, invalidation: Any, then: Callable[[], None]) -> None:
        original(self, invalidation, lambda: None)
        then()

    wrap(patch, Members, "invalidate", invalidate)


def member_is_dropped_before_its_lease_ends(patch: Patch) -> None:
    wrap(patch, Members, "expire", lambda original, self, now_s: original(self, now_s + 1.4))


def member_is_dropped_without_updating_the_record(patch: Patch) -> None:
    def dismiss(original: Any, self: Members, member: Any) -> None:
        original(self, member)
        self.remove([member.name])

    def expire(original: Any, self: Members, now_s: float) -> None:
        for member in list(self.by_name.values()):
            if now_s >= max(member.lease_ends_s, member.heard_s + 2.0):
                self.dismiss(member)

    wrap(patch, Members, "dismiss", dismiss)
    wrap(patch, Members, "expire", expire)


def new_leader_does_not_wait_for_old_leases(patch: Patch) -> None:
    patch.setattr(election, "LEASE_WAIT_S", 0.0)


def new_leader_forgets_the_members(patch: Patch) -> None:
    def create(original: Any, self: Members, epoch: int, _inherited: Any, now_s: float) -> None:
        original(self, epoch, (), now_s)

    wrap(patch, Members, "__init__", create)


def support_of_one_node_renews_the_lease(patch: Patch) -> None:
    def supported_s(original: Any, self: Members, node_ids: Any, now_s: float) -> float:
        return max(original(self, [node_id], now_s) for node_id in node_ids)

    wrap(patch, Members, "supported_s", supported_s)


def key_is_not_in_doubt_after_an_unknown_outcome(patch: Patch) -> None:
    def doubt(self: Coordinator, keys: Any) -> None:
        for key in keys:
            self._caches.of(key).drop(key)

    patch.setattr(coordinator.Coordinator, "_doubt", doubt)


def new_leader_drops_its_keys_in_doubt(patch: Patch) -> None:
    def create(original: Any, self: Leader, state: NodeState, *more: Any) -> None:
        for key in state.doubts.listed(0.0):
            state.doubts.remove(key)
        original(self, state, *more)

    wrap(patch, Leader, "__init__", create)


def non_member_leads_without_keys_in_doubt(patch: Patch) -> None:
    wrap(patch, election.Election, "__init__", lambda original, *arguments: original(*arguments[:-1], 0.0))


def unconfirmed_write_is_not_invalidated(patch: Patch) -> None:
    async def invalidate(_self: CacheNode, _keys: Any) -> list[bytes]:
        return []

    patch.setattr(CacheNode, "invalidate", invalidate)


def rejoining_node_keeps_its_cache(patch: Patch) -> None:
    def welcome(original: Any, self: Replica, message: Any) -> None:
        self._state.member = message.member
        original(self, message)

    wrap(patch, Replica, "_take_welcome", welcome)


def resuming_member_misses_invalidations(patch: Patch) -> None:
    patch.setattr(Coordinator, "unsettled_keys", lambda _self: [])


def replica_stores_a_value_that_is_being_written(patch: Patch) -> None:
    def store(original: Any, self: Replica, entries: Any) -> None:
        original(self, [type(entry)(key=entry.key, value=entry.value, age_s=entry.age_s) for entry in entries])

    wrap(patch, Replica, "_store", store)


def lost_session_keeps_its_tickets(patch: Patch) -> None:
    patch.setattr(Coordinator, "abandon", lambda _self, _requester: None)


def leader_stays_although_cut_off_from_the_database(patch: Patch) -> None:
    patch.setattr(Leader, "_supported_s", lambda self, now_s: self._members.supported_s(self._state.peers, now_s))


class Case(NamedTuple):
    defect: Callable[[Patch], None]
    faults: tuple[DaxFault, ...]
    found_as: str = STALE
    overrides: dict[str, Any] = {}  # noqa: RUF012 - never changed


LONG_DOUBTS = {"write_share": 0.3, "pause_s": 0.06, "doubt_s": 12.0}
COLD_KEYS = {"keys": 30, "write_share": 0.3, "pause_s": 0.06}
CASES = [
    Case(miss_ignores_an_overlapping_write, (DaxFault.FLUSH,)),
    Case(overlapping_writes_cache_their_values, (DaxFault.CONGESTION,)),
    Case(miss_is_filled_by_a_weak_read, (DaxFault.FLUSH,), STALE + "|has not cached"),
    Case(write_does_not_wait_for_replicas, (DaxFault.SLOW_LINK,)),
    Case(member_is_dropped_before_its_lease_ends, (DaxFault.CUT, DaxFault.PAUSE)),
    Case(
        member_is_dropped_without_updating_the_record,
        (DaxFault.ISOLATE, DaxFault.RECORD_READ_ONLY),
        overrides=COLD_KEYS | {"nodes": 2},
    ),
    Case(
        new_leader_does_not_wait_for_old_leases,
        (DaxFault.CUT, DaxFault.DATABASE_CUT, DaxFault.RESET),
        STALE + "|both lead",
    ),
    Case(new_leader_forgets_the_members, (DaxFault.STOP, DaxFault.ISOLATE), STALE + "|after a failover"),
    Case(support_of_one_node_renews_the_lease, (DaxFault.CUT, DaxFault.DATABASE_CUT), STALE + "|both lead"),
    Case(key_is_not_in_doubt_after_an_unknown_outcome, (DaxFault.DATABASE_FLAKY,)),
    Case(new_leader_drops_its_keys_in_doubt, (DaxFault.LATE_WRITES,), overrides=LONG_DOUBTS),
    Case(non_member_leads_without_keys_in_doubt, (DaxFault.LATE_WRITES,), overrides=LONG_DOUBTS | {"nodes": 1}),
    Case(unconfirmed_write_is_not_invalidated, (DaxFault.PAUSE, DaxFault.RESET), overrides={"doubt_s": 0.5}),
    Case(rejoining_node_keeps_its_cache, (DaxFault.PAUSE,), overrides=COLD_KEYS),
    Case(resuming_member_misses_invalidations, (DaxFault.RESET, DaxFault.SLOW_LINK)),
    Case(replica_stores_a_value_that_is_being_written, (DaxFault.CONGESTION,)),
    Case(lost_session_keeps_its_tickets, (DaxFault.KILL, DaxFault.RESET), r"still has \['tickets'\]"),
    Case(
        leader_stays_although_cut_off_from_the_database,
        (DaxFault.FLUSH,),
        "in a healthy cluster",
        {"ends_with_cut_leader": True},
    ),
]


@pytest.mark.parametrize("case", CASES, ids=lambda case: case.defect.__name__)
def test_a_defect_in_the_cache_is_detected(case: Case, monkeypatch: Patch) -> None:
    shape = SHAPE | {"faults": case.faults} | case.overrides
    monkeypatch.setattr(run, "draw_plan", lambda seed, draw: replace(draw_plan(seed, draw), **shape))
    with monkeypatch.context() as broken:
        case.defect(broken)
        reports = (run_seed(seed, only="dax") for seed in range(1, SEEDS_MAX + 1))
        found = next((report for report in reports if report.violation), None)
    assert found is not None, f"{SEEDS_MAX} seeds do not find it"
    assert re.search(case.found_as, found.violation), f"seed {found.seed} finds something else: {found.violation}"
    assert not run_seed(found.seed, only="dax").violation, f"seed {found.seed} fails without the defect too"


@pytest.mark.parametrize("seed", [3, 25], ids=["model", "storage cluster"])
def test_dax_simulation_passes_and_is_deterministic_across_processes(digest_in_another_process, seed: int) -> None:
    report = run_seed(seed, only="dax")
    assert not report.violation
    assert report.of_kind["cached_reads"] > 10
    assert bool(report.elections) == (seed == 25)
    assert digest_in_another_process("--dax", "--seed", str(seed)) == report.digest
