"""Finds the line of the project's code that sends a request, by walking the stack."""

from __future__ import annotations

import inspect
import os
import re
import sys
import sysconfig
import threading
from collections.abc import Awaitable, Callable, Iterable, Iterator, MutableMapping, Sequence
from contextlib import suppress
from contextvars import Context, ContextVar
from dataclasses import dataclass, field
from enum import Enum
from itertools import dropwhile, groupby, takewhile
from pathlib import Path
from traceback import walk_stack
from types import CodeType, FrameType
from typing import TYPE_CHECKING, Any, Final, Literal, NamedTuple
from urllib.parse import quote

if TYPE_CHECKING:
    from asyncio import AbstractEventLoop

CALLER_HEADER: Final = "x-trizone-caller"
INVOCATION_ID: Final = "amz-sdk-invocation-id"
WRAPPERS_MAX: Final = 10
BODY_BYTES_MAX: Final = 16_384
# Recognized by name, because a Lambda project may contain its own copy of these packages.
_SDK: Final = frozenset(("boto3", "botocore", "aioboto3", "aiobotocore", "pynamodb", __package__))
_RUNNERS: Final = frozenset(("_pytest", "pluggy"))
# Since Python 3.12, these have no frames of their own.
_COMPREHENSIONS: Final = frozenset(("<listcomp>", "<dictcomp>", "<setcomp>"))
_PAGINATORS: Final = frozenset(("botocore.paginate", "aiobotocore.paginate", "pynamodb.pagination"))
_STANDARD_LIBRARY: Final = sysconfig.get_path("stdlib")
_INSTALLED: Final = re.compile(r".*[/\\](?:site|dist)-packages[/\\]([^/\\]+)")
# JavaScript uses this pattern too.
TEST_PATH: Final = re.compile(
    r"(^|/)(tests?/|__(tests|mocks|fixtures)__/|spec/|conftest\.py$|tests\.py$|test_[^/]*$)|[._-](test|spec)\.\w+$"
    r"|(^|/)((vitest|jest)[.-]setup|setupTests|test-?([Uu]til|[Hh]elper|[Ss]etup)s?)(/|\.[cm]?[jt]sx?$)"
)

# A helper is a function in test code that a test or a fixture has called.
Source = Literal["application", "helper", "test"]


class Use(Enum):
    """What the application did with a response. The rest is a page token, or the unprocessed entries of a batch."""

    CHECKED_REST = "checked rest"
    # The response or its token was copied as a whole, or the test got it.
    PASSED_ON = "passed on"
    # The call returned normally, and its result does not contain the rest.
    DROPPED_REST = "dropped rest"
    TOOK_ITEMS = "took items"
    FIRST_ITEM = "first item"
    # It began to iterate over the items.
    SOME_ITEMS = "some items"
    ALL_ITEMS = "all items"
    # It asked for their number, or whether there is one.
    COUNTED_ITEMS = "counted items"
    # It kept one item fewer than the Limit.
    CUT_LAST_ITEM = "cut last item"
    READ_ATTRIBUTES = "read attributes"
    # Exploration has removed the items of this page.
    GOT_EMPTY_PAGE = "got empty page"
    # Nothing waited for the response, or the call ended before it arrived.
    NOT_AWAITED = "not awaited"


# The uses of the response to the request that is being sent, if it will be watched
USES: Final[ContextVar[set[Use] | None]] = ContextVar("trizone_uses", default=None)


class Call(NamedTuple):
    """A call from test code into the application, or an HTTP request to it."""

    # For an HTTP request, its method. The path may differ in the next run.
    function: str
    # The 1-based position among the test's calls that have this function name and send a request.
    number: int


@dataclass(eq=False, slots=True)
class HttpRequest:
    """An HTTP request that the application under test is serving."""

    method: str
    path: str
    # The context variables and the event loop with which it has arrived
    context: Context
    loop: AbstractEventLoop | None
    # Sends it again, and returns the response. None unless the rerun may repeat it.
    resend: Callable[[], object] | None = None
    on_response: list[Callable[[dict[str, Any]], None]] = field(default_factory=list)


HTTP_REQUEST: Final[ContextVar[HttpRequest | None]] = ContextVar("trizone_http_request", default=None)


@dataclass(frozen=True, slots=True)
class Origin:
    """The code that sent a request."""

    source: Source
    # The lines of the project through which the test has reached the SDK, innermost first.
    lines: tuple[str, ...] = ()
    # Identifies the call from the test into the application that sent the request. None if unknown.
    step: tuple[str, ...] | None = None
    # True if a library's paginator sent the request. It fetches the next page when its caller needs more items.
    is_paginated: bool = False
    # `lines` without lambdas and the wrappers of decorators, whose names mean nothing in a report.
    path: tuple[str, ...] = ()
    call: Call | None = None
    # Whether a fixture or a set-up method made the call
    is_setup: bool = False
    # None if the response was not watched. The set grows while the test runs.
    uses: set[Use] | None = None
    # The request's JSON, unless it is unknown or too large
    body: str = ""
    # `METHOD /path`, if the call is an HTTP request
    http_request: str = ""

    @property
    def call_name(self) -> str:
        """What a report calls the call."""
        return self.http_request or (f"{self.call.function}()" if self.call else "")

    @property
    def caller(self) -> str:
        """`path::function` of the function that called the one that sent the request, or "" if a test did."""
        return place_of(self.path[1]) if len(self.path) > 1 else ""

    @classmethod
    def of_caller(cls, caller: str) -> Origin:
        """Return the origin of a request from another process, for which at most the calling line is known."""
        return cls("test" if is_test_path(path_of(caller)) else "application", (caller,))


def is_test_path(path: str) -> bool:
    return TEST_PATH.search(path) is not None


def path_of(caller: str) -> str:
    """The path in `path:line in function`."""
    return re.sub(r":\d+( in .*)?$", "", caller)


def place_of(caller: str) -> str:
    """Turn `path:line in function` into `path::function`."""
    function = caller.rpartition(" in ")[2] if " in " in caller else ""
    return "::".join(filter(None, (path_of(caller), function)))


def _runs_event_loop(frame: FrameType) -> bool:
    return frame.f_code.co_name == "run_forever" and frame.f_globals.get("__name__") == "asyncio.base_events"


def _calls_set_up(frame: FrameType) -> bool:
    return frame.f_code.co_name == "_callSetUp" and frame.f_globals.get("__package__") == "unittest"


def suspended_frames(task: Any) -> list[FrameType]:
    """The frames of an asyncio task that is waiting, innermost first."""
    frames, awaited = list[FrameType](), task.get_coro()
    while frame := getattr(awaited, "cr_frame", None):
        # Reading cr_await of a running coroutine can crash the interpreter, as it does in Python 3.12.1.
        frames, awaited = [frame, *frames], None if awaited.cr_running else awaited.cr_await
    return frames


def _with_main_task(frames: Sequence[FrameType]) -> Iterator[FrameType]:
    """Add the frames of the task that `asyncio.run` is waiting for, which has started the other tasks and threads."""
    for frame in frames:
        if frame.f_code.co_name == "run_until_complete" and hasattr(task := frame.f_locals.get("future"), "get_coro"):
            yield from suspended_frames(task)
        yield frame


def _is_wrapper(code: CodeType) -> bool:
    return bool(code.co_flags & inspect.CO_NESTED and code.co_flags & inspect.CO_VARARGS)


def function_name(frame: FrameType) -> str:
    """Return the name of a frame's function, or of the innermost function that it wraps."""
    code, enclosed = frame.f_code, [frame.f_locals.get(name) for name in frame.f_code.co_freevars]
    # A cell can be empty.
    with suppress(ValueError):
        for _ in range(WRAPPERS_MAX):
            if _is_wrapper(code) and (inner := next(filter(inspect.isfunction, enclosed), None)):
                code, enclosed = inner.__code__, [cell.cell_contents for cell in inner.__closure__ or ()]
    return code.co_name.strip("<>")


def _named(frames: Sequence[FrameType]) -> list[FrameType]:
    """Leave out wrappers and recursion, and replace each lambda with the function that contains it."""
    kept, remaining = list[FrameType](), list(frames)
    while remaining:
        code = (frame := remaining.pop(0)).f_code
        if code.co_name.startswith("<"):
            outer = next((at for at, other in enumerate(remaining) if code in other.f_code.co_consts), None)
            if outer is not None:
                del remaining[:outer]
                continue
        if not kept or not (_is_wrapper(code) or code is kept[-1].f_code):
            kept.append(frame)
    return kept


class Callers:
    """Attributes requests to lines of the project's code. Thread-safe."""

    def __init__(self, root: Path) -> None:
        self._root = root
        self._paths: dict[str, str] = {}
        self._test_paths: set[str] = set()
        self._renamed: dict[str, str] = {}
        # The origins by the SDK's invocation id. They are collected only while this is not None.
        self.origins: dict[str, Origin] | None = None
        self.is_in_setup = False
        # The calls of those origins, by their HTTP requests or their outermost frames in the application
        self.calls: dict[FrameType | HttpRequest, Call] = {}
        self.serving: list[HttpRequest] = []
        self._steps: dict[object, tuple[str, ...]] = {}
        # Runs before each request of those calls. Its argument `blocks` is true for a synchronous client.
        self.before_request: Callable[..., Awaitable[None]] | None = None

    def forget_calls(self) -> None:
        self.calls, self._steps, self.before_request = {}, {}, None

    def add_test_file(self, file: Path) -> None:
        """Treat a file as test code, even if its name does not look like a test's."""
        self._test_paths.add(self._path_of(str(file)))

    def is_test(self, line: str) -> bool:
        path = path_of(line)
        return path in self._test_paths or is_test_path(path)

    def is_test_file(self, filename: str) -> bool:
        return self.is_test(self._path_of(filename))

    def running_call(self) -> FrameType | None:
        """Return this thread's outermost frame of the application below any test code."""
        lines = self._lines_by_frame(walk_stack(sys._getframe()))
        return (None, *takewhile(lambda frame: not self.is_test(lines[frame]), lines))[-1]

    def running_request(self) -> HttpRequest | None:
        """Return the HTTP request for which this thread or task works."""
        serving = list(self.serving)
        if (request := HTTP_REQUEST.get()) in serving:
            return request
        # A thread pool does not pass context variables on.
        is_helping = len(serving) == 1 and not self._step(frame for frame, _ in walk_stack(sys._getframe()))
        return serving[0] if is_helping else None

    def is_own_file(self, filename: str) -> bool:
        return bool(self._path_of(filename))

    def is_own_class(self, kind: type) -> bool:
        return self.is_own_file(getattr(sys.modules.get(kind.__module__), "__file__", None) or "")

    def label(
        self, headers: MutableMapping[str, Any], body: bytes = b"", waiting: Sequence[FrameType] | None = None
    ) -> Origin | None:
        """Add the calling line to a signed request. This is safe because botocore does not sign the changed headers.

        See `note` for `waiting`. Returns the request's origin, if origins are being collected.
        """
        given = invocation_id = os.fsdecode(headers.get(INVOCATION_ID, ""))
        if self.origins is not None and given in self.origins:
            # Either this is a retry, or the test has frozen uuid4 and all requests have the same id.
            if os.fsdecode(headers.get("amz-sdk-request", "")).partition(";")[0] == "attempt=1":
                self._renamed[given] = f"{given}-{len(self.origins)}"
            invocation_id = headers[INVOCATION_ID] = self._renamed.get(given, given)
        else:
            self._renamed.pop(given, None)
        if caller := self.note(invocation_id, body, waiting):
            headers[CALLER_HEADER] = caller
        return (self.origins or {}).get(invocation_id)

    def note(self, invocation_id: str, body: bytes = b"", waiting: Sequence[FrameType] | None = None) -> str:
        """Record the origin of the request that this thread is about to send, and return its CALLER_HEADER value.

        `waiting` is given if the plugin made the call instead of a test. It holds the call's frames in other threads
        and tasks.
        """
        frames = [frame for frame, _ in walk_stack(sys._getframe())]
        is_paginated = any(frame.f_globals.get("__name__") in _PAGINATORS for frame in frames)
        if waiting is None and self.origins is not None and not self._step(frames):
            waiting = self._waiting_test()
        if waiting is not None:
            frames = [*takewhile(lambda one: not _runs_event_loop(one), frames), *waiting]
        frames = list(dict.fromkeys(_with_main_task(frames)))
        own = self._lines_by_frame((frame, frame.f_lineno) for frame in frames)
        lines = list(own.values())
        if self.origins is not None and lines:
            inner = [line for line in lines if not self.is_test(line)]
            # Test code in the middle of a call is a mock, which acts for the test.
            is_mocked = sum(is_test for is_test, _ in groupby(map(self.is_test, lines))) > 1
            source: Source = "application" if lines[0] in inner and not is_mocked else "helper" if lines[1:] else "test"
            step = self._step(frames)[source != "application" :]
            named = _named([frame for frame, line in own.items() if line in inner]) if source == "application" else []
            path, request = tuple(own[frame] for frame in named), self.running_request()
            call = self._call_of(request or self._entry_of(own)) if lines[0] in inner else None
            http_request = f"{request.method} {request.path}" if request and call else ""
            # While a call runs in another thread, the test may move on from starting it to waiting for it.
            step = self._steps.setdefault((call, source), step) if call else step
            lines_of_origin = tuple(dict.fromkeys((lines[0], *inner)))
            is_setup = self.is_in_setup or any(map(_calls_set_up, frames))
            text = body.decode() if len(body) <= BODY_BYTES_MAX else ""
            self.origins[invocation_id] = Origin(
                source,
                lines_of_origin,
                step or None,
                is_paginated,
                path,
                call,
                is_setup,
                USES.get(),
                text,
                http_request,
            )
        return quote(lines[0], safe="/:", errors="replace") if lines else ""

    def lines(self, frames: Iterable[tuple[FrameType, int]]) -> list[str]:
        """Return `path:line in function` for each frame of the project. `frames` must be ordered innermost first."""
        return list(self._lines_by_frame(frames).values())

    def _lines_by_frame(self, frames: Iterable[tuple[FrameType, int]]) -> dict[FrameType, str]:
        found: dict[FrameType, str] = {}
        for frame, number in frames:
            package = str(frame.f_globals.get("__name__")).partition(".")[0]
            if package in _RUNNERS and found:
                break
            name, path = frame.f_code.co_name, package not in _SDK and self._path_of(frame.f_code.co_filename)
            if path and name not in _COMPREHENSIONS:
                found[frame] = f"{path}:{number} in {name}"
        return found

    def _entry_of(self, lines: dict[FrameType, str]) -> FrameType | None:
        """Return the outermost application frame that test code has called."""
        inside_test = dropwhile(lambda frame: not self.is_test(lines[frame]), reversed(lines))
        return next((frame for frame in inside_test if not self.is_test(lines[frame])), None)

    def _call_of(self, entry: FrameType | HttpRequest | None) -> Call | None:
        if entry is None:
            return None
        if entry not in self.calls:
            function = entry.method if isinstance(entry, HttpRequest) else function_name(entry)
            self.calls[entry] = Call(function, 1 + sum(call.function == function for call in [*self.calls.values()]))
        return self.calls[entry]

    def _step(self, frames: Iterable[FrameType]) -> tuple[str, ...]:
        """Return the positions in test code among `frames`. The instruction offset separates two calls on one line."""
        places = ((line, one.f_lasti) for one in frames for line in self.lines([(one, one.f_lineno)]))
        return tuple(f"{line} at {instruction}" for line, instruction in places if self.is_test(line))

    def _waiting_test(self) -> list[FrameType]:
        """Return the stack frames of the running test while it waits for another thread or task to send a request.

        This happens, for example, when the test calls the application through a web framework's test client.
        """
        frame = sys._current_frames().get(threading.main_thread().ident or 0)
        stacks = [[one for one, _ in walk_stack(frame)] if frame else []]
        for one in filter(_runs_event_loop, stacks[0]):
            stacks += map(suspended_frames, sys.modules["asyncio"].all_tasks(one.f_locals["self"]))
        return max([], *stacks, key=self._step)

    def _path_of(self, filename: str) -> str:
        if (path := self._paths.get(filename)) is None:
            path = self._paths[filename] = self._find_path(filename)
        return path

    def _find_path(self, filename: str) -> str:
        """Return a file's path relative to the project's root, or "" if the file belongs to a library."""
        if installed := _INSTALLED.match(filename):
            # tox and nox install the project before they test it.
            inside = Path(filename[installed.start(1) :])
            return next((one.as_posix() for one in (inside, "src" / inside) if (self._root / one).is_file()), "")
        if filename.startswith(_STANDARD_LIBRARY) or not filename.endswith(".py"):
            return ""
        # On Windows, there is no relative path to another drive.
        with suppress(ValueError):
            filename = os.path.relpath(filename, self._root)
        return Path(filename).as_posix()
