"""Terminal output for the `trizone` command.

Invariant: printing never fails, because a closed terminal must not prevent a cluster from being stopped.
"""

import contextlib
import os
import select
import sys
from datetime import datetime

from rich.console import Console, RenderableType
from rich.file_proxy import FileProxy
from rich.text import Text

from local.base.text_tables import UNLIMITED_WIDTH

# A pipe has no width, and any limit would truncate the output that a program reads.
PIPE_COLUMNS = UNLIMITED_WIDTH


class QuietConsole(Console):
    """A console that does not exit the process when its reader closes the pipe."""

    def on_broken_pipe(self) -> None:
        """Re-raise the error. By default, rich would exit the process in the middle of the command."""
        raise


# With emoji enabled, rich would replace the `:id:` in a key such as `user:id:1`.
out = QuietConsole(highlight=False, emoji=False, width=None if sys.stdout.isatty() else PIPE_COLUMNS)
err = QuietConsole(highlight=False, emoji=False, stderr=True, soft_wrap=True)


def show(console: Console, thing: RenderableType = "", *, soft_wrap: bool | None = None) -> None:
    """Print a line or a table. After a write error (EPIPE, EIO), discard all further output to this console."""
    if console is err and err.is_terminal and isinstance(sys.stderr, FileProxy):
        # A live table is on the terminal. Only its own console can print above it without leaving a piece behind.
        console, soft_wrap = out, True
    try:
        console.print(thing, soft_wrap=soft_wrap)
    except OSError, ValueError:
        discard_output(console)


def discard_output(console: Console) -> None:
    """Discard the console's buffered output and everything that is written to it later."""
    console.quiet = True
    # Otherwise the interpreter would try to flush the buffer at exit, fail, and exit with status 120.
    with contextlib.suppress(OSError, ValueError):
        nowhere = os.open(os.devnull, os.O_WRONLY | os.O_CLOEXEC)
        os.dup2(nowhere, console.file.fileno())
        os.close(nowhere)


def say(text: str) -> None:
    """Print a line of plain text to standard output. Never raises."""
    show(out, Text(text), soft_wrap=True)


def note(text: str) -> None:
    """Print a line of plain text to standard error, so that it stays out of machine-readable output. Never raises."""
    show(err, Text(text), soft_wrap=True)


def clock_time(unix_s: float) -> str:
    """Return the local time of day, with milliseconds."""
    return datetime.fromtimestamp(unix_s).astimezone().strftime("%H:%M:%S.%f")[:-3]


def pause_while_read(ms: int) -> None:
    """Wait for the next poll. Raises BrokenPipeError once standard output has no reader, even if nothing is printed."""
    watch = select.poll()
    watch.register(sys.stdout, 0)
    if out.quiet or any(events & (select.POLLERR | select.POLLHUP) for _, events in watch.poll(ms)):
        raise BrokenPipeError
