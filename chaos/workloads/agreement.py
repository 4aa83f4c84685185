"""The final check that all replicas hold the same items.

It runs when no fault is active, no client writes and no replica lags. A router serves eventually consistent reads from
its nearest replica. Reading through every router therefore reaches each node that shares an AZ with a router. If one of
those nodes served no read, the check is undecided.
"""

from __future__ import annotations

import asyncio
from collections.abc import Collection, Mapping
from dataclasses import replace

from chaos.clients.log import CallOutcome
from chaos.clients.session import CallResult, Session
from chaos.result import Verdict
from chaos.workloads.base import FINAL_READ_ATTEMPTS, FINAL_READ_PAUSE_S, WorkloadError, final_item, read, verdict
from runtime.latency import HOLD_S
from runtime.plurals import counted


async def replicas_agree(session: Session, nodes: Mapping[str, str]) -> Verdict:
    """Compare a strong read of each used key with an eventual read through every router. `nodes` maps names to AZs."""
    wrong: list[str] = []
    seen: set[str] = set()
    keys = session.keys()
    if keys:
        await _until_reads_are_local(session, next(iter(keys)), nodes)
    for key in keys:
        expected = await final_item(session, key)
        for number, pool in enumerate(session.pools):
            result = await _nearest(session, key, number)
            seen.add(result.served_by)
            if result.item != expected:
                where = f"{result.served_by or '?'} (through {pool.name})"
                wrong.append(f"{key}: {where} has {result.item}, but a strong read returned {expected}")
    return agreement(wrong, len(keys), seen, nodes, {pool.az for pool in session.pools})


def agreement(
    wrong: list[str], items: int, seen: Collection[str], nodes: Mapping[str, str], zones: set[str]
) -> Verdict:
    """Build the verdict. `seen` names the nodes that served reads, `nodes` maps to AZs, and `zones` have routers."""
    compared = sorted(name for name in seen if name)
    detail = f"{counted(items, 'item')} compared on {', '.join(compared) or 'no node'}"
    unreached = sorted(name for name, az in nodes.items() if name not in seen and az not in zones)
    if unreached:
        detail += f"; skipped {', '.join(unreached)} (no router in the same AZ)"
    found = verdict("replicas agree", wrong, detail)
    missing = sorted(name for name, az in nodes.items() if name not in seen and az in zones)
    if wrong or (items and len(compared) > 1 and not missing):
        return found
    reason = f"nothing was read from {', '.join(missing)}" if missing else "there was nothing to compare"
    return replace(found, held=False, decided=False, violations=(reason,))


async def _until_reads_are_local(session: Session, key: str, nodes: Mapping[str, str]) -> None:
    """Wait a limited time until each router reads from its own AZ. It avoids a node that was slow a moment ago."""
    end_s = session.now_s() + 2 * HOLD_S
    for number, pool in enumerate(session.pools):
        near = {name for name, az in nodes.items() if az == pool.az}
        while near and session.now_s() < end_s:
            if (await _nearest(session, key, number)).served_by in near:
                break
            await asyncio.sleep(FINAL_READ_PAUSE_S)


async def _nearest(session: Session, key: str, number: int) -> CallResult:
    for _ in range(FINAL_READ_ATTEMPTS):
        result = await read(session, key, client=number, strong=False)
        if result.outcome is CallOutcome.OK:
            return result
        await asyncio.sleep(FINAL_READ_PAUSE_S)
    raise WorkloadError(f"cannot read {key} through {session.pools[number].name}")
