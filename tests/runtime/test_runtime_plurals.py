"""Counts in messages."""

import pytest

from runtime.plurals import counted

pytestmark = pytest.mark.unit


def test_noun_is_singular_only_for_a_count_of_one() -> None:
    assert [counted(count, "item") for count in (0, 1, 1200)] == ["0 items", "1 item", "1,200 items"]
    assert [counted(count, "process", "processes") for count in (1, 2)] == ["1 process", "2 processes"]
