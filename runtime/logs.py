"""Structured logging to standard error, one JSON object per line.

Invariants: a log call never raises, so a full disk or a closed pipe loses lines but never fails the work being logged.
Callers do not format messages: the event name is a constant, and everything else is a field.
"""

import json
import logging
import os
import sys
from functools import cached_property
from typing import TYPE_CHECKING, Any, TextIO, cast

import orjson

if TYPE_CHECKING:
    import structlog


def _to_json(value: Any, default: Any = None, **_: Any) -> str:
    try:
        return orjson.dumps(value, default=default or str, option=orjson.OPT_NON_STR_KEYS).decode()
    except TypeError:
        # orjson rejects lone surrogates and integers over 64 bits. Fall back to repr instead of losing the line.
        return json.dumps({str(name): repr(field) for name, field in value.items()})


class LossyFile:
    """A text file for log lines that ignores write errors, because there is nowhere left to report them.

    Lines are written directly to the file descriptor, if there is one. A buffered line that failed on a full disk would
    be retried at interpreter exit, which would change the exit status to 120.
    """

    def __init__(self, file: TextIO | None) -> None:
        """`file` is None if the process was started with this stream closed."""
        self._file = file
        self._descriptor = _descriptor(file)
        # Whether a write stopped in the middle of a line. The next write then starts with a newline.
        self._is_line_cut = False

    def write(self, text: str) -> int:
        """Write as much of `text` as possible. Never raises."""
        try:
            if self._descriptor is not None:
                data = (f"\n{text}" if self._is_line_cut else text).encode("utf-8", "replace")
                while data and (written := os.write(self._descriptor, data)):
                    self._is_line_cut = written < len(data) and not data.endswith(b"\n", 0, written)
                    data = data[written:]
            elif self._file is not None:
                self._file.write(text)
        except OSError, ValueError:
            return 0
        return len(text)

    def flush(self) -> None:
        try:
            if self._descriptor is None and self._file is not None:
                self._file.flush()
        except OSError, ValueError:
            return


def _descriptor(file: TextIO | None) -> int | None:
    try:
        return file.fileno() if file is not None else None
    except OSError, ValueError:
        return None  # an in-memory file


def _component_processor(component: str) -> structlog.typing.Processor:
    """Add the process's name to every line. A context variable would be empty in callbacks from other threads."""

    def add(_logger: Any, _method: str, event: structlog.typing.EventDict) -> structlog.typing.EventDict:
        event["component"] = component
        return event

    return add


def configure(*, component: str, level: str = "info", json_lines: bool = True) -> None:
    """Send structured logs to standard error, each with the component's name (`node:n1`, `router:r1`)."""
    import structlog

    number = logging.getLevelNamesMapping()[level.upper()]
    renderer: structlog.typing.Processor = (
        structlog.processors.JSONRenderer(serializer=_to_json) if json_lines else structlog.dev.ConsoleRenderer()
    )
    structlog.configure(
        processors=[
            _component_processor(component),
            structlog.processors.add_log_level,
            structlog.processors.TimeStamper(fmt="iso", utc=True),
            structlog.processors.StackInfoRenderer(),
            structlog.processors.format_exc_info,
            renderer,
        ],
        wrapper_class=structlog.make_filtering_bound_logger(number),
        # One write per line, so that the lines of processes that share a terminal do not interleave.
        logger_factory=structlog.WriteLoggerFactory(file=cast(TextIO, LossyFile(sys.stderr))),
        cache_logger_on_first_use=True,
    )


class _DeferredLogger:
    """A logger that imports structlog on first use, because commands create many loggers but rarely log.

    In a server, `configure` has already imported structlog, so the import does not block the event loop.
    """

    @cached_property
    def _logger(self) -> Any:
        import structlog

        return structlog.get_logger()

    def __getattr__(self, name: str) -> Any:
        return getattr(self._logger, name)


def get_logger() -> structlog.typing.FilteringBoundLogger:
    """Return a logger that takes an event name and fields: `log.info("leader_elected", partition=3, term=7)`."""
    return cast("structlog.typing.FilteringBoundLogger", _DeferredLogger())
