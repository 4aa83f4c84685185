"""PutResourcePolicy, GetResourcePolicy and DeleteResourcePolicy.

router.access enforces the policies on clusters with an access file. A policy is stored as {"Policy", "RevisionId"}. The
revision is the time of the change in milliseconds, and is always greater than the previous revision.
"""

from typing import Any

import orjson

from dynamo.requests.resource_policy import canonical_policy, check_expected_revision, policy_not_found
from router.operations.call import Call, Services
from router.operations.change_table import TableChange
from router.operations.resources import Resource, change_resource, check_policy_arn, find_resource

SETTING = "ResourcePolicy"


def new_policy(text: str, current: dict[str, Any] | None, now_ms: int) -> dict[str, str]:
    """Return the stored form of the canonical policy `text`. An unchanged policy keeps its revision."""
    if current is None:
        return {"Policy": text, "RevisionId": str(now_ms)}
    if current["Policy"] == text:
        return current
    return {"Policy": text, "RevisionId": str(max(now_ms, int(current["RevisionId"]) + 1))}


def put_resource_policy(services: Services, call: Call, request: dict[str, Any]) -> None:
    arn, expected = request["ResourceArn"], request.get("ExpectedRevisionId")
    check_policy_arn(arn)
    text = canonical_policy(request["Policy"])

    def plan(resource: Resource) -> TableChange | None:
        current = resource.setting(SETTING)
        check_expected_revision(current, expected, resource.table.name)
        return resource.change(services, SETTING, new_policy(text, current, services.clock.wall_ms()))

    def render(_before: Resource, after: Resource) -> bytes:
        return orjson.dumps({"RevisionId": after.setting(SETTING)["RevisionId"]})

    change_resource(services, call, arn, plan, render)


def get_resource_policy(services: Services, call: Call, request: dict[str, Any]) -> None:
    arn = request["ResourceArn"]
    check_policy_arn(arn)
    current = find_resource(services, call, arn).setting(SETTING)
    if current is None:
        raise policy_not_found(arn)
    call.succeed(orjson.dumps(current))


def delete_resource_policy(services: Services, call: Call, request: dict[str, Any]) -> None:
    """Delete a policy. Deleting a missing policy succeeds, unless the request has an ExpectedRevisionId."""
    arn, expected = request["ResourceArn"], request.get("ExpectedRevisionId")
    check_policy_arn(arn)

    def plan(resource: Resource) -> TableChange | None:
        current = resource.setting(SETTING)
        check_expected_revision(current, expected, resource.table.name)
        return resource.change(services, SETTING, None)

    def render(before: Resource, _after: Resource) -> bytes:
        current = before.setting(SETTING)
        return orjson.dumps({} if current is None else {"RevisionId": current["RevisionId"]})

    change_resource(services, call, arn, plan, render)
