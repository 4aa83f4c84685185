"""Raises KeyboardInterrupt only at points where the main thread can handle it safely.

Python can raise it between any two instructions. Inside grpcio, that abandons a call, so closing its channel blocks
forever. Inside threading, it leaves a lock held. An import wraps it, and a destructor swallows it. Invariant: in such
code, the interrupt is deferred until the code returns or blocks in a wait.
"""

import signal
import sys
from types import CodeType, FrameType

_FRAGILE_PACKAGES = frozenset({"grpc", "threading", "concurrent", "queue", "importlib"})
_POLL_INTERVAL_S = 0.05
# A thread that stays at one instruction for this many polls counts as blocked. A slow call can span two polls.
_POLLS_UNTIL_BLOCKED = 4


def interrupt(_number: int, frame: FrameType | None) -> None:
    """A signal handler that raises KeyboardInterrupt, now or as soon as that is safe."""
    if not _is_fragile(frame):
        _raise()
    _defer()


def raise_again(unraisable: sys.UnraisableHookArgs) -> None:
    """A sys.unraisablehook that re-raises a KeyboardInterrupt after the finalizer that swallowed it has returned."""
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

    # The profile function sees every call and return, but only a signal can interrupt a blocking wait.
    sys.setprofile(_raise_when_safe)
    signal.signal(signal.SIGALRM, poll)
    signal.setitimer(signal.ITIMER_REAL, _POLL_INTERVAL_S)


def _raise_when_safe(frame: FrameType, event: str, _argument: object) -> None:
    # Do not raise while __enter__ returns, because the `with` block would never release what __enter__ acquired.
    is_leaving = event == "return" and frame.f_code.co_name != "__enter__" and frame.f_globals is not globals()
    if not _is_fragile(frame.f_back if is_leaving else frame):
        _raise()


def _raise() -> None:
    if sys.getprofile() is _raise_when_safe:
        sys.setprofile(None)
        signal.setitimer(signal.ITIMER_REAL, 0)
    raise KeyboardInterrupt
