"""KeyboardInterrupt only where the main thread can take it.

Python raises it between any two instructions. Within grpcio that leaves a call whose end nobody takes, so that closing
its channel waits for ever; within threading a lock stays taken; an import wraps it; a destructor swallows it.
Invariant: in such code it is held back until that code has returned, or stands still in a wait.
"""

from __future__ import annotations

import signal
import sys
from types import CodeType, FrameType

_FRAGILE_PACKAGES = frozenset({"grpc", "threading", "concurrent", "queue", "importlib"})
_POLL_INTERVAL_S = 0.05
# Found at one instruction so many times in a row, it waits. On a busy machine a slow call may be met twice.
_POLLS_UNTIL_BLOCKED = 4


def interrupt(_number: int, frame: FrameType | None) -> None:
    """A signal handler that raises KeyboardInterrupt, now or as soon as that is safe."""
    if not _is_fragile(frame):
        _raise()
    _defer()


def raise_again(unraisable: sys.UnraisableHookArgs) -> None:
    """For sys.unraisablehook: a KeyboardInterrupt that a finalizer has swallowed is raised behind it."""
    if issubclass(unraisable.exc_type, KeyboardInterrupt):
        _defer()
    else:
        sys.__unraisablehook__(unraisable)


def _is_fragile(frame: FrameType | None) -> bool:
    while frame is not None:
        module = frame.f_globals.get("__name__") or ""
        if module == __name__ or module.partition(".")[0] in _FRAGILE_PACKAGES or frame.f_code.co_name == "__del__":
            return True
        frame = frame.f_back
    return False


def _defer() -> None:
    if sys.getprofile() is _raise_when_safe:
        return
    places: list[tuple[CodeType, int]] = []

    def poll(_number: int, frame: FrameType | None) -> None:
        if frame is None or sys.getprofile() is not _raise_when_safe:
            return
        place = (frame.f_code, frame.f_lasti)
        if place not in places or frame.f_globals is globals():
            places.clear()
        places.append(place)
        if len(places) == _POLLS_UNTIL_BLOCKED:
            _raise()
        signal.setitimer(signal.ITIMER_REAL, _POLL_INTERVAL_S)

    # A profile function hears of every call and return, and only a signal reaches into a wait.
    sys.setprofile(_raise_when_safe)
    signal.signal(signal.SIGALRM, poll)
    signal.setitimer(signal.ITIMER_REAL, _POLL_INTERVAL_S)


def _raise_when_safe(frame: FrameType, event: str, _argument: object) -> None:
    # What __enter__ has taken is given back only when it has returned.
    is_leaving = event == "return" and frame.f_code.co_name != "__enter__" and frame.f_globals is not globals()
    if not _is_fragile(frame.f_back if is_leaving else frame):
        _raise()


def _raise() -> None:
    if sys.getprofile() is _raise_when_safe:
        sys.setprofile(None)
        signal.setitimer(signal.ITIMER_REAL, 0)
    raise KeyboardInterrupt
