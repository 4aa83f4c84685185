"""Raises the limit on open files and connections to what the settings need, as far as the system allows."""

import resource
from collections.abc import Callable

from runtime.logs import get_logger

log = get_logger()


def allow_open_files(wanted: int) -> int:
    """Raise the open file limit to `wanted`, and log a warning if it stays lower. For servers only, as it logs."""
    if (limit := raise_open_files(wanted)) < wanted and limit != resource.RLIM_INFINITY:
        log.warning("few_open_files", limit=limit, wanted=wanted, reason="the hard limit of this process is lower")
    return limit


def raise_open_files(wanted: int, set_limit: Callable[[int, tuple[int, int]], None] = resource.setrlimit) -> int:
    """Raise the soft limit, which is usually 1,024 on Linux and 256 on macOS, to `wanted`. Returns the new limit."""
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    if soft == resource.RLIM_INFINITY or soft >= wanted:
        return soft
    attempt = highest = wanted if hard == resource.RLIM_INFINITY else min(wanted, hard)
    # macOS reports no hard limit, but refuses values above kern.maxfilesperproc. A binary search finds that cap.
    while soft < highest:
        try:
            set_limit(resource.RLIMIT_NOFILE, (attempt, hard))
            soft = attempt
        except ValueError, OSError:
            highest = attempt - 1
        attempt = (soft + highest + 1) // 2
    return soft
