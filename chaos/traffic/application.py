"""Runs the user's command, and reports its requests as the balancer recorded them.

Invariant: no process of the command outlives the run, even if the runner is killed (local.temporary.janitor).
"""

import asyncio
import os
from collections.abc import Sequence
from contextlib import ExitStack, closing
from dataclasses import replace
from pathlib import Path
from subprocess import DEVNULL, PIPE, STDOUT

from chaos import metrics
from chaos.result import APPLICATION, ApplicationRequests, FaultSpan, Sample, Total, Verdict
from chaos.saved import LOG_BYTES_MAX
from chaos.targets.base import Target, TargetError
from chaos.targets.local import LocalTarget
from chaos.targets.running import RunningTarget
from chaos.traffic.attempts import Attempt, calls_of, summarize
from chaos.traffic.balancer import ATTEMPTS_MAX, Balancer
from chaos.traffic.base import POLL_INTERVAL_S, Traffic
from dynamo.arns import use_account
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
from runtime.json_type import Json
from runtime.plurals import counted
from runtime.texts import printable
from services.interception.facts import INVOKE_FUNCTION
from testbed.harness.settings import HOST
from topology.settings.certificates import certificates_of
from wire.tls import CertificateProblem
from wire.tls_roles import ROUTER

QUOTED_BYTES_MAX = 300
CHUNK_BYTES = 1 << 16


class Application(Traffic):
    kind = APPLICATION
    file = "application.log"

    def __init__(self, target: Target, folder: Path, command: Sequence[str], seed: Seed) -> None:
        super().__init__(target, folder)
        self._command = command
        self._seed = seed
        self._cluster = ClusterFolder(target.data)
        self._process: asyncio.subprocess.Process | None = None
        self._output = bytearray()
        self._balancer = Balancer(())
        # The requests to the user's tables in the routers' logs. They reveal the clients that bypass the balancer.
        self._logged = 0
        self._grouped: list[list[Attempt]] | None = None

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

    async def _listen(self) -> asyncio.Server:
        """Start the balancer. It presents a router's certificate, because it must read the requests."""
        settings, access = self._target.roster.settings, self._target.roster.access
        self._balancer = Balancer([self._target.http_address(router.id) for router in settings.routers], access.tls)
        certificates = certificates_of(settings, ROUTER, settings.routers[0].id)
        try:
            tls = certificates.server("http/1.1", "none").context() if certificates else None
        except CertificateProblem as error:
            raise TargetError(f"the application's endpoint needs a router's certificate and key: {error}") from error
        return await self._balancer.listen(HOST, tls)

    async def _run(self, prefix: str) -> None:
        server, directory = await self._listen(), temporary.new_path()
        endpoint = f"{self._target.roster.settings.scheme}://{HOST}:{server.sockets[0].getsockname()[1]}"
        environment = self._environment(endpoint) | {temporary.OWNER_VARIABLE: str(directory)}
        with (
            closing(server),
            ExitStack() as stack,
            temporary.create(directory),
            spawn(PIPE, janitor.__name__, str(directory)) as cleaner,
        ):
            is_local = isinstance(self._target, LocalTarget)
            logs = stack.enter_context(closing(RequestLogs(self._cluster))) if is_local else None
            cursor = (await asyncio.to_thread(logs.read, last=1))["cursor"] if logs else {}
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
                    cursor = await asyncio.to_thread(self._count_requests, logs, cursor, prefix)
                    await asyncio.sleep(POLL_INTERVAL_S)
            finally:
                await asyncio.to_thread(temporary.record_group, process.pid, directory)
                # The janitor searches for the processes, which is very slow here while the clients hold the GIL.
                await asyncio.to_thread(cleaner.communicate)
                await asyncio.wait([output], timeout=temporary.GRACE_S)
                self._path.write_bytes(self._output)
            await asyncio.to_thread(self._count_requests, logs, cursor, prefix)

    async def _read_output(self, process: asyncio.subprocess.Process) -> None:
        while process.stdout and (data := await process.stdout.read(CHUNK_BYTES)):
            self._output += data
            del self._output[:-LOG_BYTES_MAX]
        await process.wait()

    def _count_requests(self, logs: RequestLogs | None, cursor: Cursor, prefix: str) -> Cursor:
        page: Json = logs.read(cursor) if logs else {"requests": [], "cursor": cursor}
        for entry in page["requests"]:
            if entry["tables"] and entry["operation"] != INVOKE_FUNCTION:
                self._logged += not any(table.startswith(prefix) for table in entry["tables"])
        self.has_begun = bool(self._logged or self._balancer.attempts or self._balancer.unreadable_connections)
        return dict(page["cursor"])

    def has_exited(self) -> bool:
        """Like `has_ended`, but does not wait for the last read of the logs, which a paused router delays."""
        return self.has_ended() or (self._process is not None and self._process.returncode is not None)

    def verdict(self) -> Verdict:
        status = self._process and self._process.returncode
        detail = f"exit status {status}"
        last_line = self._output.rstrip()[-QUOTED_BYTES_MAX:].decode(errors="replace").splitlines()[-1:]
        violations = (detail, *map(printable, last_line)) if status else ()
        held = status == 0 and self.has_begun
        return Verdict(name=self.kind, held=held, decided=held or bool(status), detail=detail, violations=violations)

    def _calls(self, zero_s: float) -> list[list[Attempt]]:
        if self._grouped is None:
            attempts = self._balancer.attempts
            # Shift the times in place, because a copy of a long run's attempts takes hundreds of megabytes.
            for place, one in enumerate(attempts):
                attempts[place] = replace(one, began_s=one.began_s - zero_s, ended_s=one.ended_s - zero_s)
            self._grouped = calls_of(attempts)
        return self._grouped

    def measurements(self, zero_s: float) -> tuple[list[Sample], list[Total]]:
        operations = [attempt.as_operation() for call in self._calls(zero_s) for attempt in call]
        return metrics.samples(operations), metrics.totals(operations)

    def requests(self, zero_s: float, faults: Sequence[FaultSpan]) -> ApplicationRequests:
        balancer, unseen = self._balancer, []
        if (bypassed := self._logged - len(balancer.attempts) - balancer.unrecorded) > 0:
            unseen.append(f"Not included: at least {counted(bypassed, 'request')} that bypassed $AWS_ENDPOINT_URL.")
        if balancer.unrecorded:
            unseen.append(f"Not included: {counted(balancer.unrecorded, 'request')} after the first {ATTEMPTS_MAX:,}.")
        if count := balancer.unreadable_connections:
            unseen.append(f"Not included: the requests on {counted(count, 'connection')} that did not use HTTP/1.1.")
        return replace(summarize(self._calls(zero_s), faults), unseen=tuple(unseen))
