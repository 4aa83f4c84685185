"""How many files and connections this process may have open.

Called by node and router at their start. Invariant: a process takes what its settings need as far as the system lets
it, and says so when that is less.
"""

from __future__ import annotations

import resource

from runtime.logs import get_logger

log = get_logger()


def allow_open_files(wanted: int) -> int:
    """Raise the soft limit, which shells and pods set to 1,024, to `wanted`; returns what it is now."""
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    if soft == resource.RLIM_INFINITY or soft >= wanted:
        return soft
    reached = wanted if hard == resource.RLIM_INFINITY else min(wanted, hard)
    if reached > soft:
        resource.setrlimit(resource.RLIMIT_NOFILE, (reached, hard))
    if reached < wanted:
        log.warning("few_open_files", limit=reached, wanted=wanted, reason="the hard limit of this process is lower")
    return reached
