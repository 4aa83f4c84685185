"""Measure how long a node takes to catch up after it was down: `python -m scripts.measure_catch_up --writes 10000`.

The script starts a cluster, kills one node, writes items, and restarts the node. It stops the clock when every replica
on that node has no lag. The results are in docs/chaos/operating_under_fault.md.
"""

import asyncio
import json
import shutil
import signal
import tempfile
import time
from pathlib import Path
from typing import Annotated

import typer
import uvloop

from chaos.clients.session import TABLE
from chaos.load import make_table
from chaos.targets.base import TargetError
from chaos.targets.health import unhealthy_reason
from chaos.targets.local import LocalTarget
from cli.interrupts import raise_on_interrupt
from cli.safe_interrupt import interrupt
from local.base.errors import EXIT_FAILED, CommandError
from testbed.harness.connection import Lost, Pool, Unsent
from testbed.harness.http import request_bytes
from testbed.harness.waiting import NeverHappened, wait_until

# The most items that BatchWriteItem accepts.
BATCH_ITEMS = 25
CONNECTIONS = 16
VALUE = "x" * 100
CALL_TIMEOUT_S = 10.0
RETRY_PAUSE_S = 0.05
HEALTHY_TIMEOUT_S = 60.0
CAUGHT_UP_TIMEOUT_S = 900.0
VICTIM = "n2"

app = typer.Typer(add_completion=False, pretty_exceptions_enable=False)


class Writer:
    """Writes numbered items in batches, and retries until each is acknowledged."""

    def __init__(self, pool: Pool, first: int, count: int) -> None:
        self._pool = pool
        self._next = first
        self._end = first + count

    async def run(self) -> None:
        async with asyncio.TaskGroup() as tasks:
            for _ in range(CONNECTIONS):
                tasks.create_task(self._write())

    async def _write(self) -> None:
        while self._next < self._end:
            first, self._next = self._next, min(self._next + BATCH_ITEMS, self._end)
            left: list[object] = [
                {"PutRequest": {"Item": {"pk": {"S": f"away-{number}"}, "v": {"S": VALUE}}}}
                for number in range(first, self._next)
            ]
            while left:
                left = await self._batch(left)

    async def _batch(self, puts: list[object]) -> list[object]:
        """Send a batch and return the puts that must be retried. Writing an item twice is harmless."""
        body = json.dumps({"RequestItems": {TABLE: puts}}).encode()
        try:
            reply = await self._pool.call(request_bytes("BatchWriteItem", body), CALL_TIMEOUT_S)
        except Lost, Unsent:
            await asyncio.sleep(RETRY_PAUSE_S)
            return puts
        if reply.status != 200:
            await asyncio.sleep(RETRY_PAUSE_S)
            return puts
        unprocessed: list[object] = json.loads(reply.body).get("UnprocessedItems", {}).get(TABLE, [])
        return unprocessed


def catch_up(target: LocalTarget, writes: int) -> tuple[float, float, float, bool]:
    """Return (seconds writing, seconds until the node responded, seconds to catch up, whether it got a snapshot)."""
    make_table(target)
    target.wait_healthy(HEALTHY_TIMEOUT_S)
    target.kill([VICTIM])
    address = target.http_address("r1")
    began_s = time.monotonic()
    uvloop.run(Writer(Pool("r1", "az-a", *address), 0, writes).run())
    written_s = time.monotonic() - began_s
    began_s = time.monotonic()
    target.start_process(VICTIM)
    answered_s = time.monotonic() - began_s
    installing = False

    def caught_up() -> bool:
        nonlocal installing
        rows = [row for part in target.status().partitions for row in part.replicas if row.node == VICTIM]
        installing = installing or any(row.role == "installing" for row in rows)
        return bool(rows) and all(row.lag == 0 for row in rows) and not unhealthy_reason(target)

    wait_until(caught_up, timeout_s=CAUGHT_UP_TIMEOUT_S, what=f"{VICTIM} has caught up")
    return written_s, answered_s, time.monotonic() - began_s, installing


def measured(writes: int) -> tuple[float, float, float, bool]:
    """Run `catch_up` on a temporary cluster, which is always removed afterwards."""
    folder = Path(tempfile.mkdtemp(prefix="trizone-catch-up-"))
    try:
        target = LocalTarget(folder)
        try:
            target.start()
            return catch_up(target, writes)
        finally:
            target.close()
    finally:
        shutil.rmtree(folder, ignore_errors=True)


@app.command()
def main(
    writes: Annotated[
        int, typer.Option("--writes", min=1, help="Number of 100-byte items to write while the node is down.")
    ] = 10_000,
) -> None:
    """Measure how long a node takes to catch up on the writes that it missed while it was down.

    Example: python -m scripts.measure_catch_up --writes 1000000
    """
    # Turn Ctrl-C and SIGTERM into exceptions, so that the cluster is removed.
    raise_on_interrupt()
    signal.signal(signal.SIGTERM, interrupt)
    try:
        written_s, answered_s, total_s, installing = measured(writes)
    except (CommandError, TargetError, NeverHappened) as error:
        typer.echo(f"measurement failed: {error}", err=True)
        raise typer.Exit(EXIT_FAILED) from error
    how = "from a snapshot" if installing else "from the log"
    typer.echo(
        f"{VICTIM} missed {writes} writes ({written_s:.1f} s, {writes / written_s:.0f}/s). It responded"
        f" {answered_s:.2f} s after it was restarted and caught up after {total_s:.2f} s ({how})"
    )


if __name__ == "__main__":
    app()
