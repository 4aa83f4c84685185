"""Runs a program with dedicated credentials, and collects from every router the permissions that it needed."""

import json
import secrets
import signal
import string
import subprocess
import sys
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from types import FrameType
from typing import Any, Final

from access.accounts import RECORDING_PREFIX
from access.callers import Need
from access.least_privilege import needs_of
from cli.console import note
from local.base.errors import CommandError
from local.base.signals import STOP_SIGNALS
from local.clients.router_client import JsonReply, RouterClient
from local.clients.status_probe import settings_with_all_routers
from local.data_dir.folder import ClusterFolder
from local.security.credentials import client_environment
from local.temporary.environment import redirected
from runtime.system.signals import is_in_foreground
from topology.settings.cluster import RouterSettings
from wire.http_client import HttpError

_TIMEOUT_S: Final = 30.0
_CONNECT_TIMEOUT_S: Final = 5.0
_RESPONSE_BYTES_MAX: Final = 64 * 1024 * 1024
# A shell's exit codes for a program that cannot be run, is not found, or is ended by a signal.
_EXIT_NOT_RUNNABLE: Final = 126
_EXIT_NOT_FOUND: Final = 127
_EXIT_SIGNAL: Final = 128
# These variables would send the program's requests to another endpoint.
_OVERRIDING_VARIABLES: Final = frozenset(
    f"AWS_ENDPOINT_URL_{service}"
    for service in ("APPLICATION_AUTO_SCALING", "CLOUDWATCH", "DAX", "KMS", "LAMBDA", "STS")
)


class _Refused(Exception):
    """A router responded with an error."""


@dataclass(slots=True)
class Recorded:
    needs: list[Need] = field(default_factory=list)
    # Why `needs` may be incomplete, one line per router.
    gaps: list[str] = field(default_factory=list)
    # Whether some permissions lack their condition keys because a router reached its size limit.
    has_dropped_context: bool = False


class Recorder:
    """One recording on all running routers of a cluster."""

    def __init__(self, folder: ClusterFolder) -> None:
        self._folder = folder
        self._settings = settings_with_all_routers(folder)
        suffix = "".join(secrets.choice(string.ascii_uppercase + string.digits) for _ in range(15))
        self._access_key = RECORDING_PREFIX + suffix
        self._started: list[tuple[RouterSettings, RouterClient]] = []

    def start(self, inherited: Mapping[str, str]) -> dict[str, str]:
        """Start recording, and return the environment for the program. Raises CommandError."""
        credentials: dict[str, Any] = {}
        unreachable = []
        hint = f"run `{self._folder.commands.status}`"
        for router in self._settings.routers:
            client = RouterClient(
                self._settings, router, _TIMEOUT_S, connect_timeout_s=_CONNECT_TIMEOUT_S, bytes_max=_RESPONSE_BYTES_MAX
            )
            try:
                credentials = self._call(client, "StartRecording")
            except (HttpError, _Refused) as error:
                # Skip a router only if it is down. A running router could serve requests without recording them.
                if not isinstance(error.__cause__, ConnectionRefusedError):
                    raise CommandError(f"cannot record on router {router.id}: {error}", hint=hint) from error
                unreachable.append(router.id)
            else:
                self._started.append((router, client))
        if not self._started:
            raise CommandError("cannot record: no router is running", hint=f"run `{self._folder.commands.up}`")
        if unreachable:
            note(f"warning: not recording on {', '.join(unreachable)} (not running)")
        return self._environment(inherited, credentials)

    def finish(self) -> Recorded:
        """End the recording on every router where it started."""
        recorded = Recorded()
        while self._started:
            router, client = self._started.pop(0)
            try:
                recording = self._call(client, "FinishRecording")
            except (HttpError, _Refused) as error:
                recorded.gaps.append(f"the recording of router {router.id} is lost: {error}")
                continue
            recorded.needs += needs_of(recording)
            recorded.has_dropped_context |= recording.get("ContextDropped", False)
            if recording["Overflowed"]:
                recorded.gaps.append(f"the recording of router {router.id} overflowed; record a shorter run")
        return recorded

    def _call(self, client: RouterClient, operation: str) -> dict[str, Any]:
        response = client.call("trizone", operation, json.dumps({"AccessKeyId": self._access_key}).encode())
        try:
            members, _, message = JsonReply.parse(response.body)
        except ValueError:
            raise _Refused(str(response)) from None
        if response.status != 200:
            raise _Refused(message or str(response))
        return members

    def _environment(self, inherited: Mapping[str, str], credentials: Mapping[str, str]) -> dict[str, str]:
        router = self._started[0][0]
        ours = client_environment(self._settings) | {
            "AWS_ENDPOINT_URL": self._settings.endpoint_of(router),
            "AWS_ACCESS_KEY_ID": credentials["AccessKeyId"],
            "AWS_SECRET_ACCESS_KEY": credentials["SecretAccessKey"],
            "AWS_SESSION_TOKEN": credentials["SessionToken"],
        }
        kept = {name: value for name, value in inherited.items() if name not in _OVERRIDING_VARIABLES}
        return redirected(kept, ours, host=router.http_host, keeps_region=True)


def run_program(command: Sequence[str], environment: Mapping[str, str], *, output_to_stderr: bool) -> int:
    """Run a program to its end and return its exit code. Stop signals go to the program and not to this process."""
    running: list[subprocess.Popen[bytes]] = []
    pending: list[int] = []

    def forward(number: int, _frame: FrameType | None) -> None:
        if not running:
            pending.append(number)
        # In the foreground of a terminal, the program has already received the same Ctrl-C.
        elif number != signal.SIGINT or not is_in_foreground():
            running[0].send_signal(number)

    handled = [number for number in STOP_SIGNALS if signal.getsignal(number) != signal.SIG_IGN]
    previous = {number: signal.signal(number, forward) for number in handled}
    try:
        running.append(subprocess.Popen(command, env=environment, stdout=sys.stderr if output_to_stderr else None))
        for number in pending:
            running[0].send_signal(number)
        code = running[0].wait()
    except OSError as error:
        exit_code = _EXIT_NOT_FOUND if isinstance(error, FileNotFoundError) else _EXIT_NOT_RUNNABLE
        hint = "check the program's name and permissions; for a shell command, use `-- sh -c 'COMMAND'`"
        raise CommandError(f"cannot run {command[0]}: {error.strerror}", hint=hint, exit_code=exit_code) from error
    finally:
        for stop_signal, handler in previous.items():
            signal.signal(stop_signal, handler)
    return code if code >= 0 else _EXIT_SIGNAL - code
