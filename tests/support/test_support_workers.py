"""Parallel workers get separate ports and collect the same tests."""

import re
import subprocess
import sys

import pytest
from suite_ports import reserved_ports

pytestmark = pytest.mark.integration


def test_reserved_blocks_of_ports_do_not_overlap() -> None:
    with reserved_ports() as outer, reserved_ports() as inner:
        first, second = sorted(tuple(map(int, block.split("-"))) for block in (outer, inner))
    assert first[0] < first[1] < second[0] < second[1]


@pytest.mark.slow
def test_collected_test_ids_are_the_same_in_another_process(request: pytest.FixtureRequest) -> None:
    """Workers that disagree abort the run. An id with a timestamp in it makes that happen only now and then."""
    # A timestamp shows as digits, or as escaped bytes such as those of a gzip header.
    suspects = [item for item in request.session.items if re.search(r"\[.*(\d{4}|\d\d:\d\d|\\x)", item.name)]
    files = sorted({__file__, *(str(item.path) for item in suspects)})
    command = [sys.executable, "-m", "pytest", "--collect-only", "-q", *files]
    collected = subprocess.check_output(command, cwd=request.config.rootpath, text=True, timeout=100).splitlines()
    assert not {item.nodeid for item in suspects}.difference(collected)
