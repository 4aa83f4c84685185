"""Tunes the garbage collector and the memory allocator of a server process."""

import gc

from runtime.system.machine import call_glibc

# From glibc's malloc.h.
_M_TRIM_THRESHOLD, _M_MMAP_THRESHOLD = -1, -3
_MIB = 1024 * 1024


def tune_allocator_for_tls() -> None:
    """Make glibc serve large buffers from the heap. Call it at the start of a process that uses TLS.

    uvloop allocates 256 KiB for each TLS read. Mapping and unmapping that buffer triples the cost of a small message.
    """
    call_glibc("mallopt", _M_MMAP_THRESHOLD, _MIB)
    call_glibc("mallopt", _M_TRIM_THRESHOLD, 4 * _MIB)


def tune_allocator_for_responses() -> None:
    """Make glibc return buffers of several megabytes to the system. Call it at the start of a router.

    By default, glibc moves them to the heap once one has been freed, where each leaves a hole that counts as used.
    """
    call_glibc("mallopt", _M_MMAP_THRESHOLD, 4 * _MIB)
    call_glibc("mallopt", _M_TRIM_THRESHOLD, 8 * _MIB)


def begin_start_up() -> None:
    """Collect garbage rarely until `end_start_up`. Imports leave little garbage, so collecting only slows startup."""
    gc.set_threshold(200_000)
    # A command that forks while it is importing has paused the collector.
    gc.enable()


def end_start_up(thresholds: tuple[int, int, int]) -> None:
    """Free the garbage left by startup, and use `thresholds` for later collections.

    Modules, settings and validators live as long as the process, so they are frozen to exclude them from future scans.
    """
    gc.collect()
    gc.freeze()
    gc.set_threshold(*thresholds)
    # glibc keeps free pages between used ones unless it is trimmed explicitly. Other C libraries lack this function.
    call_glibc("malloc_trim", 0)
