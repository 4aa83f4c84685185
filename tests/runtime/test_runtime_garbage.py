"""A router gives the memory of large responses back to the system."""

import platform
import subprocess
import sys

import pytest

pytestmark = [pytest.mark.unit, pytest.mark.skipif(platform.libc_ver()[0] != "glibc", reason="tunes glibc")]

MIB = 1 << 20
# Frees four responses that lie between buffers which stay, and prints by how much the process has grown.
PROGRAM = """
import mmap, pathlib
from runtime.garbage import tune_allocator_for_responses

def resident():
    return int(pathlib.Path("/proc/self/statm").read_text().split()[1]) * mmap.PAGESIZE

def buffer(mib):
    return b"x" * (mib << 20)

tune_allocator_for_responses()
before = resident()
buffer(17)
buffers = [buffer(mib) for mib in (16, 1) * 4]
del buffers[::2]
print(resident() - before)
"""


def test_freed_responses_leave_no_holes_in_the_heap():
    assert int(subprocess.check_output([sys.executable, "-c", PROGRAM])) < 16 * MIB
