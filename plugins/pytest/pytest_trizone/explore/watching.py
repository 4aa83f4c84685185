"""Observes what the application does with the responses of botocore, aiobotocore and PynamoDB 5.

Invariant: unless a rerun asks for a probe, a watched response has the same content as the original, and behaves as it
does. Only `type()` tells them apart. Its copies are plain dictionaries and lists.
"""

from __future__ import annotations

import dis
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from functools import partial
from types import FrameType
from typing import Any, Final
from unittest.mock import CallableMixin

import pytest

from ..callers import USES, Callers, Use
from ..clients import installed
from ..races.outcomes import Outcome
from ..races.stepping import CURRENT
from ..races.tables import IS_INTERNAL
from .http_requests import HttpRecorder
from .injections import AS_FAILED_CONDITION, EMPTY_PAGE, Injection
from .results import RESTS, examine_http_response, examine_result

_MEMBERS: Final = {"Items": Use.TOOK_ITEMS, "Count": Use.COUNTED_ITEMS, "Attributes": Use.READ_ATTRIBUTES}
_COPYING: Final = ("__iter__", "keys", "items", "values", "copy", "__or__", "__eq__")
_READING_ALL: Final = ("__eq__", "__contains__", "__reversed__", "__add__", "sort", "copy")


def _watched(value: Any, on_call: Callable[[str, Any, FrameType], None]) -> Any:
    """Copy a dictionary or a list. `on_call` gets each method that reads the copy, its argument, and the caller."""
    watched = _TYPES[type(value)](value)
    watched.on_call = on_call
    # PyYAML, if the project uses it, looks for the exact type.
    with suppress(KeyError, AttributeError):
        for dumper in (sys.modules["yaml"].SafeDumper, sys.modules["yaml"].Dumper):
            dumper.add_representer(type(watched), dumper.yaml_representers[type(value)])
    return watched


def _watching_type(base: Any, methods: tuple[str, ...]) -> Any:
    def report(self: Any, method: str, argument: object = None) -> None:
        # Code may create further instances of the type, which are not watched.
        if on_call := getattr(self, "on_call", None):
            on_call(method, argument, sys._getframe(2))

    def reporting(name: str) -> Callable[..., Any]:
        def method(self: Any, *more: Any, **named: Any) -> Any:
            report(self, name, *more[:1])
            if name == "__bool__":
                return base.__len__(self) > 0
            return items_of(self) if name == "__iter__" and base is list else getattr(base, name)(self, *more, **named)

        return method

    def items_of(self: Any) -> Iterator[Any]:
        yield from list.__iter__(self)
        report(self, "end")

    def reduce(self: Any, _protocol: int) -> tuple[object, ...]:
        report(self, "copy")
        return base, (base.copy(self),)

    members = {"__slots__": ("on_call",), "__reduce_ex__": reduce, **{name: reporting(name) for name in methods}}
    return type(base.__name__, (base,), {**members, "__class__": property(lambda _: base)})


_TYPES: Final[dict[type, Any]] = {
    dict: _watching_type(dict, ("__getitem__", "__contains__", "get", "pop", "__repr__", *_COPYING)),
    list: _watching_type(list, ("__bool__", "__len__", "__getitem__", "pop", "__iter__", *_READING_ALL)),
}


def _use_of_items(method: str, argument: Any, limit: int | None) -> Use:
    if method in ("__bool__", "__len__") or (method == "__eq__" and argument == []):
        return Use.COUNTED_ITEMS
    if isinstance(argument, slice):
        return Use.CUT_LAST_ITEM if limit and argument.stop == limit - 1 else Use.ALL_ITEMS
    if method == "pop" or (method == "__getitem__" and argument == 0):
        return Use.FIRST_ITEM
    return Use.SOME_ITEMS if method == "__iter__" else Use.ALL_ITEMS


class Watcher:
    """Patches the SDKs until it is closed. It watches only while `callers` collects origins."""

    def __init__(self, callers: Callers) -> None:
        self._callers = callers
        self._injection: Injection | None = None
        self._pages = 0
        self._is_watching = self._has_watched = False
        self._http = HttpRecorder(callers)
        self._awaited: FrameType | None = None
        self._patches = pytest.MonkeyPatch()
        call_mock = CallableMixin.__call__

        def note_and_call(mock: Any, /, *more: Any, **named: Any) -> Any:
            _note_outgoing((more, named))
            return call_mock(mock, *more, **named)

        self._patches.setattr(CallableMixin, "__call__", note_and_call)
        if module := installed("botocore.client"):
            self._patch(module.BaseClient)
        if module := installed("aiobotocore.client"):
            self._patch_async(module.AioBaseClient)

    def patch_libraries(self) -> None:
        """Call it after the collection, when the project has set up its import path."""
        self._http.install(self._patches)
        connection_type: Any = getattr(installed("pynamodb.connection.base"), "Connection", None)
        # PynamoDB 6 leaves this to botocore.
        if hasattr(connection_type, "_create_prepared_request"):
            self._patch(connection_type)

    def close(self) -> None:
        self._patches.undo()

    def start(self, injection: Injection | None, *, is_watching: bool = True) -> None:
        """Without `is_watching`, responses are left as they are, and HTTP requests are not recorded."""
        self._injection, self._pages = injection, 0
        self._is_watching = self._http.is_on = is_watching
        self._has_watched = self._http.has_recorded = False
        self._http.kept_method = injection.operation if injection and injection.repeats_call else ""

    @property
    def has_watched(self) -> bool:
        """Whether the running test has got a watched response, or has sent an HTTP request that was recorded."""
        return self._is_watching and (self._has_watched or self._http.has_recorded)

    def stop(self) -> None:
        self._is_watching = self._http.is_on = False
        self._stop_awaiting()

    def _stop_awaiting(self) -> None:
        if self._awaited is not None:
            self._awaited = None
            sys.setprofile(None)

    def _patch(self, client_type: Any) -> None:
        send = client_type._make_api_call

        def make_api_call(client: Any, operation_name: str, api_params: Any, *more: Any, **named: Any) -> Any:
            __tracebackhide__ = True
            with self._sending(client, api_params) as uses:
                response = send(client, operation_name, api_params, *more, **named)
            return response if uses is None else self._watch(response, operation_name, api_params.get("Limit"), uses)

        self._patches.setattr(client_type, "_make_api_call", make_api_call)

    def _patch_async(self, client_type: Any) -> None:
        send = client_type._make_api_call

        async def make_api_call(client: Any, operation_name: str, api_params: Any) -> Any:
            __tracebackhide__ = True
            with self._sending(client, api_params) as uses:
                response = await send(client, operation_name, api_params)
            return response if uses is None else self._watch(response, operation_name, api_params.get("Limit"), uses)

        self._patches.setattr(client_type, "_make_api_call", make_api_call)

    @contextmanager
    def _sending(self, client: Any, parameters: object) -> Iterator[set[Use] | None]:
        """Yield the set for the uses of the response, or None if the response is not to be watched."""
        # PynamoDB's connection has no `meta`.
        is_dynamodb = not hasattr(client, "meta") or client.meta.service_model.service_name == "dynamodb"
        if not is_dynamodb:
            _note_outgoing(parameters)
        is_watched = is_dynamodb and self._callers.origins is not None and not (IS_INTERNAL.get() or CURRENT.get())
        token = USES.set(set() if is_watched and self._is_watching else None)
        try:
            yield USES.get()
        except Exception as error:
            if self._injection and self._injection.kind == AS_FAILED_CONDITION:
                _turn_into_failed_condition(error)
            raise
        finally:
            USES.reset(token)

    def _watch(self, response: Any, operation: str, limit: int | None, uses: set[Use]) -> Any:
        if type(response) is not dict or (operation not in RESTS and operation != "UpdateItem"):
            return response
        self._has_watched = True
        rest, probe = RESTS.get(operation, ""), self._injection
        if probe and (probe.kind, probe.operation) == (EMPTY_PAGE, operation):
            self._pages += 1
            if self._pages == probe.position:
                response |= {"Items": []} if "Items" in response else {}
                response["Count"] = 0
                uses.add(Use.GOT_EMPTY_PAGE)
        members = {**_MEMBERS, rest: Use.CHECKED_REST}
        # Test code that reads a response got it from the application, unless the suite has its application in helpers.
        call = self._callers.running_call()

        def is_test(frame: FrameType) -> bool:
            return call is not None and self._callers.is_test_file(frame.f_code.co_filename)

        def on_response(method: str, name: Any, frame: FrameType) -> None:
            if method in _COPYING or (is_test(frame) and method != "__repr__"):
                uses.add(Use.PASSED_ON)
            elif isinstance(name, str) and name in members:
                uses.add(members[name])

        def on_items(method: str, argument: Any, frame: FrameType) -> None:
            uses.add(Use.ALL_ITEMS if is_test(frame) else _use_of_items(method, argument, limit))

        def on_token(method: str, _argument: object, _frame: FrameType) -> None:
            # Printing the response also prints its token.
            if method != "__repr__" or Use.CHECKED_REST in uses:
                uses.add(Use.PASSED_ON)

        if call is not None and response.get(rest) and probe and probe.kind in ("short-page", "unprocessed"):
            if request := self._callers.running_request():
                request.on_response.append(partial(examine_http_response, dict(response), operation, uses))
            else:
                self._await_result(call, partial(examine_result, dict(response), operation, uses))
            if rest == "LastEvaluatedKey":
                response[rest] = _watched(response[rest], on_token)
        if "Items" in response:
            response["Items"] = _watched(response["Items"], on_items)
        return _watched(response, on_response)

    def _await_result(self, call: FrameType, on_result: Callable[[object], None]) -> None:
        """Pass on what a running call returns. This slows the call down."""

        def on_event(frame: FrameType, event: str, value: object) -> None:
            if self._awaited is not call:
                sys.setprofile(None)
            elif frame is call and event == "return" and instruction_of(frame, frame.f_lasti).startswith("RETURN_"):
                self._stop_awaiting()
                on_result(value)

        if sys.getprofile() is None:
            self._awaited = call
            sys.setprofile(on_event)


def instruction_of(frame: FrameType, offset: int) -> str:
    return dis.opname[frame.f_code.co_code[offset]]


def _note_outgoing(arguments: object) -> None:
    if (call := CURRENT.get()) is not None and not IS_INTERNAL.get():
        call.outgoing.append(Outcome.of(arguments))


def _turn_into_failed_condition(error: Any) -> None:
    """Change the error of a transaction that had a conflict into that of one whose condition has failed."""
    response = getattr(error, "response", None) or {}
    # PynamoDB 5 has objects in place of the reasons in the response.
    for reason in response.get("CancellationReasons") or filter(None, getattr(error, "cancellation_reasons", ())):
        members, names = (reason, ("Code", "Message")) if type(reason) is dict else (vars(reason), ("code", "message"))
        if members[names[0]] == "TransactionConflict":
            members.update(zip(names, ("ConditionalCheckFailed", "The conditional request failed"), strict=True))
            text = response["Error"]["Message"] = response["Error"]["Message"].replace(
                "TransactionConflict", "ConditionalCheckFailed"
            )
            error.args = (text,)
