"""Finds a valid order for the blocks that testbed.histories.chains builds from the calls on a register.

Blocks must respect real time: block A precedes block B if a call of A returned before a call of B was invoked. A block
is ready when no unplaced block must precede it. Some blocks must start with an empty register, so the search also
tracks whether the register has a value. A creation is a block that must start empty and leaves a value.

Invariant: the greedy choice is always safe, so no backtracking is needed:
- No block needs a value at its start, because the calls that need one are inside a chain. So an empty register is never
  worse than a full one. A block that does not change whether the register is empty is placed as soon as it is ready.
- Ready blocks of the same kind can be swapped, so the one with the earliest deadline can go first.
- On an empty register, a creation is preferred to a write, and a write to a deletion. If a valid order has the
  preferred block later, that block can be moved to the front, because it is ready. The write or deletion that was first
  now follows it and discards its value. The blocks after its old position find an empty register, which is never worse.
"""

import bisect
import math
from collections.abc import Sequence
from dataclasses import dataclass, field

from testbed.histories.chains import Block
from testbed.histories.records import Call
from testbed.histories.results import CheckResult, Verdict, surrounding_calls

_METHOD = "chains"


@dataclass(slots=True)
class _Order:
    """The blocks, sorted by `ready_from`.

    `first[i]` and `second[i]` are the positions of the two blocks with the earliest deadlines from position i on.
    """

    blocks: list[Block]
    ready_from: list[float] = field(default_factory=list)
    first: list[int] = field(default_factory=list)
    second: list[int] = field(default_factory=list)

    def must_end(self, position: int) -> float:
        """Return a block's deadline, or infinity for the position after the last block."""
        return self.blocks[position].must_end if position < len(self.blocks) else math.inf


@dataclass(frozen=True, slots=True)
class _State:
    """The progress of the ordering. The placed blocks are those before position `admitted` that are not `waiting`."""

    admitted: int
    waiting: tuple[int, ...]
    has_value: bool


def order_blocks(blocks: Sequence[Block]) -> CheckResult:
    """Find a valid order for the blocks of a key that initially has no value, or report a violation."""
    order = _prepare(blocks)
    state = _admit_blocks(order, 0, [], has_value=False)
    while not _is_done(order, state):
        chosen = _choose(order, state)
        if not chosen:
            return _violation(order, state)
        has_value = not order.blocks[chosen[-1]].ends_empty
        waiting = [position for position in state.waiting if position not in chosen]
        state = _admit_blocks(order, state.admitted, waiting, has_value=has_value)
    return CheckResult(verdict=Verdict.LINEARIZABLE, method=_METHOD)


def _prepare(blocks: Sequence[Block]) -> _Order:
    order = _Order(sorted(blocks, key=lambda block: block.ready_from))
    order.ready_from = [block.ready_from for block in order.blocks]
    count = len(order.blocks)
    order.first, order.second = [count] * (count + 1), [count] * (count + 1)
    for position in range(count - 1, -1, -1):
        three = (position, order.first[position + 1], order.second[position + 1])
        order.first[position], order.second[position] = sorted(three, key=order.must_end)[:2]
    return order


def _admit_blocks(order: _Order, admitted: int, waiting: list[int], *, has_value: bool) -> _State:
    """Add to `waiting` all further blocks that may be ready, and return the new state.

    A block is admitted if its `ready_from` does not exceed the earliest deadline of the other unplaced blocks.
    """
    while True:
        one, two = _two_earliest(order, admitted, waiting)
        limit = order.must_end(one)
        if one >= admitted and one < len(order.blocks):
            # A block's own deadline does not prevent it from being ready.
            limit = max(limit, min(order.ready_from[one], order.must_end(two)))
        up_to = bisect.bisect_right(order.ready_from, limit, lo=admitted)
        if up_to == admitted:
            return _State(admitted, tuple(waiting), has_value)
        waiting = [*waiting, *range(admitted, up_to)]
        admitted = up_to


def _two_earliest(order: _Order, admitted: int, waiting: Sequence[int]) -> tuple[int, int]:
    candidates = [*waiting, order.first[admitted], order.second[admitted]]
    one = min(candidates, key=order.must_end)
    candidates.remove(one)
    return one, min(candidates, key=order.must_end)


def _ready(order: _Order, state: _State) -> list[int]:
    """Return the waiting blocks that can be placed next without violating real-time order, earliest deadline first."""
    one, two = _two_earliest(order, state.admitted, state.waiting)
    limit, own_limit = order.must_end(one), order.must_end(two)
    ready = [
        position
        for position in state.waiting
        if order.ready_from[position] <= (own_limit if position == one else limit)
    ]
    return sorted(ready, key=order.must_end)


def _choose(order: _Order, state: _State) -> list[int]:
    """Return the blocks to place next. An empty list means that no valid order exists.

    The returned blocks all have the same `starts_empty` and the same `ends_empty`.
    """
    ready = _ready(order, state)
    if state.has_value:
        keeping = _of_kind(order, ready, starts_empty=False, ends_empty=False)
        return keeping or _of_kind(order, ready, starts_empty=False, ends_empty=True)[:1]
    keeping = _of_kind(order, ready, starts_empty=True, ends_empty=True)
    return (
        keeping
        or _of_kind(order, ready, starts_empty=True, ends_empty=False)[:1]
        or _of_kind(order, ready, starts_empty=False, ends_empty=False)[:1]
        # A deletion with an unknown outcome is optional, so save it for later while the register is empty.
        or [one for one in ready if not order.blocks[one].is_optional][:1]
    )


def _of_kind(order: _Order, ready: Sequence[int], *, starts_empty: bool, ends_empty: bool) -> list[int]:
    blocks = order.blocks
    return [one for one in ready if blocks[one].starts_empty == starts_empty and blocks[one].ends_empty == ends_empty]


def _is_done(order: _Order, state: _State) -> bool:
    return state.admitted == len(order.blocks) and all(order.blocks[one].is_optional for one in state.waiting)


def _violation(order: _Order, state: _State) -> CheckResult:
    """Report the unplaced block with the earliest deadline, and a block that conflicts with it in either order."""
    left = [*state.waiting, *range(state.admitted, len(order.blocks))]
    mandatory = [position for position in left if not order.blocks[position].is_optional]
    first = min(mandatory, key=order.must_end)
    block = order.blocks[first]
    every = [call for one in order.blocks for call in one.calls]
    for position in mandatory:
        other = order.blocks[position]
        if position != first and block.must_end < other.ready_from and other.must_end < block.ready_from:
            shown = [*_bounding_calls(block), *_bounding_calls(other)]
            return CheckResult(
                verdict=Verdict.VIOLATED,
                method=_METHOD,
                reason="the calls that depend on two writes overlap in such a way that neither write can come first",
                calls=tuple(_unique(shown)),
                around=surrounding_calls(every, shown),
            )
    shown = _bounding_calls(block)
    return CheckResult(
        verdict=Verdict.VIOLATED,
        method=_METHOD,
        reason="no order of the writes fits all calls; in the longest valid order, the key holds "
        f"{'a value' if state.has_value else 'nothing'} at the point where this call must take effect",
        calls=tuple(_unique(shown)),
        around=surrounding_calls(every, shown),
    )


def _bounding_calls(block: Block) -> list[Call]:
    """Return the calls that constrain a block: its first call, the first to return and the last to be invoked."""
    return [
        block.calls[0],
        min(block.calls, key=lambda call: call.returned_at),
        max(block.calls, key=lambda call: call.invoked_at),
    ]


def _unique(calls: Sequence[Call]) -> list[Call]:
    return list({id(call): call for call in calls}.values())
