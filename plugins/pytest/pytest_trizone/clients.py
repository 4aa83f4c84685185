"""The clients of one cluster. Tests share them, because creating a client takes longer than resetting the cluster."""

from __future__ import annotations

import re
import threading
from contextlib import closing, suppress
from functools import cache
from importlib import import_module
from typing import Any

from .addresses import Addresses
from .environment import Overlay
from .errors import InvalidUsage


@cache
def installed(module: str) -> Any:
    """The module, or None if the project does not have it."""
    try:
        return import_module(module)
    except ImportError:
        return None


def is_botocore_before(*release: int) -> bool:
    version = getattr(installed("botocore"), "__version__", None)
    return version is not None and tuple(map(int, re.findall(r"\d+", version))) < release


def require_botocore(*oldest: int) -> None:
    """Raise InvalidUsage if the project has a botocore before `oldest`, the first version with what the caller uses."""
    __tracebackhide__ = True
    if is_botocore_before(*oldest):
        raise InvalidUsage(
            f"botocore {installed('botocore').__version__} is too old: Trizone needs {'.'.join(map(str, oldest))} or "
            "later\nnext: run `pip install --upgrade boto3`, or upgrade aiobotocore if the project uses it"
        )


class Clients:
    """Creates and caches clients. Call `prepare` before each test, and `close` when the cluster ends. Thread-safe."""

    def __init__(self) -> None:
        """Imports boto3, or else botocore, which comes with aiobotocore."""
        self._boto3, self._botocore = installed("boto3"), installed("botocore.session")
        self._lock = threading.Lock()
        self._session: Any = None
        self._handler_count = 0
        self._shared: dict[tuple[str, str, str], Any] = {}
        # The connection pools for redirected requests (pytest_trizone.redirect).
        self.connections: dict[tuple[object, ...], Any] = {}

    @property
    def has_botocore(self) -> bool:
        return self._botocore is not None

    def prepare(self) -> Any:
        """Returns a boto3 session that has already loaded the service models, or None without boto3."""
        if not self.has_botocore:
            return None
        # Importing moto adds a handler, and a session that lacks it would send moto's requests to AWS.
        if self._handler_count != (count := len(import_module("botocore.handlers").BUILTIN_HANDLERS)):
            # Creating a session reads the profile, which a test must not depend on.
            with closing(Overlay(dict.fromkeys(("AWS_PROFILE", "AWS_DEFAULT_PROFILE")))):
                self._session = self._boto3.Session() if self._boto3 else self._botocore.Session()
            self._handler_count = count
        # An earlier test may have had other credentials in its environment.
        (self._session._session if self._boto3 else self._session)._credentials = None
        return self._session if self._boto3 else None

    def load_models(self) -> None:
        """Read the files that the first client would have to read. Call `prepare` first."""
        if self._boto3:
            # The loader is private, and an older botocore lacks some models.
            with suppress(Exception):
                for kind in ("service-2", "resources-1", "endpoint-rule-set-1"):
                    self._session._loader.load_service_model("dynamodb", kind)
                self._session._loader.load_data_with_path("endpoints")

    def get(self, addresses: Addresses, kind: str, service: str, region: str, config: Any = None) -> Any:
        """Return a `client`, `resource` or `async_client`. It is shared, unless it is async or has its own `config`."""
        __tracebackhide__ = True
        key, is_shared = (kind, service, region), config is None and kind != "async_client"
        with self._lock:
            if is_shared and key in self._shared:
                return self._shared[key]
            create, config_type = self._factory(kind)
            created = create(
                service,
                region_name=region,
                endpoint_url=addresses.endpoints_of(region)[0],
                aws_access_key_id=addresses.root_key[0],
                aws_secret_access_key=addresses.root_key[1],
                verify=addresses.ca_file,
                config=(config or config_type()).merge(config_type(proxies={})),
            )
            if is_shared:
                self._shared[key] = created
            return created

    def _factory(self, kind: str) -> tuple[Any, Any]:
        __tracebackhide__ = True
        if kind == "async_client":
            if aio := installed("aiobotocore.session"):
                return aio.get_session().create_client, import_module("aiobotocore.config").AioConfig
        elif self._boto3 or (self.has_botocore and kind == "client"):
            return getattr(self._session, kind if self._boto3 else "create_client"), installed("botocore.config").Config
        needed = "aiobotocore" if kind == "async_client" else "boto3"
        raise InvalidUsage(f"trizone_cluster.{kind} needs {needed}; add it to the project")

    def close(self) -> None:
        for (kind, _, _), one in self._shared.items():
            (one if kind == "client" else one.meta.client).close()
        self._shared.clear()
        while self.connections:
            self.connections.popitem()[1].close()
