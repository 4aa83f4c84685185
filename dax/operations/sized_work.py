"""Encoding and decoding that moves to a thread when its input is large enough to hold up the event loop."""

from collections.abc import Callable
from typing import Any, Final

import orjson

from dax.protocol.limits import INLINE_BYTES_MAX
from runtime.threads import RunBlocking

# A value that takes one byte in the protocol takes at least this many as JSON.
JSON_EXPANSION: Final = 8


async def run_inline[T](work: Callable[..., T], /, *arguments: Any) -> T:
    """A RunBlocking without threads."""
    return work(*arguments)


async def run_sized[T](offload: RunBlocking, size_bytes: int, work: Callable[..., T], /, *arguments: Any) -> T:
    """Run `work`, in a thread if `size_bytes`, the approximate encoded size of its input, is large."""
    return await offload(work, *arguments) if size_bytes > INLINE_BYTES_MAX else work(*arguments)


def json_bytes(value: object) -> int:
    """The size of a value as JSON, without the parts that are already encoded. It costs far less than encoding."""
    return len(orjson.dumps(value, default=lambda _encoded: None))


def work_bytes(value: object) -> int:
    """Estimate the `size_bytes` argument of `run_sized` for a value in DynamoDB JSON."""
    return json_bytes(value) // JSON_EXPANSION
