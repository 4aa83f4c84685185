"""The command that runs many seeds in a pool of processes: its output, its exit status and its cleanup.

Where the kind of run does not matter, these tests simulate DAX, whose runs are the shortest.
"""

import io
import os
import signal
import subprocess
import sys
import time
from pathlib import Path

import psutil
import pytest
from rich.console import Console

from local.base.processes import usable_cores
from simulation import __main__
from simulation.base.situations import NAMES
from simulation.batch import pool
from simulation.batch.kinds import ROTATION
from simulation.batch.outcome import SeedOutcome, Totals, parse_outcome
from simulation.batch.pool import Pool
from simulation.batch.progress import Bar, Lines
from simulation.run import run_seed

pytestmark = [pytest.mark.simulation, pytest.mark.rotating("simulation")]

ROOT = Path(__file__).parents[2]
# A worker whose partitions never store their applied index.
DEFECTIVE_WORKER = (
    "from node.machine.state import PartitionState; PartitionState.flush = lambda self: None; "
    "from simulation.worker import main; main()"
)
# A worker that is killed at seed 3.
DYING_WORKER = (
    "import os, sys; from simulation import worker; seen = []; original = worker.run\n"
    "def run(seed, **_):\n"
    "    if seed == 3: os.kill(os.getpid(), 9)\n"
    "    return original(seed, only='dax')\n"
    "worker.run = run; worker.main()"
)

# A worker that reports seed 2 as undecided.
UNDECIDED_WORKER = (
    "from simulation import run; original = run.run_seed\n"
    "def run_seed(seed, **_):\n"
    "    report = original(seed, only='dax')\n"
    "    report.undecided += seed == 2\n"
    "    return report\n"
    "run.run_seed = run_seed; from simulation.worker import main; main()"
)
INVALID_OPTIONS = [
    ["--key", "g1r0"],
    ["--group", "1"],
    ["--processes", "0"],
    ["--seeds", "0"],
    ["--seconds", "0"],
    ["--seconds", "-1"],
    ["--seconds", "nan"],
    ["--soak"],
    ["--all", "--seed", "1"],
]


def always() -> bool:
    return True


def test_seed_outcome_round_trips_through_a_single_line_of_text() -> None:
    outcome = SeedOutcome(
        seed=7, violation='a "quote"\nand a line', digest="ab", counts={"events": 3}, faults={"kill": 1}
    )
    line = outcome.line()
    assert line.count(b"\n") == 1
    assert parse_outcome(line) == outcome


def test_parallel_simulation_results_are_ordered_and_match_a_serial_run() -> None:
    with Pool(2, ["dax"]) as workers:
        outcomes = list(workers.run(iter(range(1, 4)), always))
    assert [outcome.seed for outcome in outcomes] == [1, 2, 3]
    report = run_seed(3, only="dax")
    assert (outcomes[2].digest, outcomes[2].counts["events"]) == (report.digest, report.events)


def test_worker_crash_fails_only_the_simulation_seed_that_was_running(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(pool, "PROGRAM", ("-c", DYING_WORKER))
    with Pool(2) as workers:
        outcomes = list(workers.run(iter(range(1, 6)), always))
    assert [outcome.seed for outcome in outcomes if outcome.violation] == [3]
    assert "status -9" in outcomes[2].violation
    assert [outcome.seed for outcome in outcomes] == [1, 2, 3, 4, 5]


def test_a_violation_is_printed_with_its_replay_command(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setattr(pool, "PROGRAM", ("-c", DEFECTIVE_WORKER))
    seeds = 2
    assert __main__.main(["--seeds", str(seeds)]) == 1
    output = capsys.readouterr().out
    assert "VIOLATION" in output
    assert "repeat with: make sim SEED=" in output
    assert f"{seeds} seeds (1 to {seeds})" in output


def test_inconclusive_simulation_run_makes_the_runner_exit_with_failure(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setattr(pool, "PROGRAM", ("-c", UNDECIDED_WORKER))
    assert __main__.main(["--seeds", "2"]) == 1
    output = capsys.readouterr().out
    assert "seed 2: UNDECIDED" in output
    assert "repeat with: make sim SEED=2" in output
    assert "SEED=1\n" not in output
    assert "2 seeds (1 to 2), 0 violations" in output


def test_failed_seed_prints_a_replay_command_with_the_options_it_ran_with(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setattr(pool, "PROGRAM", ("-c", "import sys; sys.stdin.readline()"))
    assert __main__.main(["--mixed", "--first", "797", "--seeds", "2"]) == 1
    commands = [line for line in capsys.readouterr().out.splitlines() if line.startswith("repeat with")]
    assert commands == ["repeat with: make sim SEED=797", "repeat with: make sim SEED=798 BACKUPS=1"]


def test_runner_fails_if_given_too_few_seeds_to_cover_every_simulation_type(
    capsys: pytest.CaptureFixture[str],
) -> None:
    assert __main__.main(["--mixed", "--first", str(ROTATION.index("dax")), "--seeds", "1"]) == 1
    output = capsys.readouterr().out
    assert "0 violations" in output
    assert "too few seeds: at least 13 are needed to cover every kind of run" in output


def test_mixed_mode_runs_every_kind_of_simulation_even_if_time_runs_out(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setattr(pool, "PROGRAM", ("-c", "import sys; sys.stdin.readline()"))
    __main__.main(["--mixed", "--seconds", "0.000001"])
    *_, kinds, totals = capsys.readouterr().out.splitlines()
    assert totals.startswith("13 seeds (1 to 13)")
    assert kinds == (
        "seeds by kind: 6 ordinary, 1 transactions, 1 streams, 1 backups, 1 regions, 1 everything, 1 dax, 1 throttling"
    )


@pytest.mark.parametrize(("part", "options", "status"), [(":", ["--soak"], 0), ("1:", ["--soak"], 1), ("1:", [], 0)])
def test_soak_run_fails_if_an_expected_rare_scenario_never_occurs(monkeypatch, capsys, part, options, status):
    worker = (
        "import json, sys\n"
        f"for line in sys.stdin: print(json.dumps(dict(seed=int(line), situations={NAMES!r}[{part}])), flush=True)"
    )
    monkeypatch.setattr(pool, "PROGRAM", ("-c", worker))
    assert __main__.main(["--all", "--seeds", "13", *options]) == status
    output = capsys.readouterr().out
    assert f"     26 {NAMES[1]}" in output
    assert (f"never occurred: {NAMES[0]}\n" in output) == bool(status)


def test_failed_seeds_are_listed_at_the_end_of_the_output(monkeypatch, capsys):
    """A CI system may show only the end of a log."""
    worker = (
        "import json, sys\n"
        "for seed in map(int, sys.stdin):\n"
        "    print(json.dumps(dict(seed=seed, violation='stuck' * (seed == 2 and 'core' in sys.argv))), flush=True)"
    )
    monkeypatch.setattr(pool, "PROGRAM", ("-c", worker))
    assert __main__.main(["--all", "--seeds", "13"]) == 1
    assert capsys.readouterr().out.endswith("--- 1 failed seed\nstuck\nrepeat with: make sim SEED=2 CORE=1\n")


def test_simulation_command_fails_if_no_seed_was_run(capsys: pytest.CaptureFixture[str]) -> None:
    assert __main__.main(["--seconds", "0.000001"]) == 1
    assert capsys.readouterr().out.startswith("0 seeds")


def test_runner_stops_at_the_time_limit_and_reports_how_many_seeds_ran(capsys: pytest.CaptureFixture[str]) -> None:
    assert __main__.main(["--dax", "--seeds", "100000", "--seconds", "2"]) == 0
    assert " of 100000 (time limit reached) (1 to " in capsys.readouterr().out


def test_ctrl_c_leaves_no_process_behind() -> None:
    started = subprocess.Popen(
        [sys.executable, "-m", "simulation", "--seconds", "60"],
        cwd=ROOT,
        stdout=subprocess.PIPE,
        text=True,
        start_new_session=True,
    )
    process = psutil.Process(started.pid)
    end = time.monotonic() + 20
    while len(process.children()) < usable_cores():
        assert time.monotonic() < end, "the workers do not start"
        time.sleep(0.05)
    children = process.children()
    # Signal the entire process group, as a terminal does.
    os.killpg(started.pid, signal.SIGINT)
    output, _ = started.communicate(timeout=20)
    assert started.returncode == 130
    assert output.endswith("stopped\n")
    gone, alive = psutil.wait_procs(children, timeout=5)
    assert not alive
    assert len(gone) == len(children)


@pytest.mark.parametrize("arguments", INVALID_OPTIONS)
def test_invalid_options_are_a_usage_error(arguments: list[str]) -> None:
    with pytest.raises(SystemExit) as raised:
        __main__.main(arguments)
    assert raised.value.code == 2


def test_progress_is_a_bar_on_a_terminal_and_periodic_lines_elsewhere() -> None:
    screen = io.StringIO()
    with Bar(Console(file=screen, force_terminal=True, width=100), 10, None) as bar:
        bar.print("seed 3: VIOLATION [x]")
        bar.advance(4, 1, 2.0)
    assert "seed 3: VIOLATION [x]" in screen.getvalue()
    assert "4/10" in screen.getvalue()
    lines: list[str] = []
    with Lines(lines.append) as plain:
        for second in range(1, 100):
            plain.advance(second, 0, float(second))
    assert lines == [f"{second} seeds, 0 violations, {second} s, 1.00 seeds/s" for second in (30, 60, 90)]


def test_summary_adds_up_the_statistics_of_all_seeds() -> None:
    totals = Totals()
    for seed in (1, 2):
        totals.add(SeedOutcome(seed=seed, virtual_s=2.5, counts={"events": 3}, faults={"kill": seed}))
    totals.add(SeedOutcome(seed=3, violation="broken"))
    assert (totals.seeds, totals.violations, totals.good) == (3, 1, 2)
    assert str(totals) == "5 s virtual, 6 events; faults: kill=3"
