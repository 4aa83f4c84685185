"""Pytest plugin: gives each test process a block of ports that no other test process on this machine uses.

A cluster probes its ports before it binds them, and a killed node's port is free until the node restarts. Without
separate blocks, parallel workers would take each other's ports.
"""

import socket
from collections.abc import Iterator
from contextlib import contextmanager

import pytest

from local.settings.ports import CHOSEN_PORT_MIN, RANGE_VARIABLE, ephemeral_begin

BLOCK_PORTS = 500


@contextmanager
def reserved_ports() -> Iterator[str]:
    """Reserve a block and yield it as FIRST-LAST.

    Listening on the port just before the block is the reservation, so the kernel releases it if the process is killed.
    """
    for guard_port in range(CHOSEN_PORT_MIN, ephemeral_begin() - BLOCK_PORTS, BLOCK_PORTS):
        try:
            guard = socket.create_server(("127.0.0.1", guard_port))
        except OSError:
            continue
        with guard:
            yield f"{guard_port + 1}-{guard_port + BLOCK_PORTS - 1}"
        return
    raise RuntimeError("every block of ports is reserved: too many test processes run on this machine")


@pytest.fixture(scope="session", autouse=True)
def _own_ports() -> Iterator[None]:
    with reserved_ports() as ports, pytest.MonkeyPatch.context() as patch:
        patch.setenv(RANGE_VARIABLE, ports)
        yield
