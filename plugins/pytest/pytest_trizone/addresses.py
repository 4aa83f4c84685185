"""Where a running cluster is, and how to authenticate to it."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field, fields
from itertools import chain
from typing import Any, Final
from urllib.parse import urlsplit

from .startup.trizone_guard import CLOSED_PORT, VARIABLE

ENDPOINT_VARIABLES: Final = ("AWS_ENDPOINT_URL_DYNAMODB", "AWS_ENDPOINT_URL_DYNAMODB_STREAMS")


@dataclass(frozen=True, slots=True, kw_only=True)
class Addresses:
    """The control API's response to `describe`."""

    cluster_id: str
    region: str
    data_directory: str
    # None means that a variable must be removed.
    environment: Mapping[str, str | None] = field(repr=False)
    checks_signatures: bool
    # The availability zone of each node.
    zones: Mapping[str, str]
    # The routers' URLs by region. The only key is "" if one cluster serves all regions.
    endpoints: Mapping[str, list[str]]

    @classmethod
    def of(cls, response: Mapping[str, Any]) -> Addresses:
        """Parse a response, ignoring any fields that a newer server has added."""
        return cls(**{one.name: response[one.name] for one in fields(cls)})

    @property
    def root_key(self) -> tuple[str, str]:
        return self.environment.get("AWS_ACCESS_KEY_ID") or "", self.environment.get("AWS_SECRET_ACCESS_KEY") or ""

    @property
    def ca_file(self) -> str | None:
        return self.environment.get("AWS_CA_BUNDLE")

    @property
    def urls(self) -> list[str]:
        """The URLs of all routers, with the default region's first."""
        return list(dict.fromkeys(chain(self.endpoints_of(self.region), *self.endpoints.values())))

    def endpoints_of(self, region: str) -> list[str]:
        """Return the router URLs for a region. A region without its own cluster uses the default region's."""
        return self.endpoints.get(region) or self.endpoints.get(self.region) or self.endpoints[""]

    def changes_to(self, current: Mapping[str, str]) -> dict[str, str | None]:
        """Return the variables of `self.environment`, plus NO_PROXY for the cluster if `current` configures a proxy."""
        changes = {**self.environment, VARIABLE: " ".join(self.urls)}
        if not {"http_proxy", "https_proxy", "all_proxy"}.isdisjoint(map(str.lower, current)):
            host = urlsplit(self.endpoints_of(self.region)[0]).hostname
            for name, other in (("no_proxy", "NO_PROXY"), ("NO_PROXY", "no_proxy")):
                direct = current.get(name) or current.get(other)
                is_listed = direct == "*" or host in (direct or "").split(",")
                changes[name] = direct if is_listed else f"{direct},{host}" if direct else host
        return changes


# Stands for a cluster that could not be started, so that requests fail instead of reaching AWS.
NOWHERE = Addresses(
    cluster_id="",
    region="",
    data_directory="",
    environment={**dict.fromkeys(ENDPOINT_VARIABLES, CLOSED_PORT), "AWS_IGNORE_CONFIGURED_ENDPOINT_URLS": "false"},
    checks_signatures=False,
    zones={},
    endpoints={"": [CLOSED_PORT]},
)
