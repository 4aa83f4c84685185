"""`make test-compose`: runs tests/compose and chaos scenarios against real containers, and checks for leftovers.

If no Docker engine is running, it starts one, which requires root. It pulls images only with TRIZONE_PULL=1. The exit
status is 0 on success, 1 on failure, and 3 if this machine cannot run containers.
"""

import fcntl
import os
import signal
import subprocess
import sys
import tempfile
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

from deploy.docker import PULL_VARIABLE, EngineError, compose_command, docker, reason_without_engine, run
from deploy.image import ROOT, SINGLE, cache_folder, ensure_image
from deploy.project import PROJECT_LABEL
from deploy.support import ensure_support_images
from scripts.compose.engine import PrivateEngine, reason_not_to_start

EXIT_FAILED = 1
EXIT_CANNOT = 3
# The name prefix of the projects that chaos.targets.compose and the tests create.
PROJECT_PREFIX = "trizone-"
# pytest collects tests/compose only if this variable is set, because those tests need an engine.
SWITCH = "TRIZONE_COMPOSE_TESTS"
SCENARIOS = ("container-kill", "disconnect-az", "container-pause", "grow-and-shrink")


class CannotRun(Exception):
    """This machine lacks a prerequisite, which the message names."""


def say(text: str) -> None:
    sys.stdout.write(f"{text}\n")
    sys.stdout.flush()


@contextmanager
def engine(cache: Path) -> Iterator[None]:
    """Use the running Docker engine, or run a private one for the duration of the block. Raises CannotRun."""
    missing = reason_without_engine()
    if not missing:
        say("using the running Docker engine")
        yield
        return
    if reason := reason_not_to_start():
        raise CannotRun(f"{missing}; {reason}")
    cache.mkdir(parents=True, exist_ok=True)
    with (cache / "engine.lock").open("w") as lock, tempfile.TemporaryDirectory(prefix="trizone-engine-") as runtime:
        # Two engines that shared a data directory would corrupt it.
        try:
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            say(f"waiting for another command's engine to stop (that command printed its DOCKER_HOST): {cache}")
            fcntl.flock(lock, fcntl.LOCK_EX)
        own = PrivateEngine(cache, Path(runtime))
        say("starting dockerd")
        try:
            own.start()
        except EngineError as error:
            raise CannotRun(str(error)) from error
        except BaseException:
            # Stop a half-started engine on Ctrl-C, because nothing else would.
            own.stop()
            raise
        try:
            for name in own.remove_leftovers():
                say(f"removed a leftover from an earlier run: {name}")
            yield
        finally:
            own.stop()
            say("dockerd stopped; its images stay in the cache for the next run")


def left_behind() -> list[str]:
    """List the containers, networks and volumes of Trizone test projects that still exist."""
    found = []
    for kind, options in (("container", ["--all"]), ("network", []), ("volume", [])):
        shown = f'{{{{.Label "{PROJECT_LABEL}"}}}}'
        for project in docker(kind, "ls", *options, "--format", shown).splitlines():
            if project.startswith(PROJECT_PREFIX):
                found.append(f"{kind} of {project}")
    return found


def _run(title: str, command: Sequence[str]) -> bool:
    say(f"--- {title}")
    done = subprocess.run(command, cwd=ROOT, env={**os.environ, SWITCH: "1"}, check=False)
    if done.returncode != 0:
        say(f"{title}: failed with exit status {done.returncode}")
    return done.returncode == 0


def prove(scenarios: Sequence[str] = SCENARIOS) -> int:
    """Build the images, run the tests and scenarios, and return the exit status."""
    # The tests and scenarios inherit this setting.
    os.environ.setdefault(PULL_VARIABLE, "0")
    try:
        with engine(cache_folder()):
            say(f"docker {docker('version', '--format', '{{.Server.Version}}').strip()}, {_compose_version()}")
            before = left_behind()
            # Do all downloads here, before the tests start.
            ensure_image(say)
            ensure_image(say, target=SINGLE)
            ensure_support_images(say, cache_folder())
            passed = _run("boto3 session and tests", [sys.executable, "-m", "pytest", "-q", "tests/compose"])
            for name in scenarios:
                command = [sys.executable, "-m", "trizone_server", "chaos", "run", name, "--against", "compose"]
                command += ["--report", str(cache_folder() / "reports" / name)]
                passed &= _run(f"chaos scenario {name}", command)
            left = [name for name in left_behind() if name not in before]
            for name in left:
                say(f"left behind: {name}")
            passed &= not left
    except CannotRun as reason:
        say(f"make test-compose cannot run here: {reason}")
        return EXIT_CANNOT
    except EngineError as error:
        say(f"failed: {error}")
        return EXIT_FAILED
    say("passed" if passed else "FAILED")
    return 0 if passed else EXIT_FAILED


def _compose_version() -> str:
    try:
        return run([*compose_command(), "version"]).splitlines()[0]
    except EngineError as error:
        raise CannotRun(str(error)) from error


if __name__ == "__main__":
    # Turn SIGTERM into an exception, so that a private engine is stopped too.
    signal.signal(signal.SIGTERM, lambda _number, _frame: sys.exit(EXIT_FAILED))
    sys.exit(prove())
