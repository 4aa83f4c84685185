"""The `vectors` section of cluster.yaml: the size limit of a search, and how long it takes to add a vector index."""

from typing import Annotated

from pydantic import Field

from topology.settings.values import Section

_Duration = Annotated[int, Field(ge=0, le=3_600_000)]


class VectorSettings(Section):
    search_bytes_max: Annotated[int, Field(ge=1024, le=64 << 30)] = 512 << 20
    # The minimum times that an added index spends in its first two states, so that a client that polls can see them.
    creating_ms: _Duration = 2000
    backfilling_ms: _Duration = 6000
