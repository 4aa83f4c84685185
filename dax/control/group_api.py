"""The operations on parameter groups.

Invariant: when a change to the group in use is acknowledged, every cache node that responds has applied it.
"""

import re
from collections.abc import Callable
from dataclasses import replace
from typing import Final

from dax.control.calls import Control, Handler, checked_description, invalid_value, page_of
from dax.control.parameters import (
    DEFAULT_GROUP,
    Configuration,
    ParameterGroup,
    change_configuration,
    read_configuration,
)
from dynamo.errors import DynamoError
from runtime.json_type import Json
from topology.settings.dax import TTL_MS_MAX

# As on AWS. The default group does not count.
GROUPS_MAX: Final = 20
# The group that `trizone dax ttl` switches to, because the default group cannot be modified.
COMMAND_GROUP: Final = "trizone-dax-ttl"
_ITEM_TTL: Final = "record-ttl-millis"
_QUERY_TTL: Final = "query-ttl-millis"
_DESCRIPTIONS: Final = {
    _ITEM_TTL: "Duration in milliseconds for records to remain valid in cache (0 = infinite)",
    _QUERY_TTL: "Duration in milliseconds for queries to remain cached",
}
# AWS reports this source for both parameters, even in the default group.
_SOURCE: Final = "user"
_NAME_CHARACTERS_MAX: Final = 255
_is_name: Final = re.compile(r"[a-zA-Z](-?[a-zA-Z0-9])*").fullmatch
_is_number: Final = re.compile(r"[0-9]{1,19}").fullmatch


def existing_group(configuration: Configuration, given: str) -> str:
    """The name under which a group is stored. As on AWS, case is ignored. Raises DynamoError."""
    if given.lower() not in configuration.all_groups:
        raise DynamoError("ParameterGroupNotFoundFault", f"ParameterGroup {given} not found.")
    return given.lower()


def with_group(configuration: Configuration, name: str, group: ParameterGroup) -> Configuration:
    """Add or replace a group. Raises DynamoError."""
    groups = configuration.groups | {name: group}
    if len(groups) > GROUPS_MAX:
        message = f"There can be at most {GROUPS_MAX} parameter groups. Delete one that is not in use."
        raise DynamoError("ParameterGroupQuotaExceededFault", message)
    return replace(configuration, groups=groups)


def _summary(name: str, group: ParameterGroup) -> Json:
    return {"ParameterGroupName": name, "Description": group.description}


async def create_group(control: Control, _region: str, request: Json) -> Json:
    name, group = request["ParameterGroupName"], ParameterGroup(checked_description(request.get("Description", "")))
    if len(name) > _NAME_CHARACTERS_MAX or not _is_name(name):
        raise invalid_value(
            "The parameter ParameterGroupName is not a valid identifier. Identifiers must begin with a letter; must "
            "contain only ASCII letters, digits, and hyphens; must not end with a hyphen or contain two consecutive "
            f"hyphens; and can have at most {_NAME_CHARACTERS_MAX} characters."
        )
    name = name.lower()

    def add(configuration: Configuration) -> Configuration:
        if name in configuration.groups:
            raise DynamoError("ParameterGroupAlreadyExistsFault", f"ParameterGroup {name} already exists.")
        return with_group(configuration, name, group)

    await change_configuration(control.jobs, add)
    return {"ParameterGroup": _summary(name, group)}


async def delete_group(control: Control, _region: str, request: Json) -> Json:
    name = request["ParameterGroupName"].lower()
    if name == DEFAULT_GROUP:
        raise invalid_value(f"{DEFAULT_GROUP} is the default parameter group and cannot be deleted.")

    def remove(configuration: Configuration) -> Configuration:
        if existing_group(configuration, name) == configuration.group_in_use:
            if control.settings.dax.nodes:
                message = f"ParameterGroup {name} is in use. Give the cluster another group with UpdateCluster first."
                raise DynamoError("InvalidParameterGroupStateFault", message)
            # DAX has been turned off, so there is no cluster to update.
            configuration = replace(configuration, group_in_use=DEFAULT_GROUP)
        return replace(configuration, groups={one: group for one, group in configuration.groups.items() if one != name})

    await change_configuration(control.jobs, remove)
    return {"DeletionMessage": f"Parameter group {name} has been deleted."}


async def describe_groups(control: Control, _region: str, request: Json) -> Json:
    configuration = await read_configuration(control.jobs)
    groups = configuration.all_groups
    names = [existing_group(configuration, given) for given in request.get("ParameterGroupNames") or groups]
    return page_of(request, "ParameterGroups", {name: _summary(name, groups[name]) for name in names})


def _parameters(control: Control, group: ParameterGroup) -> dict[str, Json]:
    return {
        name: {
            "ParameterName": name,
            "ParameterType": "DEFAULT",
            "ParameterValue": str(ttl_ms),
            "NodeTypeSpecificValues": [],
            "Description": _DESCRIPTIONS[name],
            "Source": _SOURCE,
            "DataType": "integer",
            "AllowedValues": f"0-{TTL_MS_MAX}",
            "IsModifiable": "TRUE",
            "ChangeType": "IMMEDIATE",
        }
        for name, ttl_ms in zip((_ITEM_TTL, _QUERY_TTL), group.ttls(control.settings.dax), strict=True)
    }


async def describe_parameters(control: Control, _region: str, request: Json) -> Json:
    configuration = await read_configuration(control.jobs)
    group = configuration.all_groups[existing_group(configuration, request["ParameterGroupName"])]
    is_wanted = request.get("Source", _SOURCE).lower() == _SOURCE
    return page_of(request, "Parameters", _parameters(control, group) if is_wanted else {})


async def describe_default_parameters(control: Control, _region: str, request: Json) -> Json:
    return page_of(request, "Parameters", _parameters(control, ParameterGroup()))


def _requested_ttls(parameters: list[Json]) -> dict[str, int]:
    if not parameters:
        raise invalid_value("ParameterNameValues must contain at least one parameter.")
    ttls: dict[str, int] = {}
    for parameter in parameters:
        name, value = parameter.get("ParameterName", ""), parameter.get("ParameterValue", "")
        if name not in _DESCRIPTIONS:
            raise invalid_value(f"Unknown parameter '{name}'. The parameters are {_ITEM_TTL} and {_QUERY_TTL}.")
        if name in ttls:
            raise DynamoError("InvalidParameterCombinationException", f"The parameter {name} is given more than once.")
        if not _is_number(value) or int(value) > TTL_MS_MAX:
            raise invalid_value(f"Invalid value '{value}' for {name}. It must be an integer from 0 to {TTL_MS_MAX}.")
        ttls[name] = int(value)
    return ttls


async def update_group(control: Control, _region: str, request: Json) -> Json:
    name, ttls = request["ParameterGroupName"].lower(), _requested_ttls(request["ParameterNameValues"])
    if name == DEFAULT_GROUP:
        raise invalid_value(
            f"{DEFAULT_GROUP} is the default parameter group and cannot be modified. "
            "Create another group, and give it to the cluster with UpdateCluster."
        )

    def update(configuration: Configuration) -> Configuration:
        group = configuration.groups[existing_group(configuration, name)]
        return with_group(configuration, name, group.with_ttls(ttls.get(_ITEM_TTL), ttls.get(_QUERY_TTL)))

    changed = await change_configuration(control.jobs, update)
    if changed.group_in_use == name:
        await control.reload()
    return {"ParameterGroup": _summary(name, changed.groups[name])}


async def set_ttls(control: Control, item_ttl_ms: int | None, query_ttl_ms: int | None) -> Json:
    """Change the TTLs of the cluster in one step. None leaves a TTL as it is."""

    def update(configuration: Configuration) -> Configuration:
        name = configuration.group_in_use
        if name == DEFAULT_GROUP:
            name, group = COMMAND_GROUP, ParameterGroup("Created by `trizone dax ttl`")
        else:
            group = configuration.groups[name]
        return replace(with_group(configuration, name, group.with_ttls(item_ttl_ms, query_ttl_ms)), group_in_use=name)

    return await _apply(control, update)


async def use_default_group(control: Control) -> Json:
    """Go back to the TTLs of cluster.yaml."""
    return await _apply(control, lambda configuration: replace(configuration, group_in_use=DEFAULT_GROUP))


async def _apply(control: Control, change: Callable[[Configuration], Configuration]) -> Json:
    changed = await change_configuration(control.jobs, change)
    await control.reload()
    item_ttl_ms, query_ttl_ms = changed.ttls(control.settings.dax)
    return {"parameter_group": changed.group_in_use, "item_ttl_ms": item_ttl_ms, "query_ttl_ms": query_ttl_ms}


HANDLERS: Final[dict[str, Handler]] = {
    "CreateParameterGroup": create_group,
    "DeleteParameterGroup": delete_group,
    "DescribeParameterGroups": describe_groups,
    "DescribeParameters": describe_parameters,
    "DescribeDefaultParameters": describe_default_parameters,
    "UpdateParameterGroup": update_group,
}
