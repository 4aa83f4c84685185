"""A cluster that is already running, perhaps in a container or on another machine, and that others may use too."""

from __future__ import annotations

import os
from collections.abc import Sequence
from contextlib import AbstractContextManager
from dataclasses import replace
from pathlib import Path
from typing import Final

from .addresses import Addresses
from .control import WHERE_IT_IS, Control, Server
from .errors import InvalidUsage, TrizoneError
from .options import Options
from .uploads import uploads_of

_HEALTH_BYTES_MAX: Final = 4096


class RunningCluster:
    """An existing cluster, with the same interface as OwnCluster. Methods raise TrizoneError."""

    def __init__(self, options: Options) -> None:
        self._options = options
        self._ca_file = os.environ.get("AWS_CA_BUNDLE", "")
        self._control = Control(options.connect, self._ca_file)

    def connect(self) -> tuple[Control, Addresses]:
        """Connect to the running cluster. Raises InvalidUsage if it is unreachable or was started with other
        options.
        """
        __tracebackhide__ = True
        options = self._options
        names = ("regions", "partitions", "durability", "dax", "secure", "account_id")
        needs = {name: getattr(options, name) for name in names}
        try:
            response = self._control.call("describe", region=options.region, endpoints=options.endpoints, **needs)
        except InvalidUsage:
            raise
        except TrizoneError as error:
            raise InvalidUsage(f"{error}\nnext: check that the cluster is running. {WHERE_IT_IS}") from None
        addresses = Addresses.of(response)
        # The response has the paths and the URL of the cluster's machine.
        own: dict[str, str | None] = {"TRIZONE_CONTROL_URL": options.connect}
        own["TRIZONE_DATA"] = addresses.data_directory if os.path.isdir(addresses.data_directory) else None
        if addresses.ca_file:
            own |= dict.fromkeys(("AWS_CA_BUNDLE", "NODE_EXTRA_CA_CERTS"), self._ca_file or None)
        with self.turn():
            # An earlier client may have left the router down.
            self._control.call("repair")
            self._check_endpoint(addresses)
        return self._control, replace(addresses, environment={**addresses.environment, **own})

    def _check_endpoint(self, addresses: Addresses) -> None:
        """Check that the endpoint is this cluster's router. If ports are remapped, it may be another database."""
        __tracebackhide__ = True
        router = Server(addresses.endpoints_of(addresses.region)[0], self._ca_file)
        try:
            with router.request("GET", "/writes") as response, router.reaching():
                if addresses.cluster_id.encode() in response.read(_HEALTH_BYTES_MAX):
                    return
            problem = f"{router.name} is not a router of the cluster at {self._control.name}"
        except TrizoneError as error:
            problem = str(error)
        raise InvalidUsage(f"{problem}\nnext: publish the cluster's port, or set TRIZONE_CONNECT_ENDPOINTS to its URL")

    def turn(self) -> AbstractContextManager[None]:
        """Return a lock that keeps other pytest workers from resetting the cluster or injecting faults into it."""
        return self._control.locked()

    def seed(self, paths: Sequence[Path]) -> list[object]:
        """Return the contents of the seed's files, because the cluster may not be able to read them."""
        __tracebackhide__ = True
        return uploads_of(paths)

    def close(self) -> None:
        """Do nothing: the cluster keeps running."""
