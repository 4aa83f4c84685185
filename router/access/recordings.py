"""`Trizone.StartRecording` and `Trizone.FinishRecording`, which `trizone policy record` calls on every router.

Invariants: recording credentials have exactly the permissions of the principal that requested them, and only that
principal can read the recording.
"""

import re
from collections.abc import Callable, Iterable
from dataclasses import dataclass, replace
from typing import Final

import orjson

from access.callers import ROOT, UNRESTRICTED, Caller, Need
from access.recording import Recording
from access.sessions import issue
from access.signing import Credentials
from dynamo.errors import DynamoError, resource_not_found, validation
from router.access.files import AccessFiles
from router.operations.call import Call
from runtime.clock import Clock

# At the limit, a new recording ends the oldest, which most likely belongs to a command that was killed.
RECORDINGS_MAX: Final = 16
DURATION_MS: Final = 12 * 3600 * 1000
_BODY_BYTES_MAX: Final = 1024
_START: Final = b"Trizone.StartRecording"
_FINISH: Final = b"Trizone.FinishRecording"
_ACCESS_KEY: Final = re.compile(r"TZREC[A-Z0-9]{15}")
_NEED: Final = Need("trizone:RecordPolicy", "*")


@dataclass(frozen=True, slots=True)
class _Running:
    owner_arn: str
    # The caller to use on a cluster without an access file.
    caller: Caller
    recording: Recording


class Recordings:
    """The permission recordings that are running on one router. `access` is None without an access file."""

    def __init__(
        self, access: AccessFiles | None, require: Callable[[Caller, Iterable[Need]], None], clock: Clock
    ) -> None:
        self._access = access
        self._require = require
        self._clock = clock
        self._running: dict[str, _Running] = {}

    def find(self, access_key: str) -> Recording | None:
        running = self._running.get(access_key)
        return None if running is None else running.recording

    def unchecked_caller(self, access_key: str) -> Caller:
        """On a cluster that does not check signatures, return the caller that an access key stands for."""
        running = self._running.get(access_key)
        return UNRESTRICTED if running is None else running.caller

    def take(self, call: Call) -> bool:
        """Handle a StartRecording or FinishRecording call. Returns False for any other call."""
        if call.target not in (_START, _FINISH):
            return False
        try:
            self._require(call.caller, [_NEED])
            access_key = self._owned_access_key(call)
            call.succeed(self._start(access_key, call.caller) if call.target == _START else self._finish(access_key))
        except DynamoError as error:
            call.fail(error)
        return True

    def _owned_access_key(self, call: Call) -> str:
        try:
            access_key = orjson.loads(call.body[:_BODY_BYTES_MAX])["AccessKeyId"]
            is_valid = _ACCESS_KEY.fullmatch(access_key) is not None
        except ValueError, TypeError, KeyError:
            is_valid = False
        if not is_valid:
            raise validation("AccessKeyId must be TZREC followed by 15 capital letters or digits")
        running = self._running.get(access_key)
        if running is not None and running.owner_arn != call.caller.principal.arn:
            raise DynamoError("AccessDeniedException", f"The recording {access_key} belongs to another principal")
        return str(access_key)

    def _start(self, access_key: str, caller: Caller) -> bytes:
        if access_key not in self._running:
            if len(self._running) >= RECORDINGS_MAX:
                self._finish(next(iter(self._running)))
            recording = Recording()
            unchecked = Caller(ROOT, recording=recording, is_checked=False)
            self._running[access_key] = _Running(caller.principal.arn, unchecked, recording)
        credentials = Credentials(access_key, "local", "local")
        if self._access is not None and (grant := caller.grant) is not None:
            grant = replace(grant, expires_ms=min(grant.expires_ms, self._clock.wall_ms() + DURATION_MS))
            credentials = issue(self._access.accounts.session_secret, grant, access_key)
            self._access.changed()
        return orjson.dumps(
            {"AccessKeyId": access_key, "SecretAccessKey": credentials.secret, "SessionToken": credentials.token}
        )

    def _finish(self, access_key: str) -> bytes:
        if (running := self._running.pop(access_key, None)) is None:
            raise resource_not_found(
                f"This router has no recording {access_key}. It has restarted, or has since started"
                f" {RECORDINGS_MAX} other recordings"
            )
        body = orjson.dumps(running.recording.to_json())
        # Close it explicitly, because open connections may still refer to it.
        running.recording.close()
        return body
