"""Runs testbed.histories.features on the test table: a stream, indexes, a function, time to live and restores.

The workloads `regions`, `transfers` and `backups` run concurrently, and add replicas, transactions and restores to the
same table. This workload's requests do not appear in the charts.
"""

import asyncio
import itertools
import json
import random
import shutil
import subprocess
import time
from collections.abc import Coroutine, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any

from chaos.clients.port import WorkloadError
from chaos.clients.session import Session
from chaos.result import Verdict
from chaos.workloads import recording_function
from chaos.workloads.backups import Backups
from chaos.workloads.base import key_of, verdict
from dynamo.streams.names import PLACES
from local.base.processes import module_command
from runtime.json_type import Json
from runtime.plurals import counted
from testbed.histories.features import AllFeatures
from testbed.histories.features.base import FeatureFinding, Step
from testbed.histories.features.table import GaveUp, SharedTable
from testbed.histories.stream_records import item_text
from testbed.histories.stream_writer import Reply

# Long enough for a killed worker's lease to run out, and for its successor to catch up.
CATCH_UP_TIMEOUT_S = 45.0


class Everything:
    def __init__(
        self, sessions: Sequence[Session], backups: Backups, data: Path, *, seed: int, think_ms: float
    ) -> None:
        """`data` is the data folder of the first session's region."""
        self._session = sessions[0]
        self._think_s = think_ms / 1000
        self._turns = itertools.count()
        self._table = SharedTable(
            name=self._session.table,
            regions={session.region: partial(self._send, session) for session in sessions},
            key_of=key_of,
            function=PythonFunction(data, self._session.region, self._session.table),
            logged_ms=lambda sequence: sequence // PLACES >> 16,
            now_s=time.monotonic,
            wall_s=time.time,
            sleep=asyncio.sleep,
            gather=asyncio.gather,
            rng=random.Random(f"{seed}/everything"),
            patience_s=CATCH_UP_TIMEOUT_S,
            transaction_keys={item_text(key_of(key)) for bank in backups.banks for key in bank.accounts},
        )
        backups.on_restored = self._table.restored.append
        self._features = AllFeatures(self._table)

    async def _send(self, session: Session, operation: str, request: Json) -> Reply:
        return await session.send(operation, request, client=next(self._turns))

    async def setup(self) -> None:
        """Enable the features. The `regions` workload has already created the replicas."""
        try:
            await self._features.enable()
        except GaveUp as error:
            raise WorkloadError(f"cannot enable a feature during setup: {error}") from error
        self._session.log.stream_records = self._table.consumers[self._table.home].records

    def clients(self) -> list[Coroutine[Any, Any, None]]:
        return [self._repeat(step) for step in self._features.steps()]

    async def _repeat(self, step: Step) -> None:
        while not self._session.stopping.is_set():
            await step()
            await self._session.pause(self._table.rng.uniform(0.5, 1.5) * self._think_s)

    async def check(self) -> list[Verdict]:
        try:
            findings = await self._features.check()
        except GaveUp as error:
            raise WorkloadError(f"cannot read the table after all faults were healed: {error}") from error
        return [verdict_of(finding) for finding in findings]


def verdict_of(finding: FeatureFinding) -> Verdict:
    """Convert a finding to a verdict, which is undecided if there was nothing to check."""
    found = verdict(finding.name, finding.problems, counted(finding.checked, finding.unit))
    return found if finding.checked or finding.problems else replace(found, held=False, decided=False)


class PythonFunction:
    """Implements testbed.histories.features.table.FunctionHost with a Python file that the cluster's workers run."""

    def __init__(self, data: Path, region: str, table: str) -> None:
        self._data = data
        self._region = region
        self._table = table
        self._folder = data.with_name("function")

    async def attach(self, stream_arn: str) -> None:
        """Add the trigger with the command, as a user would. The command looks up the table's stream itself."""
        del stream_arn
        await asyncio.to_thread(self._add_trigger)

    def _add_trigger(self) -> None:
        self._folder.mkdir(exist_ok=True)
        file = shutil.copy(recording_function.__file__, self._folder)
        options = "--from-start", "--lanes", "2", "--region", self._region, "--data", str(self._data)
        command = module_command("cli.main", "trigger", "add", self._table, f"{file}:handler", *options)
        done = subprocess.run(command, capture_output=True, text=True, check=False)
        if done.returncode:
            raise GaveUp(f"trizone trigger add: {done.stderr.strip()}")

    async def received(self) -> list[Json]:
        return await asyncio.to_thread(self._read_calls)

    def _read_calls(self) -> list[Json]:
        records: list[Json] = []
        with suppress(FileNotFoundError):
            for line in (self._folder / recording_function.CALLS_FILE).read_bytes().splitlines():
                # Skip an incomplete line, which comes from an invocation that did not succeed.
                with suppress(ValueError):
                    records += json.loads(line)
        return records
