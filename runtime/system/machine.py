"""Features of Linux and its C library, each with a fallback for other systems."""

import ctypes
import socket
import time
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Final, NamedTuple

from runtime.system import USES_LINUX

# Read only inside the container image.
MOUNT_TABLE: Final = Path("/proc/self/mounts")
# The TCP sockets of this machine, with their users. Other systems show these only to root.
SOCKET_TABLES: Final = (Path("/proc/net/tcp"), Path("/proc/net/tcp6")) if USES_LINUX else ()
# The clock that keeps counting while the machine sleeps. `time.monotonic` stops on both Linux and macOS.
CONTINUOUS_CLOCK_ID: Final[int] = getattr(time, "CLOCK_BOOTTIME" if USES_LINUX else "CLOCK_MONOTONIC_RAW")

# These constants are equal on x86-64 and arm64.
_CLOCK_MONOTONIC: Final = 1
_TFD_NONBLOCK_CLOEXEC: Final = 0o4000 | 0o2000000
_TIME_ERROR: Final = 5
_TIMEX_BYTES_MAX: Final = 512
_BOOT_ID_FILE: Final = Path("/proc/sys/kernel/random/boot_id")
_UUID_BYTES_MAX: Final = 64


def call_glibc(name: str, *arguments: object) -> int | None:
    """Call a function of Linux's C library. Returns None on other systems, or if the library lacks the function."""
    function = getattr(ctypes.CDLL(None), name, None) if USES_LINUX else None
    return None if function is None else int(function(*arguments))


def machine_name() -> str:
    """Return a string that is the same for all processes that share this machine's cores."""
    if USES_LINUX:
        with suppress(OSError):
            # Containers on one host have different host names, but the same kernel.
            return _BOOT_ID_FILE.read_text()
    return socket.gethostname()


def boot_id() -> str:
    """Return a string that changes whenever the operating system starts."""
    if USES_LINUX:
        with suppress(OSError):
            return _BOOT_ID_FILE.read_text().strip()
    text = ctypes.create_string_buffer(_UUID_BYTES_MAX)
    size = ctypes.c_size_t(len(text))
    sysctl = getattr(ctypes.CDLL(None), "sysctlbyname", None)
    if sysctl is not None and sysctl(b"kern.bootsessionuuid", text, ctypes.byref(size), None, ctypes.c_size_t(0)) == 0:
        return text.value.decode()
    # The last resort, because setting the clock changes it too. Importing psutil would slow down every start.
    import psutil

    return str(round(psutil.boot_time()))


def is_clock_synchronised() -> bool | None:
    """Whether a time service keeps the wall clock correct, or None if the system does not report it."""
    # With `modes` set to 0 in struct timex, the call only reads.
    state = call_glibc("adjtimex", ctypes.create_string_buffer(_TIMEX_BYTES_MAX))
    return None if state is None else state != _TIME_ERROR


class Timer(NamedTuple):
    """A one-shot timer. `start` arms it and returns 0 on success. The descriptor `handle` is readable once it fires."""

    handle: int
    start: Callable[[], int]


def open_timer(delay_us: int) -> Timer | None:
    """Return a timer with microsecond resolution, or None if the system has none. The caller closes its descriptor."""
    handle = call_glibc("timerfd_create", _CLOCK_MONOTONIC, _TFD_NONBLOCK_CLOEXEC)
    if handle is None or handle < 0:
        return None
    seconds, rest_us = divmod(delay_us, 1_000_000)
    # struct itimerspec: the interval, then the delay, each in seconds and nanoseconds.
    times = (ctypes.c_long * 4)(0, 0, seconds, rest_us * 1000)
    return Timer(handle, partial(ctypes.CDLL(None).timerfd_settime, handle, 0, times, None))
