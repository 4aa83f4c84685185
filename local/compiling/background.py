"""Compiles in the background while a cluster serves, for `trizone up --compile`.

Invariants: nothing here can fail or delay the cluster. The compiler stops when the cluster does.
"""

import signal
import subprocess
import threading
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path

from local.base.invocation import shortest
from local.base.processes import ProcessTable, identify, module_command, reap, send, start, wait_for_all
from local.compiling.tools import missing_tool
from local.compiling.workspace import remove_leftovers
from runtime.compiled import ROOT

NAME = "compile"
_STOP_TIMEOUT_S = 5.0


@contextmanager
def compiling(data: Path, echo: Callable[[str], None], *, detach: bool, command: Sequence[str] = ()) -> Iterator[None]:
    """Compile during the block, or with `detach` until `stop_compiling`. The log and the pid file are in `data`."""
    log = data / f"{NAME}.log"
    child = _start(command or module_command("trizone_server", "compile", "--low-priority"), log, echo, detach=detach)
    if child is None or detach:
        yield
        return
    is_stopping = threading.Event()

    def report() -> None:
        status = child.wait()
        # The terminal may be gone.
        with suppress(OSError):
            if status == 0:
                echo("compiled; the cluster will be faster from its next start")
            elif not is_stopping.is_set():
                echo(f"compiling failed, so Trizone keeps running interpreted; see {shortest(log)}")

    reporter = threading.Thread(target=report, name="compile-report", daemon=True)
    reporter.start()
    try:
        yield
    finally:
        is_stopping.set()
        stop_compiling(data)
        reporter.join(_STOP_TIMEOUT_S)


def _start(
    command: Sequence[str], log: Path, echo: Callable[[str], None], *, detach: bool
) -> subprocess.Popen[bytes] | None:
    if missing := missing_tool():
        echo(f"not compiling, so Trizone runs more slowly: {missing}")
        return None
    table, child = ProcessTable(log.parent), None
    try:
        if table.find(NAME) is None:
            log.unlink(missing_ok=True)
            child = start(command, log, die_with_parent=not detach)
            if record := identify(NAME, child.pid):
                table.add(record)
    except OSError as error:
        if child is not None:
            child.kill()
            reap(child)
        echo(f"not compiling, so Trizone runs more slowly: {error}")
        return None
    echo(f"compiling in the background for the next start (log: {shortest(log)}; --no-compile turns this off)")
    return child


def stop_compiling(data: Path) -> None:
    """Kill the compiler that was started for the cluster in `data`, if it is still running."""
    table = ProcessTable(data)
    if record := table.find(NAME):
        send(record, signal.SIGKILL)
        wait_for_all([record], _STOP_TIMEOUT_S)
        table.remove(record)
        remove_leftovers(ROOT)
