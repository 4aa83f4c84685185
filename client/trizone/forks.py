"""A process that forks: its children learn at once that they cannot go on with gRPC.

Asked by both clients for every call. gRPC's threads and locks are not there in a child of a process that has used it:
calls would wait for ever, and a client of the child's own would crash it. Invariant: whoever forked before any client
was opened is not concerned.
"""

from __future__ import annotations

import os

from trizone.errors import ForkedProcess


class _Process:
    """What is known of this one."""

    has_used_grpc = False
    is_spoilt = False


def begin() -> None:
    """A client is about to be opened. Raises ForkedProcess."""
    check()
    _Process.has_used_grpc = True


def check() -> None:
    """Raises ForkedProcess where gRPC cannot work. Hot path."""
    if _Process.is_spoilt:
        raise ForkedProcess(
            "this process was forked from one that had opened a client, and gRPC does not work after a fork; "
            'start the process with multiprocessing.get_context("spawn"), or fork before the first client is opened'
        )


def is_spoilt() -> bool:
    """Whether nothing of gRPC may be touched, not even to close it."""
    return _Process.is_spoilt


def _in_child() -> None:
    _Process.is_spoilt = _Process.has_used_grpc


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_in_child)
