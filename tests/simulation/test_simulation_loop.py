"""The event loop of a simulated process."""

import asyncio

import pytest

from runtime.clock import SystemClock
from simulation.base.loop import VirtualLoop

pytestmark = pytest.mark.unit


def test_task_of_one_process_can_run_the_tasks_of_another():
    events = []
    outer, inner = (VirtualLoop(lambda *_: None, SystemClock(), events.append) for _ in range(2))

    async def note():
        events.append((asyncio.get_running_loop(), asyncio.current_task().get_name()))

    async def start_other_process():
        inner.run(lambda: inner.create_task(note(), name="inner"))
        await note()

    outer.run(lambda: outer.create_task(start_other_process(), name="outer"))
    assert events == [(inner, "inner"), (outer, "outer")]
