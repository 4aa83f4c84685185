"""Registers whose written values are unique: what calls saw ties them into chains that nothing can come between. Pure.

Called by testbed.histories.linearizability. A call that saw a value, or swapped it for another, took effect after its
writer and before any other write; so a chain (a write, its readers, the swap of it, the readers of that, ...) is one
block of every order, and only blocks are to be ordered (testbed.histories.blocks). Source: Gibbons and Korach, "Testing
Shared Memories" (1997), here with swaps, old values and deletions. Invariant: as in testbed.histories.search.
"""

from __future__ import annotations

import math
from collections import deque
from collections.abc import Sequence
from dataclasses import dataclass, field

from testbed.histories.model import is_observer, required_value
from testbed.histories.records import Action, Call
from testbed.histories.results import NoValidOrder


@dataclass(slots=True)
class Block:
    """Calls that take effect without another write between them.

    `starts_empty`: it begins where there is no value; `ends_empty`: it ends so. `must_end` is the first return of
    its calls: whatever was invoked later comes later. `ready_from` is the last invocation of its calls.
    """

    calls: list[Call]
    starts_empty: bool
    ends_empty: bool
    must_end: float = math.inf
    ready_from: float = -math.inf
    is_optional: bool = False


@dataclass(slots=True)
class _CallsByValue:
    """Who needs which value."""

    observers: dict[str, list[Call]] = field(default_factory=dict)
    changers: dict[str, Call] = field(default_factory=dict)


def is_unique_register(calls: Sequence[Call]) -> bool:
    """Whether these calls are of a register and no value is written twice."""
    written = set()
    for call in calls:
        if call.action not in (Action.READ, Action.PUT, Action.DELETE, Action.SWAP_IF):
            return False
        if call.failed or call.action not in (Action.PUT, Action.SWAP_IF):
            continue
        if call.value is None or call.value in written:
            return False
        written.add(call.value)
    return True


def make_blocks(calls: Sequence[Call]) -> list[Block]:
    """The blocks of a register's calls; raises Impossible."""
    writers = {call.value: call for call in calls if call.value is not None and not call.failed}
    kept = _relevant_calls(calls, writers)
    by_value, blocks, starts = _CallsByValue(), [], []
    for call in kept:
        is_required, needed = required_value(call)
        if call.action is Action.SWAP_IF and call.failed and call.observed == call.expected:
            raise NoValidOrder("a swap failed although it saw the expected value", [call])
        writes = call.value is not None and not call.failed and call.action is not Action.READ
        if not is_required or needed is None:
            if writes:
                starts.append(call)
            else:
                # A deletion of whatever is there, or one who saw nothing.
                is_open = call.is_open
                blocks.append(_with_time_bounds(Block([call], is_required, True, is_optional=is_open)))
        elif needed not in writers:
            raise NoValidOrder(f"a call saw {needed!r}, which was never written", [call])
        elif is_observer(call):
            by_value.observers.setdefault(needed, []).append(call)
        elif needed in by_value.changers:
            raise NoValidOrder(f"two calls replaced the same value {needed!r}", [by_value.changers[needed], call])
        else:
            by_value.changers[needed] = call
    blocks += [_chain(start, by_value) for start in starts]
    in_blocks = sum(len(block.calls) for block in blocks)
    if in_blocks != len(kept):
        placed = {id(call) for block in blocks for call in block.calls}
        raise NoValidOrder(
            "these swaps depend on each other's values in a cycle", [one for one in kept if id(one) not in placed][:10]
        )
    return blocks


def _relevant_calls(calls: Sequence[Call], writers: dict[str, Call]) -> list[Call]:
    """The calls without open ones that cannot matter: reads, and writes of values that nobody kept saw."""
    completed = [call for call in calls if not call.is_open]
    kept = [call for call in calls if call.is_open and call.action is Action.DELETE]
    wanted: set[str] = set()
    queue = deque(completed)
    while queue:
        call = queue.popleft()
        if call.failed and call.action is not Action.SWAP_IF:
            continue
        kept.append(call)
        needed = required_value(call)[1]
        if needed is not None and needed not in wanted:
            wanted.add(needed)
            writer = writers.get(needed)
            if writer is not None and writer.is_open:
                queue.append(writer)
    return kept


def _chain(start: Call, by_value: _CallsByValue) -> Block:
    """The block that begins with this write; raises Impossible when its calls cannot follow one another in time."""
    block = Block([], required_value(start)[0], False)
    latest: Call | None = None
    changer: Call | None = start
    while changer is not None:
        value = changer.value if changer.action is not Action.DELETE else None
        stage = [changer] if value is None else [changer, *by_value.observers.get(value, ())]
        for call in stage:
            before = latest if call is changer or (latest and latest.invoked_at > changer.invoked_at) else changer
            if before is not None and call.returned_at < before.invoked_at:
                raise NoValidOrder(
                    "the second call returned before the first was invoked, but saw its effect", [before, call]
                )
        block.calls += stage
        latest = max([*stage, latest or changer], key=lambda call: call.invoked_at)
        block.ends_empty = value is None
        changer = by_value.changers.get(value) if value is not None else None
    return _with_time_bounds(block)


def _with_time_bounds(block: Block) -> Block:
    block.must_end = min(call.returned_at for call in block.calls)
    block.ready_from = max(call.invoked_at for call in block.calls)
    return block
