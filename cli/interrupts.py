"""Ctrl-C while a command begins or has ended: it ends at once, and says nothing.

Imported by the package itself, before anything that takes long. Invariant: only the process of a
command is touched, and only where Ctrl-C would raise KeyboardInterrupt: what is ignored (nohup) or handled stays so.
"""

from __future__ import annotations

import os
import signal
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from types import FrameType

from cli.safe_interrupt import interrupt, raise_again
from local.base.errors import EXIT_INTERRUPTED

# Whoever else imports this package (a test, another program) has its own ways.
_IS_THE_COMMAND = os.path.basename(sys.argv[0] if hasattr(sys, "argv") and sys.argv else "") == "trizone"


def _exit_now(number: int, frame: FrameType | None) -> None:
    """Not by an exception: an import would wrap it into another one, and the interpreter print a traceback."""
    del number, frame
    os._exit(EXIT_INTERRUPTED)


def exit_on_interrupt() -> None:
    """Nothing is under way that would have to be cleaned up."""
    handler = signal.getsignal(signal.SIGINT)
    if _IS_THE_COMMAND and handler in (interrupt, signal.default_int_handler):
        signal.signal(signal.SIGINT, _exit_now)
    elif handler is interrupt:
        signal.signal(signal.SIGINT, signal.default_int_handler)


def raise_on_interrupt() -> None:
    """From now on Ctrl-C is KeyboardInterrupt: a command may have to clean up."""
    if signal.getsignal(signal.SIGINT) in (_exit_now, signal.default_int_handler):
        if sys.unraisablehook is sys.__unraisablehook__:
            sys.unraisablehook = raise_again
        signal.signal(signal.SIGINT, interrupt)


@contextmanager
def exiting_on_interrupt() -> Iterator[None]:
    """Let Ctrl-C end the process immediately during the block, which imports a command and has nothing to clean up."""
    if not _IS_THE_COMMAND:
        yield
        return
    exit_on_interrupt()
    try:
        yield
    finally:
        raise_on_interrupt()


# Here, not by who imports this: not a moment is left without it.
exit_on_interrupt()
