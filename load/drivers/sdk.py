"""The driver for Trizone's own SDK (client/), which uses gRPC and retries automatically.

The SDK is imported only when this driver is opened, so the load tester works without it. A call and all its retries
count as one operation with one latency.
"""

import importlib
from collections.abc import Mapping, Sequence
from typing import Any

from load.drivers.base import ON_RETRIED, Access, CallFailed, DriverUnavailable
from load.throttling import throttling_reason
from local.base.invocation import INSTALL_SDK

MODULE = "trizone"
# Errors that guarantee that the request had no effect, although their status is 5xx.
REFUSED = frozenset({"ServiceUnavailable"})


def _report_retry(error: Any) -> None:
    if (on_retried := ON_RETRIED.get()) is not None:
        on_retried(throttling_reason(error.code, error.members))


class SdkDriver:
    """Shares one SDK client among all load clients of this process, as an application would."""

    def __init__(self, client: Any, errors: Any) -> None:
        self._client = client
        self._errors = errors

    @classmethod
    async def open(cls, endpoints: Sequence[str], region: str, access: Access) -> SdkDriver:
        """Connect to the routers' SDK endpoints, each given as `host:port`. Raises DriverUnavailable."""
        try:
            module = importlib.import_module(MODULE)
        except ImportError as error:
            reason = f"the Trizone SDK is not installed ({error}); use --via http, or {INSTALL_SDK}"
            raise DriverUnavailable(reason) from error
        # Pass only the arguments that are needed, so that an older SDK still works with an open cluster.
        options: dict[str, object] = {"ca_file": access.ca_file} if access.ca_file else {}
        if (key := access.credentials) is not None:
            options["credentials"] = module.Credentials(key.access_key, key.secret, key.token)
        if hasattr(module.errors, "ThrottlingError"):
            options["on_throttled"] = _report_retry
        client = module.AsyncClient(list(endpoints), region=region, **options)
        return cls(await client.__aenter__(), module.errors)

    async def call(self, client: int, action: str, request: Mapping[str, Any]) -> Mapping[str, Any]:
        """Send one operation. The SDK retries it where that is safe."""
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
