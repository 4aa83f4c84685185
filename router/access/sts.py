"""STS GetCallerIdentity and AssumeRole in the AWS query protocol.

On a cluster without an access file, every caller is the root user and any role can be assumed.
"""

import re
from collections.abc import Callable, Mapping
from typing import Final
from urllib.parse import parse_qsl
from xml.sax.saxutils import escape

import orjson

from access.accounts import Role
from access.callers import Caller, Need
from access.evaluation import evaluate_trust
from access.keys import clock_keys, iso_time, route_keys
from access.policy import InvalidPolicy, Policy, parse_policy
from access.session_tags import RequestedTags, constraint_error, read_tags
from access.sessions import Grant, issue
from access.signing import Credentials
from dynamo.arns import own_account
from dynamo.errors import DynamoError
from router.access.gate import Gate
from router.access.needs import request_tag_keys, resource_tag_keys

# Only this much of a form is searched for `Action`. SDKs send it first.
FORM_BYTES_MAX: Final = 16 * 1024
POLICY_CHARACTERS_MAX: Final = 2048
_DURATION_S_MIN: Final = 900
_DURATION_S_MAX: Final = 12 * 3600
# Also the maximum duration of a session created by role chaining.
_DURATION_S_DEFAULT: Final = 3600
_NAMESPACE: Final = "https://sts.amazonaws.com/doc/2011-06-15/"
_ACTION_NAME: Final = re.compile(r"[A-Za-z0-9]{1,128}")
_PATTERNS: Final = {
    "RoleArn": r"arn:[a-z-]+:iam::[0-9]*:role/[!-~]{1,600}",
    "RoleSessionName": r"[\w+=,.@-]{2,64}",
    "DurationSeconds": r"[0-9]{1,9}",
    "ExternalId": r"[\w+=,.@:/-]{2,1224}",
}
_SUPPORTED: Final = frozenset(("Action", "Version", "Policy", "Tags", "TransitiveTagKeys", *_PATTERNS))
# The query protocol has its own codes for authentication errors.
_CODES: Final = {
    "MissingAuthenticationTokenException": "MissingAuthenticationToken",
    "IncompleteSignatureException": "IncompleteSignature",
    "InvalidSignatureException": "SignatureDoesNotMatch",
    "UnrecognizedClientException": "InvalidClientTokenId",
    "ExpiredTokenException": "ExpiredToken",
    "ThrottlingException": "Throttling",
}
_FORBIDDEN: Final = frozenset(
    ("AccessDenied", "MissingAuthenticationToken", "SignatureDoesNotMatch", "InvalidClientTokenId", "ExpiredToken")
)


def _fields(form: bytes) -> dict[str, str]:
    return dict(parse_qsl(form[:FORM_BYTES_MAX].decode("latin-1")))


def action_of(form: bytes) -> str:
    """Return the `Action` of a form-encoded body or query string, or "" if it is missing or malformed."""
    action = _fields(form).get("Action", "")
    return action if _ACTION_NAME.fullmatch(action) else ""


def error_response(error: DynamoError, request_id: str) -> tuple[int, bytes]:
    """Return the HTTP status and XML body of an error."""
    code = _CODES.get(error.code, error.code)
    message = "".join(character if character.isprintable() else "?" for character in error.message)
    content = _xml({"Error": {"Type": "Sender", "Code": code, "Message": message}, "RequestId": request_id})
    return 403 if code in _FORBIDDEN else 400, f'<ErrorResponse xmlns="{_NAMESPACE}">{content}</ErrorResponse>'.encode()


def _xml(members: Mapping[str, object]) -> str:
    return "".join(
        f"<{name}>{_xml(value) if isinstance(value, dict) else escape(str(value))}</{name}>"
        for name, value in members.items()
    )


class Sts:
    """Handles STS requests. `gate` is None if the cluster has no access file."""

    def __init__(self, gate: Gate | None, wall_ms: Callable[[], int]) -> None:
        self._gate = gate
        self._wall_ms = wall_ms

    def response(self, action: str, form: bytes, caller: Caller, region: str, request_id: str) -> tuple[int, bytes]:
        """Run an action that `action_of` returned, and return the HTTP status and XML body."""
        try:
            if action == "GetCallerIdentity":
                principal = caller.principal
                result: Mapping[str, object] = {
                    "Arn": principal.arn,
                    "UserId": principal.user_id,
                    "Account": own_account(),
                }
            elif action == "AssumeRole":
                result = self._assume_role(_validated_request(form), caller, region)
            else:
                supported = "Its only query API actions are STS GetCallerIdentity and AssumeRole"
                raise DynamoError("InvalidAction", f"Trizone does not support {action}. {supported}")
        except DynamoError as error:
            return error_response(error, request_id)
        content = _xml({f"{action}Result": result, "ResponseMetadata": {"RequestId": request_id}})
        return 200, f'<{action}Response xmlns="{_NAMESPACE}">{content}</{action}Response>'.encode()

    def _assume_role(self, request: Mapping[str, str], caller: Caller, region: str) -> dict[str, object]:
        arn, session_name, now_ms = request["RoleArn"], request["RoleSessionName"], self._wall_ms()
        name, duration_s = arn.rpartition("/")[2], int(request.get("DurationSeconds", _DURATION_S_DEFAULT))
        if not _DURATION_S_MIN <= duration_s <= _DURATION_S_MAX:
            raise _invalid(f"DurationSeconds must be between {_DURATION_S_MIN} and {_DURATION_S_MAX}")
        tags, inherited = read_tags(request), {} if caller.grant is None else caller.grant.transitive_tags
        needs = _needs_of(request, tags, inherits_tags=bool(inherited))
        if caller.recording is not None:
            caller.recording.add(needs)
        expires_ms = now_ms + duration_s * 1000
        if (gate := self._gate) is None:
            credentials = Credentials("ASIA" + "LOCAL" * 3 + "0", "local", "local")
            user_arn, user_id = (
                f"arn:aws:sts::{own_account()}:assumed-role/{name}/{session_name}",
                f"AROA:{session_name}",
            )
        else:
            accounts = gate.version.accounts
            role = _assumable_role(accounts.roles.get(name), needs, caller, region, now_ms)
            _check_limits(request, duration_s, role, caller)
            policy, subject = request.get("Policy", ""), f"a session policy for role {name}"
            if policy and (warning := _session_policy(policy).warning(subject)):
                gate.warnings.report(subject, warning)
            own, transitive = tags.of_session(inherited)
            grant = Grant(
                expires_ms, name, session_name, policy, issued_ms=now_ms, tags=own, transitive_tags=transitive
            )
            credentials, principal = issue(accounts.session_secret, grant), role.session(session_name)
            user_arn, user_id = principal.arn, principal.user_id
        return {
            "Credentials": {
                "AccessKeyId": credentials.access_key,
                "SecretAccessKey": credentials.secret,
                "SessionToken": credentials.token,
                "Expiration": iso_time(expires_ms),
            },
            "AssumedRoleUser": {"Arn": user_arn, "AssumedRoleId": user_id},
        }


def _validated_request(form: bytes) -> dict[str, str]:
    # A truncated form could lose its session policy.
    if len(form) > FORM_BYTES_MAX:
        raise _invalid(f"The request must have at most {FORM_BYTES_MAX} bytes")
    request = {name: value for name, value in _fields(form).items() if not name.startswith("X-Amz-")}
    for name, pattern in _PATTERNS.items():
        if name not in request and name.startswith("Role"):
            fault = "not be null"
        elif name in request and not re.fullmatch(pattern, request[name], re.ASCII):
            fault = f"satisfy regular expression pattern: {pattern}"
        else:
            continue
        raise constraint_error(name[0].lower() + name[1:], fault)
    return request


def _needs_of(request: Mapping[str, str], tags: RequestedTags, *, inherits_tags: bool) -> list[Need]:
    context = {"sts:rolesessionname": (request["RoleSessionName"],), **request_tag_keys(tags.tags.items())}
    if "ExternalId" in request:
        context["sts:externalid"] = (request["ExternalId"],)
    if tags.transitive_keys:
        context["sts:transitivetagkeys"] = tags.transitive_keys
    actions = ("sts:AssumeRole", "sts:TagSession") if tags.tags or inherits_tags else ("sts:AssumeRole",)
    return [Need(action, request["RoleArn"], context) for action in actions]


def _assumable_role(role: Role | None, needs: list[Need], caller: Caller, region: str, now_ms: int) -> Role:
    """Return the role if the caller may assume it. Otherwise raise AccessDenied, also for a nonexistent role."""
    if role is None or role.arn != needs[0].resource:
        raise _denied(caller, needs[0])
    context = {
        **caller.context,
        "aws:requestedregion": (region,),
        **route_keys(needs[0].action),
        **clock_keys(now_ms),
        **resource_tag_keys(role.tags.items()),
        **{f"iam:resourcetag/{name.lower()}": (value,) for name, value in role.tags.items()},
    }
    for need in needs:
        decision = evaluate_trust(
            caller.principal, need, context, role.trust_policy, endpoint_policy=caller.endpoint_policy
        )
        if not decision.is_allowed:
            raise _denied(caller, need)
    return role


def _denied(caller: Caller, need: Need) -> DynamoError:
    message = f"User: {caller.principal.arn} is not authorized to perform: {need.action} on resource: {need.resource}"
    return DynamoError("AccessDenied", message)


def _check_limits(request: Mapping[str, str], duration_s: int, role: Role, caller: Caller) -> None:
    # Ignoring PolicyArns or SourceIdentity would give the session different permissions than the caller intends.
    if others := sorted({name.partition(".")[0][:64] for name in request} - _SUPPORTED):
        raise _invalid(f"Trizone does not support the parameter {others[0]} of AssumeRole")
    if duration_s > role.max_session_s:
        raise _invalid("The requested DurationSeconds exceeds the MaxSessionDuration set for this role.")
    if caller.principal.role_arn and duration_s > _DURATION_S_DEFAULT:
        raise _invalid(
            "The requested DurationSeconds exceeds the 1 hour session limit for roles assumed by role chaining."
        )


def _session_policy(text: str) -> Policy:
    if len(text) > POLICY_CHARACTERS_MAX:
        raise _invalid(f"Policy must have at most {POLICY_CHARACTERS_MAX} characters")
    try:
        return parse_policy(orjson.loads(text), "session", "the session policy")
    except orjson.JSONDecodeError:
        raise DynamoError("MalformedPolicyDocument", "The policy is not in the valid JSON format.") from None
    except InvalidPolicy as error:
        raise DynamoError("MalformedPolicyDocument", f"The policy is invalid: {error}") from None


def _invalid(message: str) -> DynamoError:
    return DynamoError("ValidationError", message)
