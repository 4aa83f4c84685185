"""Detects forks, so that a child process fails immediately instead of using the gRPC state that it inherited.

gRPC's threads and locks do not survive a fork. In the child, calls would hang forever, and a new client would crash the
process. Processes that fork before any client is opened are not affected.
"""

from __future__ import annotations

import os

from trizone.errors import ForkedProcess


class _Process:
    has_used_grpc = False
    is_spoilt = False


def begin() -> None:
    """Record that a client is being opened. Raises ForkedProcess."""
    check()
    _Process.has_used_grpc = True


def check() -> None:
    """Raise ForkedProcess if this process was forked after a client was opened. Hot path."""
    if _Process.is_spoilt:
        raise ForkedProcess(
            "this process was forked from one that had opened a client, and gRPC does not work after a fork; "
            'start the process with multiprocessing.get_context("spawn"), or fork before the first client is opened'
        )


def is_spoilt() -> bool:
    """Whether this process inherited gRPC state through a fork, and so must not use or even close it."""
    return _Process.is_spoilt


def _in_child() -> None:
    _Process.is_spoilt = _Process.has_used_grpc


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_in_child)
