"""Raises SIGINT at an exact place, for test_cli_interrupts. Usage: PLACE [TRIZONE ARGUMENTS]."""

import signal
import socket
import sys
import threading
import weakref
from collections.abc import Callable
from types import FrameType

from cli import main


def interrupt() -> None:
    signal.raise_signal(signal.SIGINT)


def interrupt_at(function: str, event: str) -> None:
    """Interrupt when the main thread first calls, or returns from, the function with this qualified name."""

    def trace(frame: FrameType, traced_event: str, _: object) -> Callable | None:
        if frame.f_code.co_qualname != function:
            return None
        if traced_event == event:
            sys.settrace(None)
            # Within a trace function Python would give the handler that function's frame.
            signal.getsignal(signal.SIGINT)(signal.SIGINT, frame)
        return trace

    sys.settrace(trace)


def destructor() -> None:
    class Doomed:
        def __del__(self) -> None:
            interrupt()

    Doomed()
    threading.Event().wait()


def finalizer() -> None:
    weakref.finalize(set(), interrupt)
    threading.Event().wait()


def lock_taken() -> None:
    event = threading.Event()
    interrupt_at("Condition.__enter__", "return")
    try:
        event.wait()
    finally:
        event.set()


def lock_released() -> None:
    interrupt_at("Condition._release_save", "return")
    threading.Event().wait()


def long_call() -> None:
    # These imports take most of a second, and the other places do not need them.
    from local.clients.node_admin import Operator
    from topology.settings.cluster import NodeSettings

    with socket.create_server(("127.0.0.1", 0)) as silent:
        node = NodeSettings(id="n1", az="a", port=silent.getsockname()[1], metrics_port=1)
        interrupt_at("_run_channel_spin_thread", "call")
        with Operator([node]) as operator:
            operator.sweep()


def call_begun() -> None:
    """The gRPC call is in flight, but the thread that would receive its result has not started."""
    interrupt_at("_run_channel_spin_thread", "call")
    main.app()


if __name__ == "__main__":
    main.run(globals()[sys.argv.pop(1)])
