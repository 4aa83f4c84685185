"""The state and the final call of tumbling windows, without a cluster."""

import asyncio
import copy
import json
from dataclasses import replace

import pytest

from dynamo.errors import service_unavailable
from dynamo.streams.names import sequence_number
from runtime.clock import ManualClock
from services.jobs.table import Job
from services.triggers.batches import DeliveryFailure, DeliveryPolicy, Record
from services.triggers.status import TriggerStatus
from services.triggers.windows import STATE_BYTES_MAX, ShardWindow, Windows

pytestmark = pytest.mark.unit

JOB = Job("mapping", "m", {"EventSourceArn": "arn", "FunctionResponseTypes": ["ReportBatchItemFailures"]})


class States(dict):
    """services.triggers.window_states.WindowStates in memory."""

    is_down = False

    async def write(self, name, state):
        if self.is_down:
            raise service_unavailable()
        assert name not in self
        self[name] = state

    async def read(self, name):
        return self[name]

    async def names(self, prefix):
        return set(self)

    async def remove(self, names):
        for name in names:
            self.pop(name, None)


class Worker:
    """One holder of the lease, with one shard."""

    def __init__(self, states, progress=None, lease_counter=1, **policy):
        self.job = replace(JOB, progress=copy.deepcopy(progress or {}), lease_counter=lease_counter)
        self.events, self.discarded, clock = [], [], ManualClock()
        policy = DeliveryPolicy(**{"tumbling_ms": 60_000} | policy)
        self.windows = Windows(
            self.job, policy, states, TriggerStatus(self.job, clock), clock, self._invoke, self._report
        )
        self.window = ShardWindow(self.windows, "shard")
        asyncio.run(self.window.load())

    async def _invoke(self, event):
        self.events.append(json.loads(event))
        return self._result if isinstance(self._result, DeliveryFailure) else json.dumps(self._result).encode()

    async def _report(self, discarded):
        self.discarded.append(discarded)

    def send(self, result, *seconds):
        self._result = result
        return asyncio.run(self.window.send([Record(number_at(second), b"%d" % second, 0) for second in seconds]))

    def close(self, result=None):
        self._result = result
        asyncio.run(self.window.close())
        asyncio.run(self.window.remove_obsolete_states())


def number_at(second):
    return sequence_number(second * 1000 << 16)


def test_window_state_is_passed_between_calls_and_deleted_after_the_final_call() -> None:
    states = States()
    worker = Worker(states)
    assert worker.send({"state": {"n": 1}}, 61, 62) is None
    assert worker.send({"state": {"n": 10**30}}, 119) is None
    assert [worker.window.is_over(at_ms) for at_ms in (119_999, 120_000)] == [False, True]
    worker.close()
    assert worker.events[0] == {
        "Records": [61, 62],
        "window": {"start": "1970-01-01T00:01:00Z", "end": "1970-01-01T00:02:00Z"},
        "state": {},
        "shardId": "shard",
        "eventSourceARN": "arn",
        "isFinalInvokeForWindow": False,
        "isWindowTerminatedEarly": False,
    }
    assert worker.events[1]["state"] == {"n": 1}
    assert worker.events[2] == worker.events[0] | {
        "Records": [],
        "state": {"n": 10**30},
        "isFinalInvokeForWindow": True,
    }
    assert (states, worker.job.progress["windows"]) == ({}, {})


def test_failed_function_invocation_does_not_change_the_tumbling_window_state() -> None:
    states = States()
    worker = Worker(states)
    worker.send({"state": {"n": 1}}, 0)
    for result in (None, [], {"n": 2}, DeliveryFailure("no"), {"state": {"n": 2}, "batchItemFailures": [{}]}):
        assert worker.send(result, 1).taken == 0
    states.is_down = True
    assert not worker.send({"state": {"n": 2}}, 1).is_attempt
    states.is_down = False
    partial = {"state": {"n": 3}, "batchItemFailures": [{"itemIdentifier": str(number_at(2))}]}
    assert worker.send(partial, 1, 2).taken == 1
    worker.close()
    assert [event["state"].get("n") for event in worker.events] == [None, *[1] * 7, 3]


def test_tumbling_window_state_is_not_overwritten_by_a_worker_that_lost_its_lease() -> None:
    states = States()
    deposed = Worker(states)
    deposed.send({"state": {"n": 1}}, 0)
    saved = copy.deepcopy(deposed.job.progress)
    deposed.send({"state": {"n": "never saved"}}, 1)
    worker = Worker(states, saved, lease_counter=2)
    asyncio.run(worker.windows.remove_leftovers())
    assert list(states.values()) == [b'{"n":1}']
    worker.send({"state": {"n": 2}}, 1)
    asyncio.run(deposed.windows.remove_leftovers())
    last = Worker(states, worker.job.progress, lease_counter=3)
    last.close()
    assert [holder.events[0]["state"] for holder in (worker, last)] == [{"n": 1}, {"n": 2}]


def test_tumbling_window_ends_early_if_its_state_is_too_large_or_its_length_changes() -> None:
    states = States()
    worker = Worker(states)
    worker.send({"state": {"n": 1}}, 0)
    lengths = (60_000, 30_000, 0)
    is_over = [Worker(states, worker.job.progress, tumbling_ms=length).window.is_over(0) for length in lengths]
    assert is_over == [False, True, True]
    worker.send({"state": {"n": "x" * STATE_BYTES_MAX}}, 1)
    assert worker.window.is_over(0)
    worker.close()
    worker.send({"state": {}}, 2)
    final, following = worker.events[2:]
    assert (final["isWindowTerminatedEarly"], final["isFinalInvokeForWindow"]) == (True, True)
    assert (following["state"], following["window"]) == ({}, final["window"])


def test_failing_call_at_the_end_of_a_tumbling_window_is_retried_then_discarded() -> None:
    worker = Worker(States(), retries_max=1)
    worker.send({"state": {"n": 1}}, 0)
    for failure in (DeliveryFailure("busy", is_attempt=False), DeliveryFailure("no"), DeliveryFailure("no")):
        worker.close(failure)
        assert (worker.window.is_open, worker.discarded) == (True, [])
    worker.close()
    (discarded,) = worker.discarded
    assert (discarded.condition, json.loads(discarded.event)["state"]) == ("RetryAttemptsExhausted", {"n": 1})
    assert (worker.window.is_open, len(worker.events)) == (False, 4)
