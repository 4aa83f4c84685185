"""Tells the threads, subprocesses and pool workers of pytest where their DynamoDB requests may go.

The guard never changes os.environ. A client that is created at import time must keep its own endpoint for the tests
that are marked no_trizone, so the variables are added whenever a child starts. The patches are applied once, when their
modules are imported, and do nothing while no Guard is open.
"""

from __future__ import annotations

import os
import sys
import threading
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from functools import cache, partial, wraps
from operator import getitem
from traceback import walk_stack
from types import ModuleType
from typing import Any, Final

from .addresses import ENDPOINT_VARIABLES, Addresses
from .startup import trizone_guard
from .startup.trizone_guard import VARIABLE, guards, when_imported

_STARTUP: Final = os.path.dirname(trizone_guard.__file__)
_LOKY: Final = ("loky", "joblib.externals.loky")
# The children of these modules are pytest-xdist's workers, which have their own guards, and the cluster.
_UNGUARDED_PARENTS: Final = ("execnet.gateway_io", f"{__package__}.server")
# Marks the threads that work for a test or fixture without the cluster.
_EXEMPT: Final = "_trizone_is_exempt"


class Guard:
    """The guard of one pytest run. Unless it `covers_process`, it only passes the environment on to pool workers."""

    def __init__(
        self, addresses: Callable[[], Addresses], on_client: Callable[[], None], stop_redirecting: Callable[[], None]
    ) -> None:
        """`on_client` runs whenever a DynamoDB client is created."""
        self.addresses, self.on_client, self.stop_redirecting = addresses, on_client, stop_redirecting
        self.covers_process = False
        self.is_lifted = False
        # Why there can be no cluster
        self.problem: str | None = None

    def open(self) -> None:
        if self not in guards:
            guards.append(self)
        _patch_pools()
        if self.covers_process:
            _patch_process()

    def close(self) -> None:
        if self in guards:
            guards.remove(self)

    def lift(self, is_lifted: bool) -> None:
        """Exempt this thread and the threads that it starts, or end the exemption. Older threads stay guarded."""
        self.is_lifted = vars(threading.current_thread())[_EXEMPT] = is_lifted

    def endpoints(self) -> list[str]:
        """Return the URLs to which this thread may send DynamoDB requests, or [] if it may send them anywhere."""
        return self.addresses().urls if self.covers_process and not _is_exempt() else []


def is_called_by(*modules: str) -> bool:
    return any(frame.f_globals.get("__name__") in modules for frame, _ in walk_stack(sys._getframe()))


def has_unguarded_client() -> bool:
    """Whether a DynamoDB client was created before the first guard of this process."""
    base = getattr(sys.modules.get("botocore.client"), "BaseClient", None)
    is_first = base is not None and not _patch_pools.cache_info().currsize
    return is_first and any(map(_is_for_dynamodb, base.__subclasses__()))  # type: ignore[union-attr]


def _is_for_dynamodb(client_type: type) -> bool:
    return client_type.__name__.startswith("DynamoDB")


def _is_exempt() -> bool:
    return bool(guards and guards[-1].is_lifted and vars(threading.current_thread()).get(_EXEMPT))


def _changes_to(environment: Mapping[str, str]) -> dict[str, str]:
    """Return the variables that keep a child with this environment from reaching AWS."""
    urls = guards[-1].endpoints() if guards else []
    if not urls or is_called_by(*_UNGUARDED_PARENTS):
        return {}
    path = dict.fromkeys(filter(None, (_STARTUP, *environment.get("PYTHONPATH", "").split(os.pathsep))))
    return {
        **{name: urls[0] for name in ENDPOINT_VARIABLES if environment.get(name) not in urls},
        "AWS_IGNORE_CONFIGURED_ENDPOINT_URLS": "false",
        "PYTHONPATH": os.pathsep.join(path),
        VARIABLE: " ".join(urls),
    }


def _guarded_environment(given: Mapping[Any, Any] | None) -> Mapping[Any, Any] | None:
    environment = {
        os.fsdecode(name): os.fsdecode(value) for name, value in (os.environ if given is None else given).items()
    }
    return environment | changes if (changes := _changes_to(environment)) else given


@contextmanager
def _guarding_inherited_environment() -> Iterator[None]:
    changes = _changes_to(os.environ)
    for name, value in changes.items():
        os.putenv(name, value)
    try:
        yield
    finally:
        for name in changes:
            os.putenv(name, os.environ[name]) if name in os.environ else os.unsetenv(name)


class _Call:
    """Calls a function when it is unpickled."""

    def __init__(self, function: Callable[..., object], *arguments: object) -> None:
        self._reduced = function, arguments

    def __reduce__(self) -> tuple[Any, ...]:
        return self._reduced


def _with_variables(value: object, *, is_new: bool = False) -> object:
    """Return an object that a worker unpickles as `value`, after it has adopted the current variables."""
    if not guards:
        return value
    names = [*guards[-1].addresses().changes_to(os.environ), "TRIZONE_CONTROL_URL"]
    variables = {name: os.environ.get(name) for name in names} | _changes_to(os.environ)
    code = f"import sys; sys.path.append({_STARTUP!r}); import trizone_guard; sys.path.pop(); trizone_guard.adopt(*a)"
    return _Call(getitem, (_Call(exec, code, {"a": (variables, is_new)}), value), 1)


class _Task:
    """A pool's task, which a thread or process runs with the destination of the code that submitted it."""

    def __init__(self, function: Callable[..., object]) -> None:
        self._function, self._is_exempt, self._pickled = function, _is_exempt(), _with_variables(function)

    def __reduce__(self) -> tuple[Any, ...]:
        return getitem, ((self._pickled,), 0)

    def __call__(self, /, *more: object, **named: object) -> object:
        thread = vars(threading.current_thread())
        earlier, thread[_EXEMPT] = thread.get(_EXEMPT), self._is_exempt
        try:
            return self._function(*more, **named)
        finally:
            thread[_EXEMPT] = earlier


def _inherit_exemption(thread: threading.Thread) -> threading.Thread:
    vars(thread)[_EXEMPT] = _is_exempt()
    return thread


def _note_client(client: object) -> object:
    if guards and _is_for_dynamodb(type(client)):
        guards[-1].on_client()
    return client


def _wrap(module_name: str, path: str, decorate: Callable[[Any], Any]) -> None:
    """Decorate a function or `Class.method`, unless this platform or version lacks it."""

    def patch(module: ModuleType) -> None:
        class_name, _, name = path.rpartition(".")
        owner = getattr(module, class_name, None) if class_name else module
        if hasattr(owner, name):
            setattr(owner, name, decorate(getattr(owner, name)))

    when_imported(module_name, patch)


def _changing(position: int, keyword: str, change: Callable[[Any], object]) -> Callable[[Any], Any]:
    """Return a decorator that passes one argument through `change`."""

    def decorate(function: Any) -> Any:
        @wraps(function)
        def changed(*more: Any, **named: Any) -> Any:
            if guards and len(more) > position:
                more = (*more[:position], change(more[position]), *more[position + 1 :])
            elif guards and keyword in named:
                named[keyword] = change(named[keyword])
            return function(*more, **named)

        return changed

    return decorate


@cache
def _patch_pools() -> None:
    """A fork server has the environment of the moment when it started, and a pool can serve several tests."""
    # A forked worker must find the guards that it has inherited.
    sys.modules["trizone_guard"] = trizone_guard
    for module in ("multiprocessing.spawn", *(f"{package}.backend.spawn" for package in _LOKY)):
        _wrap(module, "get_preparation_data", _changing(0, "name", partial(_with_variables, is_new=True)))
    for module in ("concurrent.futures.process", *(f"{package}.process_executor" for package in _LOKY)):
        _wrap(module, "ProcessPoolExecutor.submit", _changing(1, "fn", _Task))
    for method in ("apply_async", "_map_async", "imap", "imap_unordered"):
        _wrap("multiprocessing.pool", f"Pool.{method}", _changing(1, "func", _Task))


@cache
def _patch_process() -> None:
    trizone_guard.install()
    _wrap("botocore.client", "BaseClient.__init__", _changing(0, "self", _note_client))
    _wrap("threading", "Thread.start", _changing(0, "self", _inherit_exemption))
    exempting = _changing(1, "fn", lambda function: _Task(function) if _is_exempt() else function)
    _wrap("concurrent.futures.thread", "ThreadPoolExecutor.submit", exempting)
    _wrap("subprocess", "Popen._execute_child", _changing(7, "env", _guarded_environment))
    for name in ("execve", "posix_spawn", "posix_spawnp"):
        _wrap("os", name, _changing(2, "env", _guarded_environment))
    for module, name in (("os", "system"), ("os", "execv"), ("multiprocessing.util", "spawnv_passfds")):
        _wrap(module, name, _guarding_inherited_environment())
