"""Makes Ctrl-C exit immediately and silently before a command starts and after it ends.

The package imports this module before anything slow. Invariant: it changes the signal handler only in the `trizone`
process, and only if Ctrl-C would raise KeyboardInterrupt. An ignored (nohup) or handled signal is left alone.
"""

import os
import signal
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from types import FrameType

from cli.safe_interrupt import interrupt, raise_again
from local.base.errors import EXIT_INTERRUPTED

# Tests and other programs that import this package keep their own signal handling.
_IS_THE_COMMAND = os.path.basename(sys.argv[0] if hasattr(sys, "argv") and sys.argv else "") == "trizone"


def _exit_now(number: int, frame: FrameType | None) -> None:
    """Exit at once. A KeyboardInterrupt during an import could be wrapped in another error and print a traceback."""
    del number, frame
    os._exit(EXIT_INTERRUPTED)


def exit_on_interrupt() -> None:
    """Make Ctrl-C exit the process immediately. Call this only while there is nothing to clean up."""
    handler = signal.getsignal(signal.SIGINT)
    if _IS_THE_COMMAND and handler in (interrupt, signal.default_int_handler):
        signal.signal(signal.SIGINT, _exit_now)
    elif handler is interrupt:
        signal.signal(signal.SIGINT, signal.default_int_handler)


def raise_on_interrupt() -> None:
    """Make Ctrl-C raise KeyboardInterrupt, so that a command can clean up."""
    if signal.getsignal(signal.SIGINT) in (_exit_now, signal.default_int_handler):
        if sys.unraisablehook is sys.__unraisablehook__:
            sys.unraisablehook = raise_again
        signal.signal(signal.SIGINT, interrupt)


@contextmanager
def exiting_on_interrupt() -> Iterator[None]:
    """Make Ctrl-C exit immediately during a block that has nothing to clean up, such as an import."""
    if not _IS_THE_COMMAND:
        yield
        return
    exit_on_interrupt()
    try:
        yield
    finally:
        raise_on_interrupt()


# Install the handler during this import rather than after it, so that there is no gap.
exit_on_interrupt()
