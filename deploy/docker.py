"""Runs `docker` and either version of Docker Compose, on the engine that DOCKER_HOST selects.

Every failure raises EngineError, with the end of the command's output if it has any.
"""

import os
import shutil
import subprocess
from collections.abc import Callable, Mapping, Sequence

CALL_TIMEOUT_S = 60.0
PROBE_TIMEOUT_S = 15.0
PULL_TIMEOUT_S = 300.0
# If this variable is 0, no image registry is contacted. That is the default for the container tests.
PULL_VARIABLE = "TRIZONE_PULL"
# How many final lines of a failed command's output to show. Docker prints its progress first and the error last.
LINES_SHOWN = 15

Which = Callable[[str], str | None]


class EngineError(Exception):
    """A Docker command or image build failed. The message explains why to the user."""


def run(
    command: Sequence[str],
    *,
    timeout_s: float = CALL_TIMEOUT_S,
    environment: Mapping[str, str] | None = None,
    merged: bool = False,
) -> str:
    """Run a command and return its stdout, plus stderr if `merged`. Raises EngineError if it fails or times out."""
    try:
        done = subprocess.run(
            command,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT if merged else subprocess.PIPE,
            text=True,
            errors="replace",
            timeout=timeout_s,
            check=False,
            env=None if environment is None else {**os.environ, **environment},
        )
    except FileNotFoundError:
        raise EngineError(f"command {command[0]!r} not found") from None
    except subprocess.TimeoutExpired:
        raise EngineError(f"`{' '.join(command)}` did not finish within {timeout_s:g} s") from None
    if done.returncode != 0:
        output = (done.stdout if merged else done.stderr or done.stdout).strip().splitlines()[-LINES_SHOWN:]
        raise EngineError(f"`{' '.join(command)}` failed with status {done.returncode}: " + "\n".join(output))
    return done.stdout


def docker(*arguments: str, timeout_s: float = CALL_TIMEOUT_S, merged: bool = False) -> str:
    return run(["docker", *arguments], timeout_s=timeout_s, merged=merged)


def reason_without_engine(which: Which = shutil.which) -> str:
    """Return the reason why no Docker engine is available, or "" if one responds."""
    if which("docker") is None:
        return "the `docker` command is not installed (Debian: apt-get install docker.io docker-compose)"
    try:
        docker("version", "--format", "{{.Server.Version}}", timeout_s=PROBE_TIMEOUT_S)
    except EngineError as error:
        return f"cannot connect to a Docker engine: {error}"
    return ""


def compose_command(which: Which = shutil.which) -> tuple[str, ...]:
    """Return the installed command, `docker compose` or else `docker-compose`. Raises EngineError without either."""
    try:
        docker("compose", "version", timeout_s=PROBE_TIMEOUT_S)
    except EngineError as error:
        if which("docker-compose") is None:
            raise EngineError(
                "neither `docker compose` nor `docker-compose` is installed (Debian: apt-get install docker-compose)"
            ) from error
        return ("docker-compose",)
    return ("docker", "compose")


def pull(name: str) -> None:
    """Fetch an image from its registry. Raises EngineError if the pull fails or TRIZONE_PULL is 0."""
    if os.environ.get(PULL_VARIABLE) == "0":
        raise EngineError(f"{name} was not pulled: set {PULL_VARIABLE}=1 to allow it")
    docker("pull", "--quiet", name, timeout_s=PULL_TIMEOUT_S)


def has_image(name: str) -> bool:
    return bool(docker("image", "ls", "--quiet", name).strip())
