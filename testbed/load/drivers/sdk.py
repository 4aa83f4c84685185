"""Trizone's own client, the distribution in client/: gRPC to the routers, with its own retries.

Made by testbed.load.drivers.make_driver when it is asked for. The package is imported here only, and only then: the
load tester works without it. What the client repeats until its deadline is one operation here, with one latency.
"""

from __future__ import annotations

import importlib
from collections.abc import Mapping, Sequence
from typing import Any

from local.base.invocation import INSTALL_SDK
from testbed.load.drivers.base import ON_RETRIED, Access, CallFailed, DriverUnavailable
from testbed.load.throttling import throttling_reason

MODULE = "trizone"
# The errors with which a router promises that nothing happened, although their status is one of the server's.
REFUSED = frozenset({"ServiceUnavailable"})


def _report_retry(error: Any) -> None:
    if (on_retried := ON_RETRIED.get()) is not None:
        on_retried(throttling_reason(error.code, error.members))


class SdkDriver:
    """One client for all clients of this process, as a program would have it."""

    def __init__(self, client: Any, errors: Any) -> None:
        self._client = client
        self._errors = errors

    @classmethod
    async def open(cls, endpoints: Sequence[str], region: str, access: Access) -> SdkDriver:
        """Connected to the routers' doors for the SDK, `host:port` each. Raises DriverUnavailable."""
        try:
            module = importlib.import_module(MODULE)
        except ImportError as error:
            reason = f"the Trizone SDK is not installed ({error}); use --via http, or {INSTALL_SDK}"
            raise DriverUnavailable(reason) from error
        # Only the arguments that are needed, so that an older SDK still works with an open cluster.
        options: dict[str, object] = {"ca_file": access.ca_file} if access.ca_file else {}
        if (key := access.credentials) is not None:
            options["credentials"] = module.Credentials(key.access_key, key.secret, key.token)
        if hasattr(module.errors, "ThrottlingError"):
            options["on_throttled"] = _report_retry
        client = module.AsyncClient(list(endpoints), region=region, **options)
        return cls(await client.__aenter__(), module.errors)

    async def call(self, client: int, action: str, request: Mapping[str, Any]) -> Mapping[str, Any]:
        """One operation, repeated by the SDK where that is safe."""
        del client
        errors = self._errors
        try:
            response: Mapping[str, Any] = await self._client.call(action, request)
        except errors.ServiceError as error:
            is_unknown = error.status >= 500 and error.code not in REFUSED
            raise CallFailed(error.code, error.message, is_unknown=is_unknown, response=error.members) from error
        except errors.NoRouter as error:
            raise CallFailed("not sent: no router", str(error), is_unknown=False) from error
        except errors.TrizoneError as error:
            if type(error).__name__ == "TlsError":
                raise CallFailed("not sent: TLS error", str(error), is_unknown=False) from error
            raise CallFailed(f"no answer: {type(error).__name__}", str(error), is_unknown=True) from error
        return response

    async def close(self) -> None:
        await self._client.close()
