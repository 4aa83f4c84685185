"""Removes the features that CPython lacks on macOS. tests/support/portable_mode.py puts this file on the path.

Forking and using /proc fail. Trizone's own attempts are also recorded, because a caller may swallow the error.
"""

import errno
import fcntl
import os
import resource
import select
import signal
import socket
import sys

JOURNAL = os.environ["LIKE_MACOS_JOURNAL"]
MISSING = {
    os: (
        *("pipe2", "pidfd_open", "eventfd", "memfd_create", "fdatasync", "posix_fadvise", "posix_fallocate"),
        *("sched_getaffinity", "sched_setaffinity", "sched_setscheduler", "sched_param", "SCHED_IDLE"),
    ),
    signal: ("sigtimedwait", "sigwaitinfo", "pidfd_send_signal"),
    resource: ("prlimit",),
    fcntl: ("F_SETSIG", "F_OFD_GETLK", "F_OFD_SETLK", "F_OFD_SETLKW"),
    select: ("epoll",),
}
MISSING_IN_LIBC = ("prctl", "mallopt", "malloc_trim", "timerfd_create", "adjtimex")
OPEN_FILES = 256


def record(line):
    with open(JOURNAL, "a") as journal:
        journal.write(" ".join(line.split()) + "\n")


def callers():
    """The frames that led to an audit event, innermost first."""
    frame = sys._getframe(1)
    while frame := frame.f_back:
        if frame.f_code.co_filename != __file__:
            yield frame


def forbid(what, error):
    names = [frame.f_globals.get("__name__", "") for frame in callers()]
    # Other libraries try /proc as well, and cope without it.
    owner = next((name for name in names if name.partition(".")[0] not in sys.stdlib_module_names), "")
    if not owner.startswith(("prometheus_client", "numpy", "pip")):
        record(f"forbidden: {what} in {owner}")
    raise error


def audit(event, arguments):
    if event in ("open", "os.listdir", "os.scandir"):
        path = "" if isinstance(arguments[0], int | None) else os.fsdecode(arguments[0])
        is_proc = path == "/proc" or path.startswith("/proc/")
        if is_proc and not any(frame.f_globals.get("__package__") == "psutil" for frame in callers()):
            forbid(path, FileNotFoundError(errno.ENOENT, os.strerror(errno.ENOENT), path))
    elif event in ("os.fork", "os.forkpty"):
        forbid(event, RuntimeError("a fork without exec can crash on macOS"))
    elif event == "ctypes.dlsym" and arguments[1] in MISSING_IN_LIBC:
        raise AttributeError(f"symbol not found: {arguments[1]}")
    elif event == "socket.bind" and isinstance(arguments[1], str | bytes) and os.fsencode(arguments[1])[:1] == b"\0":
        forbid("an abstract socket", FileNotFoundError(errno.ENOENT, os.strerror(errno.ENOENT)))
    elif event == "socket.__new__" and arguments[1:3] == (socket.AF_UNIX, socket.SOCK_SEQPACKET):
        forbid("SOCK_SEQPACKET", OSError(errno.EPROTONOSUPPORT, os.strerror(errno.EPROTONOSUPPORT)))


for module, names in MISSING.items():
    for name in names:
        vars(module).pop(name, None)
# On Linux, this calls sched_getaffinity.
os.process_cpu_count = os.cpu_count
# `socket` has imported it, and it has already chosen epoll.
sys.modules.pop("selectors", None)
# Only the first process starts with the default limit. Its children inherit the limit that it sets.
if "LIKE_MACOS_LIMITED" not in os.environ:
    os.environ["LIKE_MACOS_LIMITED"] = "1"
    resource.setrlimit(resource.RLIMIT_NOFILE, (OPEN_FILES, resource.getrlimit(resource.RLIMIT_NOFILE)[1]))
record(f"started: {' '.join(sys.orig_argv[1:])}")
sys.addaudithook(audit)
