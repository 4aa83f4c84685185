"""Keeps an HTTP request, so that it can be given to the application again, and collects the response."""

from __future__ import annotations

import asyncio
import json
from collections.abc import Awaitable, Callable, Iterator
from contextlib import ExitStack, suppress
from dataclasses import dataclass, field
from importlib import import_module
from io import BytesIO
from typing import Any, Final

# An ASGI scope or message, or a WSGI environment
Message = dict[str, Any]
Receive = Callable[[], Awaitable[Message]]
_DECOMPRESSORS: Final = {
    "gzip": ("gzip",),
    "deflate": ("zlib",),
    "br": ("brotli", "brotlicffi"),
    "zstd": ("compression.zstd", "backports.zstd", "zstandard"),
}


@dataclass(slots=True)
class Response:
    status: int = 0
    headers: list[tuple[str, str]] = field(default_factory=list)
    chunks: list[bytes] = field(default_factory=list)

    @classmethod
    def of_django(cls, response: Any) -> Response:
        return cls(response.status_code, [*response.items(), ("set-cookie", str(response.cookies))], list(response))

    def start(self, status: str, headers: list[tuple[str, str]], exc_info: object = None) -> Callable[[bytes], None]:  # noqa: ARG002
        """WSGI's `start_response`."""
        self.status, self.headers = int(status[:3]), headers
        return self.chunks.append

    async def send(self, message: Message) -> None:
        """ASGI's `send`."""
        if message["type"] == "http.response.start":
            headers = [(name.decode("latin-1"), value.decode("latin-1")) for name, value in message.get("headers", ())]
            self.status, self.headers = message["status"], headers
        self.chunks.append(message.get("body", b""))

    def as_result(self) -> Message:
        """Return the response in the form of a Lambda function's result."""
        body = self._decompressed().decode(errors="replace") or None
        with suppress(ValueError, RecursionError):
            body = body and json.loads(body)
        # The length varies with the ids and times in the body.
        headers = {name: value for name, value in self.headers if name.lower() != "content-length"}
        return {"statusCode": self.status, "body": body, "headers": headers}

    def _decompressed(self) -> bytes:
        """Return the body as a client reads it. Compression would hide the ids and page tokens in it."""
        body = b"".join(self.chunks)
        encoding = next((value for name, value in self.headers if name.lower() == "content-encoding"), "")
        # A client asks only for encodings whose module it has.
        for module in _DECOMPRESSORS.get(encoding, ()):
            with suppress(Exception):
                return bytes(import_module(module).decompress(body))
        return body

    @property
    def has_its_length(self) -> bool:
        return ("content-length", str(sum(map(len, self.chunks)))) in [(name.lower(), to) for name, to in self.headers]

    def report_to(self, listeners: list[Callable[[Message], None]]) -> None:
        while listeners:
            listeners.pop()(self.as_result())


async def keep_asgi(app: Any, scope: Message, receive: Receive) -> tuple[Receive, Callable[[], Awaitable[Message]]]:
    """Read the request's body. Returns a replacement for `receive`, and a function that sends the request again."""
    kept, messages = _copy_of(scope), [await receive()]
    while messages[-1].get("more_body"):
        messages.append(await receive())

    def receiving(afterwards: Receive) -> Receive:
        unread = list(messages)

        async def receive_next() -> Message:
            return dict(unread.pop(0)) if unread else await afterwards()

        return receive_next

    async def resend() -> Message:
        # The client never disconnects, as that would cancel a response that is streamed.
        response = Response()
        await app(_copy_of(kept), receiving(asyncio.Future), response.send)
        return response.as_result()

    return receiving(receive), resend


def _copy_of(scope: Message) -> Message:
    """Middleware changes the headers and the state in place."""
    return {name: value.copy() if type(value) in (dict, list) else value for name, value in scope.items()}


def environments_of(environ: Message) -> Iterator[Message]:
    """Read the request's body and put it back. Returns any number of copies of the environment."""
    length = int(environ.get("CONTENT_LENGTH") or -bool(environ.get("wsgi.input_terminated")))
    body = environ["wsgi.input"].read(length)
    environ["wsgi.input"] = BytesIO(body)
    # With this member, Flask's test client would give the test the contexts of all repeats.
    kept = {name: value for name, value in environ.items() if name != "werkzeug.debug.preserve_context"}
    return iter(lambda: kept | {"wsgi.input": BytesIO(body)}, None)


def keep_wsgi(app: Any, environ: Message) -> Callable[[], Message]:
    """Return a function that sends the request again."""
    environments = environments_of(environ)

    def resend() -> Message:
        response = Response()
        chunks = app(next(environments), response.start)
        try:
            response.chunks += chunks
        finally:
            getattr(chunks, "close", lambda: None)()
        return response.as_result()

    return resend


def django_scopes_of(scope: Message) -> Iterator[Message]:
    """As `environments_of`, for Django's AsyncClient, which puts the body into the scope."""
    payload_of = import_module("django.test.client").FakePayload
    body = scope["_body_file"].read() if "_body_file" in scope else b""
    scope["_body_file"] = payload_of(body)
    kept = _copy_of(scope)
    return iter(lambda: _copy_of(kept) | {"_body_file": payload_of(body)}, None)


def keep_django(handler: Any, requests: Iterator[Message]) -> Callable[[], Message]:
    """Return a function that sends the request of Django's test client again. Call this in the views' thread."""
    connections = import_module("django.db").connections
    # Only the connections of the test's thread see the rows of its open transaction.
    of_test = connections.all()

    def resend() -> Message:
        with ExitStack() as sharing:
            for connection in of_test:
                connections[connection.alias] = connection
                connection.inc_thread_sharing()
                sharing.callback(connection.dec_thread_sharing)
            return Response.of_django(handler(next(requests))).as_result()

    return resend
