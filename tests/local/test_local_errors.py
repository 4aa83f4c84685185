"""The error for a process that ends while starting names a full disk as the cause."""

from pathlib import Path

import pytest

from local.base.errors import failed_start

pytestmark = pytest.mark.unit

FULL = '{"reason":"cannot open the store in n1: IO error: No space left on device","event":"store_not_opened"}'
OTHER = '{"reason":"the root key is missing","event":"key_unavailable"}'


@pytest.mark.parametrize(
    ("lines", "free_bytes", "is_full"),
    [([OTHER, FULL], 9_000_000, True), ([], 0, True), ([FULL, OTHER], 9_000_000, False), ([], 9_000_000, False)],
    ids=["logged", "no space for the log", "logged by an earlier run", "empty log"],
)
def test_startup_failure_names_a_full_disk_in_the_first_line_of_the_error(
    lines: list[str], free_bytes: int, is_full: bool
) -> None:
    error = failed_start("node n1", "terminated", Path("n1.log"), lines, free_bytes)
    assert ("because its disk is full" in str(error).splitlines()[0]) == is_full
    assert error.hint.startswith("free some disk space" if is_full else "see the full log in n1.log")
