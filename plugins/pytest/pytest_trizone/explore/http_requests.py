"""Records the HTTP requests that a test sends to the application, at the point where a server would hand them over.

Invariant: a request and its response pass through unchanged. Only a rerun reads a request's body in advance.
"""

from __future__ import annotations

import asyncio
import copy
import inspect
import warnings
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager, suppress
from contextvars import copy_context
from functools import partial, reduce, wraps
from importlib import import_module
from typing import Any, Final

import pytest

from ..callers import HTTP_REQUEST, Callers, HttpRequest
from ..races.stepping import CURRENT
from . import resending
from .resending import Message, Response

# The test clients accept any application, so a request that is recorded there includes the middleware around a
# framework. The frameworks' own entries serve other clients, such as a server in a thread. The outermost one counts.
_ENTRIES: Final = {
    "werkzeug.test:run_wsgi_app": "werkzeug",
    "django.test.client:ClientHandler.__call__": "django",
    "django.test.client:AsyncClientHandler.__call__": "async django",
    "starlette.testclient:_TestClientTransport.handle_request": "asgi transport",
    **{f"{name}:ASGITransport.handle_async_request": "asgi transport" for name in ("httpx", "httpx2")},
    **{f"{name}:WSGITransport.handle_request": "wsgi transport" for name in ("httpx", "httpx2")},
    "flask:Flask.__call__": "wsgi",
    "django.core.handlers.wsgi:WSGIHandler.__call__": "wsgi",
    "django.core.handlers.asgi:ASGIHandler.__call__": "asgi",
    "starlette.applications:Starlette.__call__": "asgi",
}


class _Body(Iterator[bytes]):
    """The body of a WSGI response. The code that produces it is part of the request."""

    def __init__(self, chunks: Iterable[bytes], produce: Callable[[Iterator[bytes]], bytes]) -> None:
        self._chunks, self._produce = iter(chunks), produce
        self.close = getattr(chunks, "close", lambda: None)

    def __next__(self) -> bytes:
        return self._produce(self._chunks)


class HttpRecorder:
    """Tells `callers` which HTTP requests the application is serving."""

    def __init__(self, callers: Callers) -> None:
        self._callers = callers
        self.is_on = self.has_recorded = False
        # Requests with this method are kept, so that they can be sent again.
        self.kept_method = ""

    def install(self, patches: pytest.MonkeyPatch) -> None:
        """Patch the libraries that the project has. They are imported now, as a test may import them too late."""
        for entry, kind in _ENTRIES.items():
            module, _, path = entry.partition(":")
            *owners, name = path.split(".")
            # Without its entry, a library's requests are explored as calls of functions.
            with suppress(Exception), warnings.catch_warnings():
                warnings.simplefilter("ignore")
                owner = reduce(getattr, owners, import_module(module))
                patches.setattr(owner, name, self._recording(kind, getattr(owner, name)))

    def _recording(self, kind: str, original: Callable[..., Any]) -> Callable[..., Any]:
        servers = {"django": self._serve_django, "async django": self._serve_async_django}
        serve: Any = servers.get(kind, self._serve_asgi if "asgi" in kind else self._serve_wsgi)

        def enter(first: Any, *more: Any, **named: Any) -> Any:
            __tracebackhide__ = True
            if kind == "werkzeug":
                return original(partial(serve, first), *more, **named)
            if "transport" not in kind:
                return serve(partial(original, first), *more, **named)
            # The test must still find its own application in the transport.
            transport = copy.copy(first)
            transport.app = partial(serve, first.app)
            return original(transport, *more, **named)

        async def enter_async(first: Any, /, *more: Any, **named: Any) -> Any:
            __tracebackhide__ = True
            return await enter(first, *more, **named)

        # Servers choose the version of ASGI by whether the application is a coroutine function.
        return wraps(original)(enter_async if inspect.iscoroutinefunction(original) else enter)

    def _begin(self, method: str, path: str) -> HttpRequest | None:
        """Return a new request, unless it is part of another call."""
        callers = self._callers
        if not self.is_on or CURRENT.get() or HTTP_REQUEST.get() in callers.serving or callers.running_call():
            return None
        self.has_recorded = True
        request = HttpRequest(method, path, copy_context(), asyncio._get_running_loop())
        request.context.run(HTTP_REQUEST.set, request)
        return request

    @contextmanager
    def _serving(self, request: HttpRequest) -> Iterator[None]:
        outer = HTTP_REQUEST.get()
        HTTP_REQUEST.set(request)
        self._callers.serving.append(request)
        try:
            yield
        finally:
            self._callers.serving.remove(request)
            # A token would fail if the garbage collector closed an unfinished request in another context.
            HTTP_REQUEST.set(outer)

    async def _serve_asgi(self, app: Any, scope: Message, receive: Any, send: Any) -> Any:
        request = self._begin(scope["method"], scope["path"]) if scope["type"] == "http" else None
        if request is None:
            return await app(scope, receive, send)
        if request.method == self.kept_method:
            receive, request.resend = await resending.keep_asgi(app, scope, receive)
        response = Response()

        async def send_and_note(message: Message) -> None:
            if request.on_response:
                await response.send(message)
            await send(message)

        with self._serving(request):
            await app(scope, receive, send_and_note)
        return response.report_to(request.on_response)

    def _serve_wsgi(self, app: Any, environ: Message, start_response: Any) -> Any:
        if (request := self._begin(environ["REQUEST_METHOD"], environ.get("PATH_INFO", ""))) is None:
            return app(environ, start_response)
        if request.method == self.kept_method:
            request.resend = resending.keep_wsgi(app, environ)
        response = Response()

        def start_and_note(status: str, headers: list[tuple[str, str]], *more: Any, **named: Any) -> Any:
            response.start(status, headers)
            return start_response(status, headers, *more, **named)

        def produce(chunks: Iterator[bytes]) -> bytes:
            with self._serving(request):
                chunk = next(chunks, None)
            if request.on_response:
                response.chunks.append(chunk or b"")
                # A test client stops at the first chunk unless the test reads the body.
                if chunk is None or response.has_its_length:
                    response.report_to(request.on_response)
            if chunk is None:
                raise StopIteration
            return chunk

        with self._serving(request):
            chunks = app(environ, start_and_note)
        # A server takes the length of the response from a list.
        if not isinstance(chunks, list):
            return _Body(chunks, produce)
        response.chunks += chunks
        response.report_to(request.on_response)
        return chunks

    def _serve_django(self, handler: Any, environ: Message) -> Any:
        """Django's test client has a handler of its own, which returns Django's response object."""
        if (request := self._begin(environ["REQUEST_METHOD"], environ.get("PATH_INFO", ""))) is None:
            return handler(environ)
        if request.method == self.kept_method:
            request.resend = resending.keep_django(handler, resending.environments_of(environ))
        with self._serving(request):
            response = handler(environ)
        if request.on_response and not response.streaming:
            Response.of_django(response).report_to(request.on_response)
        return response

    async def _serve_async_django(self, handler: Any, scope: Message) -> Any:
        if (request := self._begin(scope["method"], scope["path"])) is None:
            return await handler(scope)
        if request.method == self.kept_method:
            # Django runs all synchronous views of an event loop in one thread, so each repeat needs its own loop.
            sync = import_module("asgiref.sync")
            keep, request.loop = sync.sync_to_async(resending.keep_django), None
            request.resend = await keep(sync.async_to_sync(handler), resending.django_scopes_of(scope))
        with self._serving(request):
            response = await handler(scope)
        if request.on_response and not response.streaming:
            Response.of_django(response).report_to(request.on_response)
        return response
