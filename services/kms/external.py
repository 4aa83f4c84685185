"""The client of the external KMS at `kms.endpoint`. It imports botocore on the first request.

Invariant: only a definite response about a key becomes KmsRefused. A hung KMS blocks only this client's own threads. A
call's timeout starts when it gets a thread, and the wait for a thread is bounded too.
"""

import asyncio
import threading
from collections.abc import Mapping
from functools import lru_cache
from typing import Any, Final

from runtime.ciphers import KEY_BYTES
from runtime.json_type import Json
from runtime.threads import RunBlocking, Threads, run_within
from services.archive.aws_sessions import NoCredentials, new_client, new_session
from services.kms.names import region_of
from services.kms.port import DataKey, KmsRefused, KmsUnavailable
from topology.settings.security import KmsSettings

TIMEOUT_S: Final = 5.0
_LOAD_TIMEOUT_S: Final = 30.0
_REGIONS_KEPT_MAX: Final = 32
_MESSAGE_CHARACTERS_MAX: Final = 1000
# The key's custom key store is disconnected, or its imported key material is gone.
_STATES_WITHOUT_MATERIAL: Final = ("Unavailable", "PendingImport")
_KEY_ERROR_CODES: Final = frozenset(
    {
        "DisabledException",
        "IncorrectKeyException",
        "InvalidArnException",
        "InvalidCiphertextException",
        "InvalidKeyUsageException",
        "KMSInvalidStateException",
        "NotFoundException",
    }
)


def is_key_error(status: int, code: str, message: str) -> bool:
    """Whether an error concerns the key. A denial counts only if the key's policy, not the credentials, caused it."""
    is_revoked = code == "AccessDeniedException" and "resource-based policy" in message
    return status == 400 and (is_revoked or code in _KEY_ERROR_CODES)


class ExternalKms:
    """Implements services.kms.port.Kms."""

    def __init__(self, settings: KmsSettings, timeout_s: float = TIMEOUT_S, offload: RunBlocking | None = None) -> None:
        self._settings = settings
        self._timeout_s = timeout_s
        self._offload = offload or Threads().run
        self._lock = threading.Lock()
        self._session: Any = None
        self._is_loaded = False
        self._client_of = lru_cache(_REGIONS_KEPT_MAX)(self._new_client)

    async def generate_data_key(self, region: str, key_id: str, context: Mapping[str, str]) -> DataKey:
        request = {"KeyId": key_id, "KeySpec": "AES_256", "EncryptionContext": dict(context)}
        response = await self._call(region, "generate_data_key", request)
        arn, wrapped = response.get("KeyId"), response.get("CiphertextBlob")
        if not isinstance(arn, str) or ":key/" not in arn or not wrapped:
            raise self._invalid_response()
        key = DataKey(arn, self._plaintext_in(response), wrapped)
        await self._check_state(arn)
        return key

    async def decrypt(self, arn: str, wrapped: bytes, context: Mapping[str, str]) -> bytes:
        state = await self._check_state(arn)
        request = {"KeyId": arn, "CiphertextBlob": wrapped, "EncryptionContext": dict(context)}
        try:
            return self._plaintext_in(await self._call(region_of(arn), "decrypt", request))
        except KmsRefused as error:
            # This error code leads to archival, but a KMS also returns it for keys that are not pending deletion.
            if error.code != "KMSInvalidStateException":
                raise
            if state in _STATES_WITHOUT_MATERIAL:
                raise KmsRefused("KeyUnavailableException", f"{arn} is in the state {state}.") from error
            raise self._rejected(str(error)) from error

    async def describe_key(self, region: str, key_id: str) -> Json:
        """Return the key's KeyMetadata. Raises KmsRefused or KmsUnavailable."""
        metadata: Json = (await self._call(region, "describe_key", {"KeyId": key_id})).get("KeyMetadata") or {}
        if "Arn" not in metadata:
            raise self._invalid_response()
        return metadata

    async def _check_state(self, arn: str) -> str:
        """Return the key's state. Raises KmsRefused if the key is disabled or pending deletion, which moto ignores."""
        state = str((await self.describe_key(region_of(arn), arn)).get("KeyState"))
        if state == "Disabled":
            raise KmsRefused("DisabledException", f"{arn} is disabled.")
        if state in ("PendingDeletion", "PendingReplicaDeletion"):
            raise KmsRefused("KMSInvalidStateException", f"{arn} is pending deletion.")
        return state

    def _plaintext_in(self, response: Json) -> bytes:
        plaintext = response.get("Plaintext")
        if not isinstance(plaintext, bytes) or len(plaintext) != KEY_BYTES:
            raise self._invalid_response()
        return plaintext

    def _invalid_response(self) -> KmsUnavailable:
        return KmsUnavailable(f"{self._settings.endpoint} did not send a valid KMS response; check kms.endpoint")

    def _rejected(self, reason: str) -> KmsUnavailable:
        return KmsUnavailable(f"the KMS at {self._settings.endpoint} rejected the request: {reason}")

    def _unreachable(self, reason: str) -> KmsUnavailable:
        return KmsUnavailable(f"the KMS at {self._settings.endpoint} cannot be reached: {reason}")

    async def _call(self, region: str, method: str, request: Json) -> Json:
        if not self._is_loaded:
            await self._load(region)
        try:
            return await run_within(self._offload, self._timeout_s, self._send, region, method, request)
        except TimeoutError as error:
            raise KmsUnavailable(f"the KMS at {self._settings.endpoint} {error}") from None

    async def _load(self, region: str) -> None:
        """Load botocore under a separate timeout from KMS calls, because loading can take seconds on a busy machine."""
        try:
            async with asyncio.timeout(_LOAD_TIMEOUT_S):
                await self._offload(self._client, region)
        except Exception as error:
            reason = str(error) or f"the client did not load within {_LOAD_TIMEOUT_S:g} s"
            raise self._unreachable(reason) from error
        self._is_loaded = True

    def _client(self, region: str) -> Any:
        with self._lock:
            return self._client_of(region)

    def _send(self, region: str, method: str, request: Json) -> Json:
        from botocore import exceptions  # type: ignore[import-untyped]

        try:
            response: Json = getattr(self._client(region), method)(**request)
        except exceptions.ClientError as error:
            details = error.response.get("Error", {})
            code, message = (str(details.get(name) or "")[:_MESSAGE_CHARACTERS_MAX] for name in ("Code", "Message"))
            if is_key_error(error.response["ResponseMetadata"]["HTTPStatusCode"], code, message):
                raise KmsRefused(code, message) from error
            raise self._rejected(f"{code}: {message}") from error
        except (exceptions.BotoCoreError, NoCredentials, OSError) as error:
            raise self._unreachable(str(error)) from error
        except Exception:
            # botocore's parser raises all kinds of errors on a malformed response. They may quote a data key.
            raise self._invalid_response() from None
        return response

    def _new_client(self, region: str) -> Any:
        self._session = self._session or new_session(self._settings, "kms")
        timeouts = {"connect_timeout": self._timeout_s, "read_timeout": self._timeout_s}
        return new_client(self._session, "kms", self._settings.endpoint, region, **timeouts)


def external_kms(settings: KmsSettings) -> ExternalKms:
    """Return the shared client of the running event loop, so that callers reuse its connections and threads."""
    return _shared(settings, asyncio.get_running_loop())


@lru_cache(maxsize=1)
def _shared(settings: KmsSettings, _loop: asyncio.AbstractEventLoop) -> ExternalKms:
    return ExternalKms(settings)
