"""Which reads and writes may cache their values."""

import pytest

from dax.cache.tickets import Tickets

pytestmark = pytest.mark.unit

# The first mention of a read (r, s) or write (w, x) begins it, and the second ends it. F is a flush.
CASES = {
    "a lone read": ("rr", "r"),
    "a lone write": ("ww", "w"),
    "overlapping reads": ("rsrs", "rs"),
    "one after another": ("wwrrxx", "wrx"),
    "a write within a read": ("rwwr", "w"),
    "a read within a write": ("wrrw", "w"),
    "a read that outlasts a write": ("wrwr", "w"),
    "a write that outlasts a read": ("rwrw", "w"),
    "overlapping writes": ("wxwx", ""),
    "a write within a write": ("wxxw", ""),
    "a read after a write while an older read is open": ("rwwssr", "ws"),
    "a flush during both": ("rFrwFw", ""),
    "after a flush": ("Frr", "r"),
}


@pytest.mark.parametrize(("steps", "expected"), CASES.values(), ids=CASES)
def test_result_is_not_cached_if_another_write_to_the_item_ran_concurrently(steps: str, expected: str) -> None:
    tickets, issued, clean = Tickets(), {}, ""
    for step in steps:
        if step == "F":
            tickets.flush()
        elif step not in issued:
            issued[step] = tickets.issue([b"key"], is_write=step in "wx")
        elif tickets.close(issued[step]):
            clean += step
    assert clean == expected
    assert tickets.keys_being_written() == []


def test_read_does_not_cache_an_item_that_is_written_concurrently() -> None:
    tickets = Tickets()
    read = tickets.issue([b"a", b"b"], is_write=False)
    write = tickets.issue([b"b", b"c", b"c"], is_write=True)
    assert tickets.keys_being_written() == [b"b", b"c"]
    assert not tickets.is_being_written(b"a")
    assert tickets.close(read) == {b"a"}
    assert tickets.close(write) == {b"b", b"c"}
    assert not tickets.is_being_written(b"c")
