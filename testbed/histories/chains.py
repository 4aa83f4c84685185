"""Groups the calls on a register into chains. Requires that no value is written twice.

A call that read or swapped a value took effect after the write of that value and before the next write. A chain
consists of a write, its readers, the swap that replaced its value, that swap's readers, and so on. No other write can
interrupt a chain, so each chain is one block, and only the blocks need ordering (testbed.histories.blocks). This
follows Gibbons and Korach, "Testing Shared Memories" (1997), extended with swaps, returned old values and deletions. As
in testbed.histories.search, a call takes effect once, between its invocation and its return. An open call may take
effect at any time after its invocation, or never.
"""

import math
from collections import deque
from collections.abc import Sequence
from dataclasses import dataclass, field

from testbed.histories.model import is_observer, required_value
from testbed.histories.records import Action, Call
from testbed.histories.results import NoValidOrder


@dataclass(slots=True)
class Block:
    """A group of calls that take effect with no other write between them.

    `starts_empty` means that the register must have no value before the block, and `ends_empty` that it has none
    afterwards. `must_end` is the block's deadline: the earliest return of its calls, so any call invoked later comes
    after the block. `ready_from` is the latest invocation of its calls.
    """

    calls: list[Call]
    starts_empty: bool
    ends_empty: bool
    must_end: float = math.inf
    ready_from: float = -math.inf
    is_optional: bool = False


@dataclass(slots=True)
class _CallsByValue:
    """For each value, the calls that observed it and the one call that replaced it."""

    observers: dict[str, list[Call]] = field(default_factory=dict)
    changers: dict[str, Call] = field(default_factory=dict)


def is_unique_register(calls: Sequence[Call]) -> bool:
    """Whether these are register operations (read, put, delete, swap) and no value is written twice."""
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
    """Group the calls on a register into blocks. Raises NoValidOrder."""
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
                # An unconditional deletion, or a call that saw no value.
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
    """Drop rejected calls, open reads, and open writes whose value no remaining call observed."""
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
    """Build the block that begins with the write `start`. Raises NoValidOrder if its calls contradict real time."""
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
