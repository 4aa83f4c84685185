"""The operations on the tags of the cache cluster."""

from collections.abc import Mapping
from dataclasses import replace
from typing import Final

from dax.control.calls import Control, Handler, invalid_value, page_of
from dax.control.cluster_api import require_cluster
from dax.control.parameters import Configuration, change_configuration, read_configuration
from dynamo.arns import cache_arn
from dynamo.errors import DynamoError
from dynamo.requests.tags import check_tags
from runtime.json_type import Json

TAGS_MAX: Final = 50
_KEY_CHARACTERS_MAX: Final = 128
_VALUE_CHARACTERS_MAX: Final = 256


def cluster_name_in(region: str, arn: str) -> str:
    """Return the cluster name in an ARN. Raises DynamoError unless it is a cache cluster's ARN in `region`."""
    if not arn.startswith(prefix := cache_arn(region, "")):
        raise DynamoError("InvalidARNFault", f"ResourceName must be the ARN of a cluster: {prefix}NAME")
    return arn.removeprefix(prefix)


def _entries(tags: Mapping[str, str]) -> dict[str, Json]:
    return {key: {"Key": key, "Value": tags[key]} for key in sorted(tags)}


def _too_many_tags() -> DynamoError:
    return DynamoError("TagQuotaPerResourceExceeded", f"A cluster can have at most {TAGS_MAX} tags.")


def _requested_tags(given: list[Json]) -> dict[str, str]:
    if len(given) > TAGS_MAX:
        raise _too_many_tags()
    tags = [{"Key": "", "Value": ""} | tag for tag in given]
    if any(not 0 < len(tag["Key"]) <= _KEY_CHARACTERS_MAX or len(tag["Value"]) > _VALUE_CHARACTERS_MAX for tag in tags):
        limits = f"1 to {_KEY_CHARACTERS_MAX} characters, and its value at most {_VALUE_CHARACTERS_MAX}"
        raise invalid_value(f"The key of a tag must have {limits}.")
    try:
        check_tags(tags)
    except DynamoError as error:
        raise invalid_value(error.message) from error
    return {tag["Key"]: tag["Value"] for tag in tags}


async def list_tags(control: Control, region: str, request: Json) -> Json:
    require_cluster(control, cluster_name_in(region, request["ResourceName"]))
    return page_of(request, "Tags", _entries((await read_configuration(control.jobs)).tags))


async def tag_resource(control: Control, region: str, request: Json) -> Json:
    require_cluster(control, cluster_name_in(region, request["ResourceName"]))
    added = _requested_tags(request["Tags"])

    def add(configuration: Configuration) -> Configuration:
        if len(tags := configuration.tags | added) > TAGS_MAX:
            raise _too_many_tags()
        return replace(configuration, tags=tags)

    return {"Tags": list(_entries((await change_configuration(control.jobs, add)).tags).values())}


async def untag_resource(control: Control, region: str, request: Json) -> Json:
    require_cluster(control, cluster_name_in(region, request["ResourceName"]))
    removed = set(request["TagKeys"])

    def remove(configuration: Configuration) -> Configuration:
        tags = configuration.tags
        if missing := removed - tags.keys():
            raise DynamoError("TagNotFoundFault", f"The cluster has no tag with the key {min(missing)}.")
        return replace(configuration, tags={key: value for key, value in tags.items() if key not in removed})

    return {"Tags": list(_entries((await change_configuration(control.jobs, remove)).tags).values())}


HANDLERS: Final[dict[str, Handler]] = {
    "ListTags": list_tags,
    "TagResource": tag_resource,
    "UntagResource": untag_resource,
}
