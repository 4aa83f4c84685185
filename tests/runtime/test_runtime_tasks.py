"""TaskOwner reports failed tasks to its owner, even if logging fails."""

import asyncio
from typing import Any

import pytest

from runtime import tasks
from runtime.tasks import TaskOwner

pytestmark = pytest.mark.unit


class UnwritableLog:
    """A logger whose every call fails."""

    def error(self, event: str, **fields: Any) -> None:
        raise OSError(28, "No space left on device", event)


async def fails() -> None:
    raise RuntimeError("a defect")


@pytest.mark.parametrize("log_fails", [False, True], ids=["logged", "the log cannot be written"])
def test_background_task_failure_triggers_the_error_callback(monkeypatch: pytest.MonkeyPatch, log_fails: bool) -> None:
    if log_fails:
        monkeypatch.setattr(tasks, "log", UnwritableLog())

    async def scenario() -> list[BaseException]:
        asyncio.get_running_loop().set_exception_handler(lambda loop, context: None)
        reported: list[BaseException] = []
        failed = asyncio.Event()
        owner = TaskOwner(lambda error: (reported.append(error), failed.set()))
        owner.start("fails", fails())
        await asyncio.wait_for(failed.wait(), 10)
        await owner.close()
        return reported

    (error,) = asyncio.run(scenario())
    assert str(error) == "a defect"


def test_close_waits_for_cancelled_tasks_and_reports_no_failure() -> None:
    async def scenario() -> list[str]:
        ended: list[str] = []

        async def waits() -> None:
            try:
                await asyncio.Event().wait()
            finally:
                ended.append("ended")

        owner = TaskOwner(lambda error: ended.append(repr(error)))
        owner.start("waits", waits())
        await asyncio.sleep(0)
        await owner.close()
        return ended

    assert asyncio.run(scenario()) == ["ended"]
