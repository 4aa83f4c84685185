"""The `capacity` section of cluster.yaml: throttling limits, the history of consumption, and auto scaling periods."""

from typing import Annotated

from pydantic import Field

from topology.settings.values import SparseSection

_Units = Annotated[int, Field(ge=1, le=1_000_000_000)]
_Bytes = Annotated[int, Field(ge=1, le=1 << 40)]
_Seconds = Annotated[int, Field(ge=1, le=3600)]
_Periods = Annotated[int, Field(ge=1, le=60)]


class CapacitySettings(SparseSection):
    """The `capacity` section. The defaults are the values that AWS documents."""

    throttling: bool = False
    burst_s: _Seconds = 300
    initial_s: _Seconds = 1
    key_range_read_units: _Units = 3000
    key_range_write_units: _Units = 1000
    on_demand_read_units: _Units = 12_000
    on_demand_write_units: _Units = 4000
    peak_age_s: _Seconds = 1800
    table_quota_units: _Units = 40_000
    vector_search_bytes: _Bytes = 1 << 30
    vector_write_bytes: _Bytes = 10 << 20
    save_interval_ms: Annotated[int, Field(ge=100, le=3_600_000)] = 5000
    history_hours: Annotated[int, Field(ge=1, le=360)] = 24
    scaling_period_s: _Seconds = 60
    scale_out_periods: _Periods = 2
    scale_in_periods: _Periods = 15

    omitted_keys = ("vector_search_bytes", "vector_write_bytes")
