"""A cluster that is already running, perhaps in a container or on another machine, and that others may use too."""

from __future__ import annotations

import os
import re
from base64 import b64encode
from collections.abc import Iterator, Sequence
from contextlib import AbstractContextManager
from dataclasses import replace
from pathlib import Path
from typing import Final

from .addresses import Addresses
from .control import WHERE_IT_IS, Control, Server
from .errors import InvalidUsage, TrizoneError
from .options import Options

# In Base64, this still fits into a request.
SEED_BYTES_MAX: Final = 47 << 20
# The server ignores all other files in a directory. `cdk.out` tells it that the directory is the output of `cdk synth`.
_SEED_FILE: Final = re.compile(r"[^.].*\.(json|jsonl|ndjson|ya?ml|csv|tsv|template)(\.gz|\.zst)?|cdk\.out", re.I)
_HEALTH_BYTES_MAX: Final = 4096


class RunningCluster:
    """Has the methods of pytest_trizone.server.OwnCluster, which raise TrizoneError."""

    def __init__(self, options: Options) -> None:
        self._options = options
        self._ca_file = os.environ.get("AWS_CA_BUNDLE", "")
        self._control = Control(options.connect, self._ca_file)

    def connect(self) -> tuple[Control, Addresses]:
        """Raises InvalidUsage if the cluster cannot be reached, or was started with other options."""
        __tracebackhide__ = True
        options = self._options
        needs = {name: getattr(options, name) for name in ("regions", "partitions", "durability", "dax", "secure")}
        # An older cluster rejects this argument, even without a value.
        needs |= {"account_id": options.account_id} if options.account_id else {}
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
        """If a container's port is published under another number, some other database may have this one."""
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
        """Keeps other workers from resetting or breaking the cluster."""
        return self._control.locked()

    def seed(self, paths: Sequence[Path]) -> list[object]:
        """The content of the files, because the cluster may not be able to read them."""
        __tracebackhide__ = True
        try:
            files = [dict(_files_of(path)) for path in paths]
            if sum(file.stat().st_size for some in files for file in some.values()) > SEED_BYTES_MAX:
                raise InvalidUsage(f"a seed for a running cluster can have at most {SEED_BYTES_MAX >> 20} MiB")
            return [{name: b64encode(file.read_bytes()).decode() for name, file in some.items()} for some in files]
        except OSError as error:
            raise InvalidUsage(f"{error.filename}: cannot read the seed: {error.strerror}") from None

    def close(self) -> None:
        """The cluster keeps running."""


def _files_of(path: Path) -> Iterator[tuple[str, Path]]:
    if not path.is_dir():
        yield path.name, path
        return
    for directory, inner, names in os.walk(path):
        is_cdk_output = "cdk.out" in names
        inner[:] = [one for one in inner if (one.startswith("assembly-") if is_cdk_output else one[0] != ".")]
        for file in (Path(directory, name) for name in sorted(names) if _SEED_FILE.fullmatch(name)):
            yield f"{path.resolve().name}/{file.relative_to(path).as_posix()}", file
