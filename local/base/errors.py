"""The errors that the `trizone` command prints instead of a traceback. cli.main catches them.

Invariant: the message says what is wrong, and `hint` says what to do next.
"""

import errno
import os
from collections.abc import Collection, Sequence
from pathlib import Path

from runtime.spelling import did_you_mean

EXIT_FAILED = 1
EXIT_USAGE = 2
# The status that shells report for a program that was ended by Ctrl-C.
EXIT_INTERRUPTED = 130


class CommandError(Exception):
    """An error to show to the user. The exit code is 1 for a failure and 2 for incorrect usage."""

    def __init__(self, message: str, *, hint: str = "", exit_code: int = EXIT_FAILED) -> None:
        super().__init__(message)
        self.hint = hint
        self.exit_code = exit_code


class InterruptedByUser(Exception):
    """A stop signal arrived while the command was waiting."""


def usage_error(message: str, hint: str) -> CommandError:
    return CommandError(message, hint=hint, exit_code=EXIT_USAGE)


def unknown_name(kind: str, given: str, known: Collection[str]) -> CommandError:
    """The usage error for a node, AZ, region or other name that the cluster does not have."""
    text = f"{kind} {given!r} not found in this cluster{did_you_mean(given, known)}"
    return CommandError(text, hint=f"use one of: {', '.join(known)}", exit_code=EXIT_USAGE)


def unknown_choice(message: str, given: str, known: Collection[str]) -> CommandError:
    """The usage error for a built-in name. Its hint has the nearest name, or all names if none is similar."""
    return usage_error(message, did_you_mean(given, known).removeprefix("; ") or f"use one of: {', '.join(known)}")


def failed_start(title: str, status: str, log: Path, last_lines: Sequence[str], free_bytes: int) -> CommandError:
    """Build the error for a process that exited during startup. `free_bytes` is the free space on its log's disk."""
    lines = "".join(f"\n  {line}" for line in last_lines) or "\n  (its log is empty)"
    cause, hint = "", f"see the full log in {log}"
    # Only the last line counts, because the others may be from an earlier run. A full disk may also log nothing.
    if not free_bytes or (last_lines and os.strerror(errno.ENOSPC) in last_lines[-1]):
        cause = ", because its disk is full"
        hint = "free some disk space, then try again; never delete files inside a node's directory"
    return CommandError(f"{title} {status} while starting{cause}. Its last log lines:{lines}", hint=hint)


def explain(error: OSError) -> CommandError:
    """Convert an OSError to a CommandError with a hint on how to fix it."""
    path = error.filename if isinstance(error.filename, str) else ""
    if error.errno == errno.ENOENT and _is_current_directory_gone():
        return CommandError("the current directory no longer exists", hint="change to another one, then try again")
    reason = error.strerror or str(error) or type(error).__name__
    where = f" {path}" if path else ""
    hint = {
        errno.ENOSPC: "free some disk space, then try again",
        errno.EDQUOT: "free some space within the disk quota, then try again",
        errno.EROFS: "choose a writable directory with --data DIR",
        errno.EACCES: f"run this as the user who owns{where or ' it'}, or choose another directory with --data DIR",
        errno.EPERM: f"run this as the user who owns{where or ' it'}, or choose another directory with --data DIR",
        errno.EMFILE: "raise the open file limit (ulimit -n), then try again",
    }.get(error.errno or 0, "fix the problem, then try again")
    return CommandError(f"{path}: {reason}" if path else reason, hint=hint)


def _is_current_directory_gone() -> bool:
    try:
        os.getcwd()
    except FileNotFoundError:
        return True
    return False
