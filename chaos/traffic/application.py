"""Runs the user's command, and reads its requests from the routers' request logs.

Invariant: no process of the command outlives the run, even if the runner is killed (local.temporary.janitor).
"""

from __future__ import annotations

import asyncio
import os
import time
from collections.abc import Sequence
from contextlib import closing
from dataclasses import replace
from pathlib import Path
from subprocess import DEVNULL, PIPE, STDOUT

from chaos import metrics
from chaos.clients.log import CallOutcome, Operation
from chaos.clients.session import CANCELLED, CONDITION_FAILED, IN_PROGRESS
from chaos.result import Sample, Total, Verdict
from chaos.saved import LOG_BYTES_MAX
from chaos.targets.local import LocalTarget
from chaos.targets.running import RunningTarget
from chaos.traffic.balancer import CHUNK_BYTES, balance
from chaos.traffic.base import POLL_INTERVAL_S, Traffic
from dynamo.arns import use_account
from dynamo.throttling import THROTTLING_CODES
from local.base.invocation import DATA_VARIABLE
from local.base.processes import ProcessTable, identify
from local.clients.request_log import Cursor, RequestLogs
from local.control.access import URL_VARIABLE
from local.data_dir import temporary
from local.data_dir.folder import ClusterFolder
from local.forking.forks import spawn
from local.security.credentials import client_environment
from local.seed.loading import load_seed
from local.seed.model import Seed
from local.temporary import janitor
from local.temporary.command import cannot_run
from local.temporary.environment import redirected
from runtime.plurals import counted
from runtime.texts import printable
from testbed.harness.settings import HOST

QUOTED_BYTES_MAX = 300
# Any other error had no effect.
_OUTCOMES = {
    **dict.fromkeys(("ok", CONDITION_FAILED, CANCELLED), CallOutcome.OK),
    **dict.fromkeys(("connection closed", "InternalServerError", IN_PROGRESS), CallOutcome.UNKNOWN),
}


class Application(Traffic):
    kind = "application"
    file = "application.log"

    def __init__(self, target: LocalTarget, folder: Path, command: Sequence[str], seed: Seed) -> None:
        super().__init__(target, folder)
        self._command = command
        self._seed = seed
        self._cluster = ClusterFolder(target.data)
        self._process: asyncio.subprocess.Process | None = None
        self._output = bytearray()
        # Their times are monotonic.
        self._requests: list[Operation] = []
        self._unread = 0

    def start(self, prefix: str) -> None:
        """Create the seed's tables, and start the command."""
        if self._seed.tables:
            region = self._environment("")["AWS_REGION"]
            if isinstance(self._target, RunningTarget):
                for table in self._seed.tables:
                    for claimed in {table.region or region, *table.replicas.regions}:
                        self._target.claim_tables(claimed, table.name)
            use_account(self._cluster.account_id())
            load_seed(self._seed, self._cluster, region)
        super().start(prefix)

    def _environment(self, endpoint: str) -> dict[str, str]:
        settings = self._target.roster.settings
        own = client_environment(settings) | {"AWS_ENDPOINT_URL": endpoint, DATA_VARIABLE: str(self._cluster.path)}
        # The run has no control API, so an inherited address is that of another cluster.
        inherited = {name: value for name, value in os.environ.items() if name != URL_VARIABLE}
        return redirected(inherited, own, host=HOST, keeps_region=not settings.regions.own)

    async def _run(self, prefix: str) -> None:
        settings, directory = self._target.roster.settings, temporary.new_path()
        server = await balance(HOST, [self._target.http_address(router.id) for router in settings.routers])
        endpoint = f"{settings.scheme}://{HOST}:{server.sockets[0].getsockname()[1]}"
        environment = self._environment(endpoint) | {temporary.OWNER_VARIABLE: str(directory)}
        logs = RequestLogs(self._cluster)
        with (
            closing(server),
            closing(logs),
            temporary.create(directory),
            spawn(PIPE, janitor.__name__, str(directory)) as cleaner,
        ):
            cursor = (await asyncio.to_thread(logs.read, last=1))["cursor"]
            (directory / "run").mkdir()
            try:
                process = self._process = await asyncio.create_subprocess_exec(
                    *self._command, env=environment, stdin=DEVNULL, stdout=PIPE, stderr=STDOUT, start_new_session=True
                )
            except OSError as error:
                raise cannot_run(self._command[0], error) from error
            output = asyncio.create_task(self._read_output(process))
            try:
                if record := identify(temporary.COMMAND, process.pid):
                    ProcessTable(directory / "run").add(record)
                while process.returncode is None and not self._stopping.is_set():
                    cursor = await asyncio.to_thread(self._read_requests, logs, cursor, prefix)
                    await asyncio.sleep(POLL_INTERVAL_S)
            finally:
                await asyncio.to_thread(temporary.record_group, process.pid, directory)
                # The janitor searches for the processes, which is very slow here while the clients hold the GIL.
                await asyncio.to_thread(cleaner.communicate)
                await asyncio.wait([output], timeout=temporary.GRACE_S)
                self._path.write_bytes(self._output)
            await asyncio.to_thread(self._read_requests, logs, cursor, prefix)

    async def _read_output(self, process: asyncio.subprocess.Process) -> None:
        while process.stdout and (data := await process.stdout.read(CHUNK_BYTES)):
            self._output += data
            del self._output[:-LOG_BYTES_MAX]
        await process.wait()

    def _read_requests(self, logs: RequestLogs, cursor: Cursor, prefix: str) -> Cursor:
        page, offset_s = logs.read(cursor), time.monotonic() - time.time()
        self._unread += page["dropped"] + page["hidden"]
        for entry in page["requests"]:
            if not any(table.startswith(prefix) for table in entry["tables"]):
                code, began_s = entry["outcome"], entry["time_ms"] / 1000 + offset_s
                outcome, ended_s = _OUTCOMES.get(code, CallOutcome.FAILED), began_s + entry["duration_ms"] / 1000
                request = Operation(self.kind, 0, began_s, ended_s, outcome, entry["router"], is_probe=False)
                self._requests.append(replace(request, is_throttled=code in THROTTLING_CODES))
                self.has_begun = True
        return dict(page["cursor"])

    def has_exited(self) -> bool:
        """Like `has_ended`, but does not wait for the last read of the logs, which a paused router delays."""
        return self.has_ended() or (self._process is not None and self._process.returncode is not None)

    def verdict(self) -> Verdict:
        status = self._process and self._process.returncode
        detail = f"exit status {status} after {counted(len(self._requests), 'request')}"
        if self._unread:
            detail += f"; up to {self._unread} more are missing from the routers' logs"
        last_line = self._output.rstrip()[-QUOTED_BYTES_MAX:].decode(errors="replace").splitlines()[-1:]
        violations = (detail, *map(printable, last_line)) if status else ()
        return Verdict(name=self.kind, held=status == 0, detail=detail, violations=violations)

    def measurements(self, zero_s: float) -> tuple[list[Sample], list[Total]]:
        requests = [
            replace(request, began_s=request.began_s - zero_s, ended_s=request.ended_s - zero_s)
            for request in self._requests
        ]
        return metrics.samples(requests), metrics.totals(requests)
