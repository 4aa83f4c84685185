"""Makes a running call into the application repeatable, by taking its function and arguments from its stack frame."""

from __future__ import annotations

import asyncio
import copy
import dataclasses
import inspect
import threading
from collections.abc import Callable, Mapping
from contextlib import suppress
from functools import partial
from types import CellType, FrameType, FunctionType, MethodType
from typing import Any, Final

# Another process would have locks of its own.
_LOCKS: Final[dict[type, Callable[[], object]]] = {
    type(create()): create for create in (threading.Lock, threading.RLock, asyncio.Lock)
}
# The finalizer of a copy could close a client that it shares with the original.
_IMMORTAL: Final[list[object]] = []

IsOwn = Callable[[type], bool]


def arguments_at_entry(frame: FrameType, is_own: IsOwn) -> dict[str, Any]:
    """Copy the arguments of a function that has just been called, before it can change them.

    `self` is left out, because it may have yet to open the connections that the copies should share.
    """
    values = {name: value for name, value in frame.f_locals.items() if name not in ("self", *frame.f_code.co_freevars)}
    copies: dict[str, Any] = _copy(values, is_own, {})
    return copies


def copy_of_call(frame: FrameType, is_own: IsOwn, at_entry: Mapping[str, Any]) -> Callable[[], object]:
    """Return a function that makes the call of `frame` again, with copies of its arguments.

    An argument that is not in `at_entry` has its current value. `is_own` says whether the project defines a class.
    Instances of other classes, such as clients and mocks, are shared between the calls.
    """
    code, (names, more, named, current) = frame.f_code, inspect.getargvalues(frame)
    values: dict[str, Any] = {**dict.fromkeys(names), **current, **at_entry}
    cells = tuple(CellType(values[name]) if name in values else CellType() for name in code.co_freevars)
    positional = [*(values[name] for name in names[: code.co_argcount]), *values.get(more or "", ())]
    keywords = {name: values[name] for name in names[code.co_argcount :]} | values.get(named or "", {})
    positional, keywords = _copy([positional, keywords], is_own, {})
    return partial(FunctionType(code, frame.f_globals, closure=cells), *positional, **keywords)


def _copy(value: Any, is_own: IsOwn, copies: dict[int, Any]) -> Any:
    if id(value) in copies:
        return copies[id(value)]
    kind, copy_member = type(value), partial(_copy, is_own=is_own, copies=copies)
    if kind in _LOCKS:
        return copies.setdefault(id(value), _LOCKS[kind]())
    if kind is tuple:
        return tuple(map(copy_member, value))
    if kind is MethodType:
        return MethodType(value.__func__, copy_member(value.__self__))
    clone = value
    # An object without attributes may be a sentinel, which is compared by identity.
    is_object = (is_own(kind) or dataclasses.is_dataclass(kind)) and getattr(value, "__dict__", None) != {}
    if is_object or issubclass(kind, dict | list | set):
        with suppress(Exception):
            clone = copies[id(value)] = copy.copy(value)
    if clone is value:
        return value
    if hasattr(kind, "__del__"):
        _IMMORTAL.append(clone)
    if kind is list:
        clone[:] = map(copy_member, value)
    for members in (clone if kind is dict else {}, getattr(clone, "__dict__", {})):
        members.update({name: copy_member(member) for name, member in members.items()})
    return clone
