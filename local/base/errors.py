"""What the trizone command says instead of a traceback.

Raised anywhere under tools, caught once in cli.main. Invariant: the text says what is wrong and, in `hint`, what to do
next.
"""

from __future__ import annotations

import errno
import os
from collections.abc import Collection, Sequence
from pathlib import Path

from runtime.spelling import did_you_mean

EXIT_FAILED = 1
EXIT_USAGE = 2
# As a shell says it of a program that Ctrl-C has ended.
EXIT_INTERRUPTED = 130
_FINISH_UPGRADE = "upgrade finish"


class CommandError(Exception):
    """A failure with a reader: exit code 1 (it did not work) or 2 (it was asked wrongly)."""

    def __init__(self, message: str, *, hint: str = "", exit_code: int = EXIT_FAILED) -> None:
        super().__init__(message)
        # A request that is refused during an upgrade names its own remedy. The caller's usual hint would mislead.
        self.hint = "" if _FINISH_UPGRADE in message and _FINISH_UPGRADE not in hint else hint
        self.exit_code = exit_code


class InterruptedByUser(Exception):
    """The user asked the command to end while it was waiting."""


def usage_error(message: str, hint: str) -> CommandError:
    return CommandError(message, hint=hint, exit_code=EXIT_USAGE)


def unknown_name(kind: str, given: str, known: Collection[str]) -> CommandError:
    """The usage error for a node, AZ, region or other name that the cluster does not have."""
    text = f"{kind} {given!r} not found in this cluster{did_you_mean(given, known)}"
    return CommandError(text, hint=f"use one of: {', '.join(known)}", exit_code=EXIT_USAGE)


def failed_start(title: str, status: str, log: Path, last_lines: Sequence[str], free_bytes: int) -> CommandError:
    """For a process that has ended while starting. `free_bytes` is of the disk with its log."""
    lines = "".join(f"\n  {line}" for line in last_lines) or "\n  (its log is empty)"
    cause, hint = "", f"see the full log in {log}"
    # Earlier lines may be from an earlier run. On a disk without any space, nothing is logged.
    if not free_bytes or (last_lines and os.strerror(errno.ENOSPC) in last_lines[-1]):
        cause = ", because its disk is full"
        hint = "free some disk space, then try again; never delete files inside a node's directory"
    return CommandError(f"{title} {status} while starting{cause}. Its last log lines:{lines}", hint=hint)


def explain(error: OSError) -> CommandError:
    """What the operating system refused, and what a person can do about it."""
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
