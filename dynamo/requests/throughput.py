"""Validates the throughput settings of tables and indexes against the billing mode and the limits.

The caller decides what changes and when. Error messages come from the dynalite test suite and from public probes of
DynamoDB.
"""

from collections.abc import Mapping
from typing import Any, Final

from dynamo.errors import DynamoError, invalid_parameter, validation
from dynamo.limits import CAPACITY_UNITS_MAX, WARM_READ_UNITS, WARM_WRITE_UNITS

Throughput = Mapping[str, Any]

PAY_PER_REQUEST: Final = "PAY_PER_REQUEST"
PROVISIONED: Final = "PROVISIONED"
UNITS: Final = ("ReadCapacityUnits", "WriteCapacityUnits")
# Maps each WarmThroughput member to the corresponding ProvisionedThroughput member.
_WARM_UNITS: Final = {"ReadUnitsPerSecond": "ReadCapacityUnits", "WriteUnitsPerSecond": "WriteCapacityUnits"}
_ON_DEMAND_WARM: Final = {"ReadUnitsPerSecond": WARM_READ_UNITS, "WriteUnitsPerSecond": WARM_WRITE_UNITS}


def units_not_allowed_error() -> DynamoError:
    """Return the error for specifying ProvisionedThroughput for an on-demand table."""
    return invalid_parameter(
        "Neither ReadCapacityUnits nor WriteCapacityUnits can be specified when BillingMode is PAY_PER_REQUEST"
    )


def check_table_throughput(throughput: Throughput | None, billing_mode: str) -> None:
    """Validate the ProvisionedThroughput of a new table. Raises ValidationException."""
    if billing_mode == PAY_PER_REQUEST:
        if throughput is not None:
            raise units_not_allowed_error()
        return
    if throughput is None:
        raise invalid_parameter(
            "ReadCapacityUnits and WriteCapacityUnits must both be specified when BillingMode is PROVISIONED"
        )
    check_bounds(throughput)


def check_bounds(throughput: Throughput, index_name: str = "") -> None:
    """Raise ValidationException if a ProvisionedThroughput or WarmThroughput value exceeds the maximum."""
    of_index = f" for index {index_name}" if index_name else ""
    for name in (*UNITS, *_WARM_UNITS):
        if throughput.get(name, 0) > CAPACITY_UNITS_MAX:
            raise validation(f"Given value {throughput[name]} for {name} is out of bounds{of_index}")


def check_index_throughput(index: Mapping[str, Any], billing_mode: str) -> None:
    """Validate the ProvisionedThroughput of a global index in CreateTable. Raises ValidationException."""
    name, throughput = index["IndexName"], index.get("ProvisionedThroughput")
    if billing_mode == PAY_PER_REQUEST:
        if throughput is not None:
            raise invalid_parameter(
                f"ProvisionedThroughput should not be specified for index: {name} when BillingMode is PAY_PER_REQUEST"
            )
    elif throughput is None:
        raise invalid_parameter(f"ProvisionedThroughput is not specified for index: {name}")
    else:
        check_bounds(throughput, name)


def check_on_demand(
    limits: Throughput | None, billing_mode: str, index_name: str = "", *, may_clear: bool = False
) -> None:
    """Validate OnDemandThroughput. If `may_clear` is true, -1 is accepted to remove a limit."""
    for name in ("MaxReadRequestUnits", "MaxWriteRequestUnits"):
        value = (limits or {}).get(name)
        if value is None:
            continue
        if billing_mode != PAY_PER_REQUEST:
            of_index = f" for index : {index_name}" if index_name else ""
            raise invalid_parameter(
                f"{name} for OnDemandThroughput{of_index} cannot be specified when the table BillingMode is PROVISIONED"
            )
        if not 1 <= value <= CAPACITY_UNITS_MAX and not (may_clear and value == -1):
            subject = f"index : {index_name}" if index_name else "table"
            raise invalid_parameter(f"Requested {name} for OnDemandThroughput for {subject} is outside of valid range")


def merged_on_demand(current: Throughput | None, wanted: Throughput) -> dict[str, int]:
    """Merge the `wanted` OnDemandThroughput into the `current` one. A value of -1 removes that limit."""
    merged = {**(current or {}), **wanted}
    return {name: value for name, value in merged.items() if value != -1}


def initial_warm(throughput: Throughput | None) -> dict[str, int]:
    """Return the default WarmThroughput: the provisioned `throughput`, or the on-demand default if that is None."""
    if throughput is None:
        return dict(_ON_DEMAND_WARM)
    return {warm: throughput[units] for warm, units in _WARM_UNITS.items()}


def check_initial_warm(
    warm: Throughput | None, throughput: Throughput | None, billing_mode: str, index_name: str = ""
) -> None:
    """Raise ValidationException if a new table's or index's WarmThroughput is below the default or over the limit."""
    subject = f"index {index_name}" if index_name else "table"
    initial = initial_warm(None if billing_mode == PAY_PER_REQUEST else throughput)
    for name, units in _WARM_UNITS.items():
        value = (warm or {}).get(name)
        if value is not None and value < initial[name]:
            than = (
                "initial throughput for OnDemand"
                if billing_mode == PAY_PER_REQUEST
                else f"{units} of ProvisionedThroughput"
            )
            raise invalid_parameter(f"Requested {name} for WarmThroughput for {subject} is lower than {than}")
    check_bounds(warm or {}, index_name)


def raised_warm(current: Throughput, wanted: Throughput, index_name: str = "") -> dict[str, int]:
    """Return the WarmThroughput after an update. Raises ValidationException if it decreases or exceeds the maximum."""
    subject = f"index {index_name}" if index_name else "table"
    for name, value in wanted.items():
        if value < current[name]:
            raise invalid_parameter(
                f"Requested {name} for WarmThroughput for {subject} is lower than current WarmThroughput, "
                "decreasing WarmThroughput is not supported"
            )
    check_bounds(wanted, index_name)
    return {**current, **wanted}
