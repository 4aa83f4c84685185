"""Keeps botocore's DynamoDB requests from going anywhere but to the cluster, in pytest and in its Python children.

A child may have an older Python, and may never use botocore, so this module imports only the standard library.
"""

from __future__ import annotations

import os
import sys
from collections.abc import Callable, Mapping
from functools import lru_cache
from types import ModuleType
from typing import Any

# The URLs of the cluster's routers, with the default region's first
VARIABLE = "TRIZONE_TEST_ENDPOINTS"
# The endpoint while there is no cluster
CLOSED_PORT = "http://127.0.0.1:1"
# The Guard objects of the pytest runs in this process, innermost last
guards: list[Any] = []


class _Finder:
    def __init__(self, name: str, patch: Callable[[ModuleType], None]) -> None:
        self._name, self._patch = name, patch

    def find_spec(self, name: str, path: Any = None, target: Any = None) -> Any:
        if name != self._name:
            return None
        later = [finder for finder in sys.meta_path[sys.meta_path.index(self) + 1 :] if hasattr(finder, "find_spec")]
        spec: Any = next(filter(None, (finder.find_spec(name, path, target) for finder in later)), None)
        if spec is not None:
            execute = spec.loader.exec_module

            def exec_module(module: ModuleType) -> None:
                execute(module)
                # A loader may serve other modules too.
                if module.__name__ == name:
                    self._patch(module)

            spec.loader.exec_module = exec_module
        return spec


def when_imported(name: str, patch: Callable[[ModuleType], None]) -> None:
    """Call `patch` with a module, now or when something else has imported it."""
    if name in sys.modules:
        patch(sys.modules[name])
    else:
        sys.meta_path.insert(0, _Finder(name, patch))


def endpoints() -> list[str]:
    """Return the URLs to which this thread may send DynamoDB requests, or [] if it may send them anywhere."""
    return (guards and guards[-1].endpoints()) or os.environ.get(VARIABLE, "").split()


def refusal() -> str:
    """Return the message for a request that this thread is sending while there is no cluster."""
    frame: Any = sys._getframe()
    libraries = os.path.dirname(os.__file__), os.path.dirname(os.path.dirname(__file__)), "<frozen", "site-packages"
    while frame and any(part in frame.f_code.co_filename for part in (*libraries, "dist-packages")):
        frame = frame.f_back
    sender = f"{frame.f_code.co_filename}:{frame.f_lineno}" if frame else "a library"
    return (
        f"{sender} sent a DynamoDB request outside a test, where it has no cluster\nnext: send it, or start its "
        "process, in a test or a fixture. To let it reach AWS, mark that test no_trizone"
    )


def _patch_requests(module: ModuleType) -> None:
    initialize = module.AWSRequest.__init__

    def initialize_request(request: Any, *more: Any, **named: Any) -> None:
        initialize(request, *more, **named)
        if str(request.headers.get("X-Amz-Target")).startswith("DynamoDB") and (allowed := endpoints()):
            if allowed == [CLOSED_PORT]:
                raise RuntimeError((guards and guards[-1].problem) or refusal())
            if request.url.rstrip("/") not in allowed:
                request.url = f"{allowed[0]}/"

    module.AWSRequest.__init__ = initialize_request


@lru_cache(None)
def install() -> None:
    """botocore, aiobotocore and PynamoDB all create an AWSRequest for each attempt, before they sign it."""
    when_imported("botocore.awsrequest", _patch_requests)


def adopt(variables: Mapping[str, str | None], is_new: bool) -> None:
    """Give a pool's worker the variables of pytest's process. None removes a variable.

    A worker that is already running keeps its own values, such as those of an initializer, until the cluster changes.
    """
    current = endpoints(), os.environ.get("TRIZONE_CONTROL_URL")
    if not is_new and current == ((variables[VARIABLE] or "").split(), variables.get("TRIZONE_CONTROL_URL")):
        return
    # A forked worker has inherited the redirection of an earlier moment.
    while guards:
        guards.pop().stop_redirecting()
    for name, value in variables.items():
        if value is None:
            os.environ.pop(name, None)
        else:
            os.environ[name] = value
    if "boto3" in sys.modules:
        # The session has cached the earlier credentials.
        vars(sys.modules["boto3"])["DEFAULT_SESSION"] = None
    install()
