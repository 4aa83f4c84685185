"""TagResource, UntagResource and ListTagsOfResource, for tables and streams.

All tags fit in one page, so NextToken is never returned and is ignored in requests, as in DynamoDB.
"""

from collections.abc import Callable
from typing import Any

import orjson

from dynamo.errors import validation
from dynamo.requests.tags import check_tag_keys, check_tags, merged_tags
from router.operations.call import Call, Services
from router.operations.change_table import TableChange
from router.operations.resources import Resource, change_resource, check_tagged_arn, find_resource, tagged_not_found

_Tags = list[dict[str, str]]


def tag_resource(services: Services, call: Call, request: dict[str, Any]) -> None:
    arn, tags = request["ResourceArn"], request["Tags"]
    check_tagged_arn(arn)
    if not tags:
        raise validation("Atleast one Tag needs to be provided as Input.")
    check_tags(tags)
    _change_tags(services, call, arn, lambda present: merged_tags(present, tags))


def untag_resource(services: Services, call: Call, request: dict[str, Any]) -> None:
    arn, keys = request["ResourceArn"], request["TagKeys"]
    check_tagged_arn(arn)
    if not keys:
        raise validation("Atleast one Tag Key needs to be provided as Input.")
    check_tag_keys(keys)
    _change_tags(services, call, arn, lambda present: [tag for tag in present if tag["Key"] not in keys])


def list_tags_of_resource(services: Services, call: Call, request: dict[str, Any]) -> None:
    arn = request["ResourceArn"]
    check_tagged_arn(arn)
    resource = find_resource(services, call, arn, tagged_not_found(arn))
    call.succeed(orjson.dumps({"Tags": resource.setting("Tags") or []}))


def _change_tags(services: Services, call: Call, arn: str, changed: Callable[[_Tags], _Tags]) -> None:
    def plan(resource: Resource) -> TableChange | None:
        return resource.change(services, "Tags", changed(resource.setting("Tags") or []))

    # DynamoDB responds with an empty body.
    change_resource(services, call, arn, plan, lambda _before, _after: b"", tagged_not_found(arn))
