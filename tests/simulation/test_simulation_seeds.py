"""Single runs of the simulation: a seed gives the same run everywhere, and its trace can be printed and filtered."""

import asyncio
import os
import subprocess
import sys
from dataclasses import replace

import pytest

from simulation.__main__ import explain
from simulation.base.knobs import Load
from simulation.base.log_events import captured_logs
from simulation.base.sampling import draw_knobs
from simulation.base.scaled_limits import seed_limits
from simulation.base.trace import Trace
from simulation.base.world import World
from simulation.report import Report
from simulation.run import Run, run_seed
from simulation.workloads.registers import Registers

pytestmark = [pytest.mark.simulation, pytest.mark.rotating("simulation")]


@pytest.fixture(scope="module")
def with_trace() -> Report:
    return run_seed(1, Trace())


@pytest.mark.timeout(600)
def test_simulation_is_deterministic_across_processes_with_tracing_on_or_off(with_trace: Report) -> None:
    seed = with_trace.seed
    program = f"from simulation.run import run_seed; r = run_seed({seed}); print(r.digest, r.events, r.answered)"
    environment = {**os.environ, "PYTHONHASHSEED": "4242"}
    done = subprocess.run(
        [sys.executable, "-c", program], env=environment, capture_output=True, text=True, check=True, timeout=240
    )
    assert done.stdout.splitlines()[-1] == f"{with_trace.digest} {with_trace.events} {with_trace.answered}"
    assert len(with_trace.trace.lines) > 1000


def test_no_two_workloads_write_the_same_value() -> None:
    # Otherwise a value that one workload has committed could hide a dirty read in the other.
    both = {Load.REGISTERS, Load.INDEXES}
    seed = next(seed for seed in range(1, 1000) if both <= set(draw_knobs(World(seed).random_stream("knobs")).loads))
    print("seed", seed)
    run = Run(seed)
    try:
        with seed_limits(run.knobs), captured_logs():
            run.execute()
    finally:
        run.cluster.end()
    written = [
        {call.value for call in workload.calls if call.value is not None and not call.is_open}
        for workload in run.workloads
        if isinstance(workload, Registers)
    ]
    assert len(written) == 2
    assert not written[0] & written[1]
    committed = {value.decode() for value in run.cluster.checks.committed_at}
    for values in written:
        assert values & committed


def test_a_cluster_is_not_quiescent_while_a_router_has_an_operation_in_flight() -> None:
    # Otherwise a router could retry a write between the final reads of a table and of its index.
    run = Run(2)
    clients, world = run.cluster.clients, run.world
    tasks = []
    request = {"TableName": "nowhere", "Key": {"k": {"S": "a"}}}

    def send() -> None:
        tasks.append(asyncio.get_running_loop().create_task(clients.send("r1", "DescribeTable", request, 0.01)))

    try:
        with seed_limits(run.knobs), captured_logs():
            run.execute()
            assert not run.cluster.pending_work()
            for node_id in run.cluster.machines:
                run.cluster.pipes.cut(node_id, "r1", 0.2)
            clients.begin(send)
            world.run_until(world.now + 0.1)
            assert tasks[0].done(), "the client must have timed out"
            assert "r1 still has operations in flight" in run.cluster.pending_work()
            world.run_until(world.now + 2.0, lambda: not run.cluster.pending_work())
            assert not run.cluster.pending_work()
    finally:
        run.cluster.end()


def test_a_violation_is_explained_with_its_trace_and_replay_command(with_trace: Report) -> None:
    text = explain(replace(with_trace, violation="something broke"))
    assert "n1 starts" in text
    assert "faults end" in text
    assert "something broke" in text
    assert text.endswith("repeat with: make sim SEED=1")


def test_filtered_trace_still_shows_cluster_wide_events(with_trace: Report) -> None:
    trace = with_trace.trace
    # A seed's keys change with the simulation, so take them from the trace.
    keys_of: dict[int | None, set[str]] = {}
    for line in trace.lines:
        if line.key is not None:
            keys_of.setdefault(line.group, set()).add(line.key)
    group, keys = next((group, keys) for group, keys in keys_of.items() if len(keys) > 1)
    key = min(keys)
    of_key, of_group = trace.filter(key=key), trace.filter(group=group)
    assert {line.key for line in of_key} == {None, key}
    assert {line.group for line in of_group} == {None, group}
    assert {line.key for line in of_group} > {None, key}
    for lines in (of_key, of_group):
        assert any(line.text.startswith("fault ") for line in lines)
        assert 0 < len(lines) < len(trace.lines)
