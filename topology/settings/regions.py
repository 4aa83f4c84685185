"""The `regions` section of cluster.yaml, which lists the regions that other clusters serve.

Invariants: this cluster serves every region that is not listed under `others`. Error messages never contain the token.
"""

import re
from typing import Annotated, Final

from pydantic import BeforeValidator, Field
from pydantic_core import PydanticCustomError

from topology.settings.functions import Endpoint, is_url, must_be
from topology.settings.values import Section

# The region names that routers accept in a client's signature.
REGION_NAME: Final = re.compile(r"[a-z0-9-]{1,32}")
REGION_NAME_RULE: Final = "1 to 32 characters of a-z, 0-9 and -"
_ADDRESS: Final = re.compile(r"([A-Za-z0-9._-]{1,253}|\[[0-9A-Fa-f:.]+\]):[0-9]{1,5}")
_TOKEN: Final = re.compile(r"([!-~]{16,256})?")
_DAY_MS: Final = 24 * 3600 * 1000


def _token(given: object) -> object:
    if isinstance(given, str) and _TOKEN.fullmatch(given):
        return given
    raise PydanticCustomError("text_form", "must be a string of 16 to 256 ASCII characters without spaces")


def _is_address(text: str) -> bool:
    return bool(_ADDRESS.fullmatch(text)) and is_url(f"http://{text}")


class OtherRegion(Section):
    """A region that another cluster serves."""

    name: Annotated[str, must_be(REGION_NAME.fullmatch, REGION_NAME_RULE)]
    routers: Annotated[
        tuple[Annotated[str, must_be(_is_address, "host:port, with a router's grpc_port")], ...],
        Field(min_length=1, max_length=1024),
    ]
    # These two URLs are only displayed. The cluster never connects to them.
    endpoint: Endpoint = ""
    console: Endpoint = ""


class RegionSettings(Section):
    """This cluster's region, and its connections to other regions for global tables."""

    own: Annotated[str, must_be(lambda text: not text or REGION_NAME.fullmatch(text), REGION_NAME_RULE)] = ""
    token: Annotated[str, BeforeValidator(_token)] = Field(default="", repr=False)
    others: Annotated[tuple[OtherRegion, ...], Field(max_length=64)] = ()
    clock_ahead_max_ms: Annotated[int, Field(ge=0, le=36_500 * _DAY_MS)] = 900_000
    horizon_interval_ms: Annotated[int, Field(ge=100, le=_DAY_MS)] = 3_600_000
    leave_wait_ms: Annotated[int, Field(ge=100, le=_DAY_MS)] = 30_000
    source_protection_ms: Annotated[int, Field(ge=0, le=_DAY_MS)] = 0
