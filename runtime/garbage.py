"""What a server does about its garbage once it has started."""

from __future__ import annotations

import ctypes
import gc


def end_start_up(thresholds: tuple[int, int, int]) -> None:
    """Give back what starting left behind, and collect by `thresholds` from now on.

    Modules, settings and validators live as long as the process: they are not to be scanned again and again.
    """
    gc.collect()
    gc.freeze()
    gc.set_threshold(*thresholds)
    # glibc keeps free pages between used ones until it is told; other C libraries have no such function.
    if (trim := getattr(ctypes.CDLL(None), "malloc_trim", None)) is not None:
        trim(0)
