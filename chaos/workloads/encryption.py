"""Encrypts the clients' table during the faults, and then keeps changing its KMS key and rotating the root key.

Invariant: every change that was begun finishes, and in the end every node uses the newest version of the root key. The
other workloads check that no data is lost on the way.
"""

import asyncio
import itertools
from collections import Counter
from collections.abc import Callable, Coroutine, Mapping
from typing import Any

from chaos.clients.session import Session
from chaos.result import Verdict
from chaos.targets.base import TargetError
from chaos.targets.local import LocalTarget
from chaos.workloads.base import verdict
from runtime.plurals import counted
from testbed.histories.records import Outcome

POLL_S = 0.25
# How long to wait for changes after the load has stopped. It must be less than chaos.load.CHECK_TIMEOUT_S.
FINISH_S_MAX = 60.0


class _UnexpectedError(Exception):
    """An error response that no fault can explain."""


class Encryption:
    """A single client that starts each key change when the previous change has finished."""

    def __init__(self, session: Session, target: LocalTarget, *, pause_ms: float) -> None:
        self._session = session
        self._target = target
        self._pause_s = pause_ms / 1000
        self._turns = itertools.count()
        self._task: asyncio.Task[None] | None = None
        self._waits_for = ""
        self._done: Counter[str] = Counter()

    async def setup(self) -> None:
        """Do nothing. The cluster's settings determine whether the table starts out encrypted."""

    def clients(self) -> list[Coroutine[Any, Any, None]]:
        return [self._start()]

    async def _start(self) -> None:
        """Run the changes in a separate task, because a change may outlast the load. `check` awaits the task."""
        self._task = asyncio.create_task(self._run())

    async def _run(self) -> None:
        changes: dict[str, Callable[[], Coroutine[Any, Any, None]]] = {
            "key change": self._change_key,
            "rotation": self._rotate,
        }
        for name in itertools.cycle(changes):
            await self._session.pause(self._pause_s)
            # However short the run is, it includes the first encryption, a rotation and a change of the key.
            if self._session.stopping.is_set() and self._done.total() > len(changes):
                return
            await changes[name]()
            self._done[name] += 1

    async def check(self) -> list[Verdict]:
        assert self._task is not None, "the load has run"
        under_load, problems = self._done.total(), []
        try:
            await asyncio.wait_for(self._task, FINISH_S_MAX)
        except TimeoutError:
            problems.append(f"still waiting for {self._waits_for}")
        except _UnexpectedError as error:
            problems.append(str(error))
        done = f"{counted(self._done['key change'], 'KMS key')} set, {counted(self._done['rotation'], 'rotation')}"
        return [verdict("key changes finish", problems, f"{done} of the root key, {under_load} of them under load")]

    async def _change_key(self) -> None:
        self._waits_for = "a new KMS key"
        arn = (await self._send("TrentService.CreateKey", {}))["KeyMetadata"]["Arn"]
        self._waits_for = f"the table to be encrypted with {arn}"
        wanted = {"Enabled": True, "SSEType": "KMS", "KMSMasterKeyId": arn}
        await self._send(
            "UpdateTable", {"TableName": self._session.table, "SSESpecification": wanted}, "already encrypted with"
        )
        while True:
            shown = (await self._send("DescribeTable", {"TableName": self._session.table}))["Table"].get(
                "SSEDescription", {}
            )
            if (shown.get("Status"), shown.get("KMSMasterKeyArn")) == ("ENABLED", arn):
                return
            await asyncio.sleep(POLL_S)

    async def _rotate(self) -> None:
        version = ""
        while not version:
            try:
                version = await asyncio.to_thread(self._target.rotate_root_key)
            except TargetError as error:
                self._waits_for = f"the rotation of the root key: {error}"
                await asyncio.sleep(POLL_S)
        while lagging := await asyncio.to_thread(self._target.nodes_not_using, version):
            self._waits_for = f"{', '.join(lagging)} to use version {version} of the root key"
            await asyncio.sleep(POLL_S)

    async def _send(self, operation: str, request: Mapping[str, Any], if_done: str = "") -> Mapping[str, Any]:
        """Send a request, retrying on successive routers. The error `if_done` means an earlier attempt succeeded."""
        while True:
            reply = await self._session.send(operation, request, client=next(self._turns))
            if reply.outcome is Outcome.OK or (if_done and if_done in reply.error):
                return reply.body
            if reply.error and "ResourceInUse" not in reply.error:
                raise _UnexpectedError(f"{operation}: {reply.error}")
            await asyncio.sleep(POLL_S)
