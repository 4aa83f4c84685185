"""A reset that is acknowledged before it has ended holds all requests, and fails them if it fails."""

import asyncio
import json
from types import SimpleNamespace
from typing import Any

import pytest

from console import reset
from console.replies import Refusal
from dynamo.errors import DynamoError, service_unavailable
from runtime.tasks import TaskOwner
from services.jobs.barrier import BehindBarrier, ResetBarrier
from services.jobs.json_endpoint import CallRunner

pytestmark = pytest.mark.unit

ROOT: Any = SimpleNamespace(principal=SimpleNamespace(is_root=True))
REQUEST = {"keep_backups": False, "has_one_router": True, "may_overlap": True}
FAILED = "ResetFailedException"


class Router:
    """A router without tables, whose reset ends when the test completes `end`."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        self.end: asyncio.Future[list[Any]] = asyncio.Future()
        self.outcomes: list[str] = []
        self.barrier = ResetBarrier()
        monkeypatch.setattr(reset, "reset", lambda *_: self.end)
        monkeypatch.setattr(reset, "is_predictable", lambda *_: True)
        monkeypatch.setattr(reset, "user_tables", lambda _: [])
        monkeypatch.setattr(reset, "CacheNodes", lambda *_: None)
        settings = SimpleNamespace(dax=SimpleNamespace(nodes=()))
        cluster: Any = SimpleNamespace(barrier=self.barrier, settings=settings, cluster_id="c", certificates=None)
        rights: Any = SimpleNamespace(require_route=lambda *_: None)
        self.bridge = reset.ResetBridge(cluster, rights, 30, lambda: "ab:7")

    async def reset(self, **members: object) -> Any:
        return json.loads(await asyncio.to_thread(self.bridge.reset, ROOT, REQUEST | members))

    def send_to_dynamodb(self) -> None:
        operations: Any = SimpleNamespace(dispatch=lambda *_: self.outcomes.append("dynamodb"))
        call: Any = SimpleNamespace(fail=self._fail)
        BehindBarrier(self.barrier, operations).dispatch(b"", call)

    def send_to_kms(self) -> None:
        async def serve() -> None:
            self.outcomes.append("kms")

        calls = CallRunner("KMS", "Internal", lambda _, error: self._fail(error), TaskOwner(), self.barrier)
        calls.start(SimpleNamespace(), "ListKeys", serve)

    def _fail(self, error: DynamoError) -> None:
        self.outcomes.append(error.code)


def test_requests_of_all_services_wait_for_an_acknowledged_reset(monkeypatch: pytest.MonkeyPatch) -> None:
    async def scenario() -> None:
        router = Router(monkeypatch)
        assert await router.reset() == {"position": "ab:7"}
        router.send_to_dynamodb()
        router.send_to_kms()
        await asyncio.to_thread(int)
        assert router.outcomes == []
        router.end.set_result([])
        assert json.loads(await asyncio.to_thread(router.bridge.result, ROOT))["emptied"] == []
        assert router.outcomes == ["dynamodb", "kms"]

    asyncio.run(scenario())


@pytest.mark.parametrize("problem", ["no majority", "deleted instead of emptied"])
def test_failure_of_an_acknowledged_reset_fails_requests_until_the_next_reset(monkeypatch, problem: str) -> None:
    async def scenario() -> None:
        router = Router(monkeypatch)
        await router.reset(kept=[{"id": 1, "revision": 1}])
        router.send_to_dynamodb()
        router.send_to_kms()
        if problem == "no majority":
            router.end.set_exception(service_unavailable(problem))
        else:
            router.end.set_result([])
        with pytest.raises(Refusal) as refusal:
            await asyncio.to_thread(router.bridge.result, ROOT)
        assert problem in refusal.value.text
        router.send_to_dynamodb()
        assert router.outcomes == [FAILED] * 3
        router.end = asyncio.Future()
        router.end.set_result([])
        await router.reset(may_overlap=False)
        router.send_to_dynamodb()
        assert router.outcomes[3:] == ["dynamodb"]

    asyncio.run(scenario())
