"""Finds the line of the project's code that sends a request, by walking the stack."""

from __future__ import annotations

import linecache
import os
import re
import sys
import sysconfig
import threading
from collections.abc import Iterable, MutableMapping
from contextlib import suppress
from dataclasses import dataclass
from functools import lru_cache
from itertools import takewhile
from pathlib import Path
from traceback import walk_stack
from types import FrameType
from typing import Any, Final, Literal
from urllib.parse import quote

CALLER_HEADER: Final = "x-trizone-caller"
_INVOCATION_ID: Final = "amz-sdk-invocation-id"
# Recognized by name, because a Lambda project may contain its own copy of these packages.
_SDK: Final = frozenset(("boto3", "botocore", "aioboto3", "aiobotocore", __package__))
_RUNNERS: Final = frozenset(("_pytest", "pluggy"))
# Since Python 3.12, these have no frames of their own.
_COMPREHENSIONS: Final = frozenset(("<listcomp>", "<dictcomp>", "<setcomp>"))
_PAGINATORS: Final = frozenset(("botocore.paginate", "aiobotocore.paginate", "pynamodb.pagination"))
_STANDARD_LIBRARY: Final = sysconfig.get_path("stdlib")
_INSTALLED: Final = re.compile(r".*[/\\](?:site|dist)-packages[/\\]([^/\\]+)")
_TEST_PATH: Final = re.compile(
    r"(^|/)(tests?/|__tests__/|spec/|conftest\.py$|tests\.py$|test_[^/]*$)|[._-](test|spec)\.\w+$"
)

# A helper is a function in test code that a test or a fixture has called.
Source = Literal["application", "helper", "test"]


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

    @classmethod
    def of_caller(cls, caller: str) -> Origin:
        """Return the origin of a request from another process, for which at most the calling line is known."""
        return cls("test" if is_test_path(path_of(caller)) else "application", (caller,))


def is_test_path(path: str) -> bool:
    return _TEST_PATH.search(path) is not None


def path_of(caller: str) -> str:
    """The path in `path:line in function`."""
    return re.sub(r":\d+( in .*)?$", "", caller)


@lru_cache(maxsize=1024)
def function_source(root: Path, caller: str) -> str:
    """Return the source of the function named by `caller`, or "" if it cannot be found.

    `caller` has the form `PATH:LINE in FUNCTION`. The search uses indentation, so it works in any language.
    """
    match = re.fullmatch(r"(.+):(\d+) in (.+)", caller)
    if match is None or not os.path.isfile(root / match[1]):
        return ""
    lines, number = linecache.getlines(str(root / match[1])), int(match[2]) - 1
    depths = [len(line) - len(line.lstrip()) if line.strip() else sys.maxsize for line in lines]
    heads = (at for at in range(min(number, len(lines) - 1), -1, -1) if match[3] in lines[at])
    if number >= len(lines) or (start := next((at for at in heads if depths[at] < depths[number]), None)) is None:
        return ""
    end = next((at for at in range(number, len(lines)) if depths[at] <= depths[start]), len(lines))
    return "".join(lines[start:end])


def _runs_event_loop(frame: FrameType) -> bool:
    return frame.f_code.co_name == "run_forever" and frame.f_globals.get("__name__") == "asyncio.base_events"


def _suspended(task: Any) -> list[FrameType]:
    """The frames of an asyncio task that is waiting, innermost first."""
    frames, awaited = list[FrameType](), task.get_coro()
    while frame := getattr(awaited, "cr_frame", None):
        frames, awaited = [frame, *frames], awaited.cr_await
    return frames


class Callers:
    """Attributes requests to lines of the project's code. Thread-safe."""

    def __init__(self, root: Path) -> None:
        self._root = root
        self._paths: dict[str, str] = {}
        self._test_paths: set[str] = set()
        self._renamed: dict[str, str] = {}
        # The origins by the SDK's invocation id. They are collected only while this is not None.
        self.origins: dict[str, Origin] | None = None

    def add_test_file(self, file: Path) -> None:
        """Treat a file as test code, even if its name does not look like a test's."""
        self._test_paths.add(self._path_of(str(file)))

    def is_test(self, line: str) -> bool:
        path = path_of(line)
        return path in self._test_paths or is_test_path(path)

    def source_of(self, line: str) -> str:
        return function_source(self._root, line)

    def label(self, headers: MutableMapping[str, Any]) -> None:
        """Add the calling line to a signed request. This is safe because botocore does not sign the changed headers."""
        given = invocation_id = os.fsdecode(headers.get(_INVOCATION_ID, ""))
        if self.origins is not None and given in self.origins:
            # Either this is a retry, or the test has frozen uuid4 and all requests have the same id.
            if os.fsdecode(headers.get("amz-sdk-request", "")).partition(";")[0] == "attempt=1":
                self._renamed[given] = f"{given}-{len(self.origins)}"
            invocation_id = headers[_INVOCATION_ID] = self._renamed.get(given, given)
        else:
            self._renamed.pop(given, None)
        if caller := self.note(invocation_id):
            headers[CALLER_HEADER] = caller

    def note(self, invocation_id: str) -> str:
        """Record the origin of the request that this thread is about to send, and return its CALLER_HEADER value."""
        frames = [frame for frame, _ in walk_stack(sys._getframe())]
        is_paginated = any(frame.f_globals.get("__name__") in _PAGINATORS for frame in frames)
        if self.origins is not None and not self._step(frames):
            frames = [*takewhile(lambda one: not _runs_event_loop(one), frames), *self._waiting_test()]
        lines = self.lines((frame, frame.f_lineno) for frame in frames)
        if self.origins is not None and lines:
            inner = [line for line in lines if not self.is_test(line)]
            source: Source = "application" if lines[0] in inner else "helper" if len(lines) > 1 else "test"
            step = self._step(frames)[source != "application" :]
            self.origins[invocation_id] = Origin(source, (lines[0], *inner), step or None, is_paginated)
        return quote(lines[0], safe="/:", errors="replace") if lines else ""

    def lines(self, frames: Iterable[tuple[FrameType, int]]) -> list[str]:
        """Return `path:line in function` for each frame of the project. `frames` must be ordered innermost first."""
        found: list[str] = []
        for frame, number in frames:
            package = str(frame.f_globals.get("__name__")).partition(".")[0]
            if package in _RUNNERS and found:
                break
            name, path = frame.f_code.co_name, package not in _SDK and self._path_of(frame.f_code.co_filename)
            if path and name not in _COMPREHENSIONS:
                found.append(f"{path}:{number} in {name}")
        return found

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
            stacks += map(_suspended, sys.modules["asyncio"].all_tasks(one.f_locals["self"]))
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
