"""`make up-compose`: builds the images and runs `docker compose up`, even if no image registry is reachable.

A supporting service whose image is unavailable is reported and skipped. The exit status is that of Compose, or 1 if the
Trizone image cannot be built, or 3 if this machine has no Docker engine.
"""

import os
import ssl
import subprocess
import sys
import time
from collections.abc import Mapping, Sequence
from pathlib import Path

import yaml

from deploy.dax import PROFILE, PROFILES_VARIABLE, ZONES
from deploy.docker import EngineError, compose_command, docker, reason_without_engine, run
from deploy.image import cache_folder, ensure_image
from deploy.project import FILE
from deploy.secure import DIRECTORY
from deploy.support import SupportImages, ensure_support_images
from scripts.compose.prove import EXIT_CANNOT, EXIT_FAILED, say
from wire.http_client import HttpClient, HttpError

# This overlay gives the load balancer's ports to a router.
WITHOUT_BALANCER = FILE.with_name("without-balancer.yaml")
SECURE = FILE.with_name("secure.yaml")
# These options add secure.yaml and enable the `dax` profile. All other options are passed to Compose.
SECURE_OPTION = "--secure"
DAX_OPTION = "--dax"
# The image that the Compose files use unless TRIZONE_IMAGE is set.
DEFAULT_IMAGE = "trizone:dev"
DETACHED = frozenset({"--detach", "-d"})
SERVE_TIMEOUT_S = 120.0
PROBE_TIMEOUT_S = 2.0
POLL_INTERVAL_S = 0.5


def call(
    compose: Sequence[str], options: Sequence[str], image: str, support: SupportImages, profiles: str = ""
) -> tuple[list[str], Mapping[str, str]]:
    """Return the Compose command that starts every service with an image, and its environment variables.

    `profiles` are the Compose profiles that the user has enabled, separated by commas.
    """
    services: Mapping[str, object] = yaml.safe_load(FILE.read_text(encoding="utf-8"))["services"]
    has_dax = DAX_OPTION in options or PROFILE in profiles.split(",")
    names = [name for name in services if name not in support.missing and (has_dax or name not in ZONES)]
    variables = {f"TRIZONE_{service.upper()}_IMAGE": name for service, name in support.images.items()}
    variables |= {PROFILES_VARIABLE: PROFILE} if has_dax else {}
    files = [FILE] if "balancer" not in support.missing else [FILE, WITHOUT_BALANCER]
    files += [SECURE] if SECURE_OPTION in options else []
    command = [*compose, *(word for file in files for word in ("--file", str(file)))]
    command += [
        "up",
        "--no-build",
        *(option for option in options if option not in (SECURE_OPTION, DAX_OPTION)),
        *names,
    ]
    return command, {"TRIZONE_IMAGE": image, **variables}


def build_image(cache: Path) -> str:
    """Build this source tree's image, and tag it so that a later `docker compose run` finds it. Raises EngineError."""
    image = ensure_image(say, cache)
    docker("tag", image, DEFAULT_IMAGE)
    return image


def main(options: Sequence[str], cache: Path | None = None) -> int:
    """Start the cluster. With --detach, return the exit status. Otherwise, replace this process with Compose."""
    if reason := reason_without_engine():
        say(f"{reason}; start one (as root: make engine), or run the cluster without containers: make up")
        return EXIT_CANNOT
    try:
        compose = compose_command()
        cache = cache or cache_folder()
        image = os.environ.get("TRIZONE_IMAGE") or build_image(cache)
        support = ensure_support_images(say, cache)
    except EngineError as error:
        say(f"failed: {error}")
        return EXIT_FAILED
    for service, reason in support.missing.items():
        say(f"skipped {service} because its image is unavailable ({reason})")
    if "balancer" in support.missing:
        say("router r1 serves the load balancer's ports, with no failover while r1 is down")
    command, environment = call(compose, options, image, support, os.environ.get(PROFILES_VARIABLE, ""))
    environment = {**os.environ, **environment}
    if DETACHED.isdisjoint(options):
        return os.execvpe(command[0], command, environment)
    done = subprocess.run(command, env=environment, check=False)
    return done.returncode or wait_until_served(command[: command.index("up")], environment, support)


def wait_until_served(compose: Sequence[str], environment: Mapping[str, str], support: SupportImages) -> int:
    """Wait until the client port accepts writes, so that a detached cluster is usable on return. Return a status."""
    entry_service = "balancer" if "balancer" not in support.missing else "r1"
    try:
        address = run([*compose, "port", entry_service, "8000"], environment=environment).split()[0]
        tls = None
        if str(SECURE) in compose:
            read_bundle = [*compose, "exec", "-T", "r1", "cat", f"{DIRECTORY}/certificates/router/ca.crt"]
            tls = ssl.create_default_context(cadata=run(read_bundle, environment=environment))
    except EngineError as error:
        say(f"failed: {error}")
        return EXIT_FAILED
    endpoint = f"{'https' if tls else 'http'}://{address.replace('0.0.0.0', '127.0.0.1')}"
    deadline = time.monotonic() + SERVE_TIMEOUT_S
    while not _serves(endpoint, tls):
        if time.monotonic() > deadline:
            say(f"{endpoint} is not ready after {SERVE_TIMEOUT_S:g} s; see `{' '.join(compose)} logs`")
            return EXIT_FAILED
        time.sleep(POLL_INTERVAL_S)
    say(f"the cluster is ready at {endpoint}")
    return 0


def _serves(endpoint: str, tls: ssl.SSLContext | None) -> bool:
    try:
        return HttpClient(endpoint, PROBE_TIMEOUT_S, tls=tls).request("GET", "/writes").status == 200
    except HttpError:
        return False


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
