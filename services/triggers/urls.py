"""A function behind a URL that accepts Lambda's Invoke request, such as AWS's Runtime Interface Emulator.

The emulator differs from Lambda in three ways: it reports a failure with status 200 and no header, it serves only the
function name `function`, and it crashes when a second request arrives during a call.
"""

import asyncio
import re
from contextlib import nullcontext
from typing import Final
from urllib.parse import urlencode, urlsplit

import orjson

from services.triggers.batches import DeliveryFailure
from services.triggers.endpoint import Endpoint
from topology.settings.functions import FunctionSettings
from wire.http_client import HttpError, Response

_PATH: Final = "/2015-03-31/functions/{}/invocations"
EMULATOR_PATH: Final = _PATH.format("function")
_TIMED_OUT: Final = re.compile(rb"\s*Task timed out after [0-9.]+ seconds")
# The members that Lambda's runtimes put into an error document.
_ERROR_MEMBERS: Final = frozenset({"errorType", "errorMessage", "stackTrace", "trace", "requestId", "cause", "causes"})


def error_of(response: Response) -> str:
    """Return the error that a response indicates, or "" if the call succeeded."""
    if response.status // 100 != 2 or response.headers.get("X-Amz-Function-Error"):
        return str(response)
    if timed_out := _TIMED_OUT.match(response.body):
        return timed_out[0].decode().strip()
    try:
        document = orjson.loads(response.body.decode(errors="replace"))
    except ValueError:
        return ""
    if not isinstance(document, dict):
        return ""
    texts = [document[name] for name in ("errorType", "errorMessage") if isinstance(document.get(name), str)]
    # Some runtimes omit errorType or errorMessage. If unrelated members accompany only one of them, it is not an error.
    is_error = len(texts) == 2 or document.keys() <= _ERROR_MEMBERS
    return ": ".join(filter(None, texts)) if is_error else ""


class UrlFunction:
    def __init__(
        self, function: FunctionSettings, qualifier: str, concurrency: int, emulators: dict[str, asyncio.Lock]
    ) -> None:
        """`emulators` has a lock for each emulator address, and is shared by all triggers of a worker."""
        url = urlsplit(function.target)
        self._paths = [url.path]
        if url.path in ("", "/"):
            self._paths = list(dict.fromkeys([_PATH.format(function.name), EMULATOR_PATH]))
            if qualifier and not url.query:
                url = url._replace(query=urlencode({"Qualifier": qualifier}))
        timeout_s = function.timeout_ms / 1000
        self._endpoints = {
            path: Endpoint(url._replace(path=path).geturl(), concurrency=concurrency, timeout_s=timeout_s)
            for path in self._paths
        }
        self._emulator = nullcontext() if function.concurrency else emulators.setdefault(url.netloc, asyncio.Lock())

    async def invoke(self, event: bytes) -> bytes | DeliveryFailure:
        try:
            response = await self._post(event)
        except HttpError as error:
            return DeliveryFailure(str(error), is_attempt=error.sent)
        if reason := error_of(response):
            return DeliveryFailure(reason, is_attempt=response.status != 429)
        return response.body

    async def _post(self, event: bytes) -> Response:
        """Try each path until the server recognizes one, starting with the path that worked last."""
        for path in list(self._paths):
            async with self._emulator if path == EMULATOR_PATH else nullcontext():
                response = await self._endpoints[path].post(event)
            # A 404 with an error type is Lambda's "function not found". Another path could reach a different function.
            if response.status != 404 or response.headers.get("x-amzn-ErrorType"):
                self._paths.sort(key=path.__ne__)
                break
        return response
