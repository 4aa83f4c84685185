"""Runs a command with the fault of one finding (`trizone run --replay`)."""

from collections.abc import Callable, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from functools import partial
from pathlib import Path
from threading import Event

from pytest_trizone.clients import Clients
from pytest_trizone.explore.injections import Injection
from pytest_trizone.explore.outside import Gate
from pytest_trizone.explore.replays import problem_of_replay
from pytest_trizone.explore.verdicts import logged_findings

from local.base.errors import EXIT_FAILED, EXIT_USAGE, CommandError
from local.base.signals import StopRequests
from local.explore.running import Session, require_all_hosts, run_of
from local.explore.search import Sweep
from local.explore.suites import UNWATCHED
from local.explore.workers import Workers
from local.temporary.command import run_command
from runtime.texts import printable

# Runs the command with further variables, and returns its exit status.
Launch = Callable[[Mapping[str, str]], int]


def replaying(token: str, gate: Gate, note: Callable[[str], None]) -> Callable[..., int]:
    """Return a replacement for `run_command` that injects the fault described by `token`. Raises CommandError.

    Even if the command succeeds, the replacement fails when the request log shows a bug or no fault was injected.
    """
    fault, at, test = token.removeprefix(UNWATCHED).partition("@")
    in_test = partial(_in_test, gate, watches=not token.startswith(UNWATCHED))
    try:
        replay = partial(in_test, Injection.parse(fault), test) if at else partial(_everywhere, Sweep.parse(token))
    except ValueError as error:
        raise CommandError(f"--replay: {error}", hint="copy it from a finding", exit_code=EXIT_USAGE) from error
    if not at:
        require_all_hosts(gate)

    def run(command: Sequence[str], environment: Mapping[str, str], directory: Path, stops: StopRequests) -> int:
        with closing(Session(environment, gate)) as session:
            status, problems = replay(
                session, lambda more: run_command(command, {**session.environment, **more}, directory, stops)
            )
        for problem in problems:
            note(problem)
        return status or (EXIT_FAILED if problems else 0)

    return run


def _everywhere(sweep: Sweep, session: Session, launch: Launch) -> tuple[int, list[str]]:
    with session.recording(sweep) as requests:
        status = launch({})
    if not any(request.fault for request in requests):
        return status, [f"{sweep} was not injected: the command sent no such request; explore it again"]
    return status, list({one.identity: printable(one.headline) for one in logged_findings(run_of(requests))}.values())


def _in_test(
    gate: Gate, injection: Injection, name: str, _: Session, launch: Launch, *, watches: bool
) -> tuple[int, list[str]]:
    def direct() -> list[str]:
        problems = [f"the command did not run the test {name!r} with trizone-test; explore it again"]
        for test in workers.tests([name], lambda: not has_ended.is_set()):
            run = test.run(injection)
            problems = [problem_of_replay(run, injection)]
            test.release(None, shows_result=not injection.ignores_assertions)
        return list(filter(None, problems))

    has_ended = Event()
    workers = Workers("replay", Clients(), gate, watches=watches, keeps_timeouts=not injection.repeats_call)
    with closing(workers), ThreadPoolExecutor(1) as pool:
        problems = pool.submit(direct)
        try:
            status = launch(workers.variables)
        finally:
            has_ended.set()
        return status, problems.result()
