"""Temporary credentials: STS AssumeRole, and the credentials of a recording."""

import os
from base64 import b64encode
from dataclasses import dataclass, replace
from urllib.parse import urlencode

import botocore.session
import orjson
import pytest
from access_bench import allow, user
from botocore.parsers import create_parser
from http_peer import Peer, post
from signed_peer import ACCESS, ALICE, BOB, FORM, ClockFromNow, SignedPeer, signed

from access.callers import UNRESTRICTED, Need, Principal
from access.evaluation import evaluate
from access.keys import iso_time
from access.signing import Credentials
from router.access.recordings import RECORDINGS_MAX, Recordings
from runtime.ciphers import derive_key, encrypt

pytestmark = pytest.mark.unit

READER = "arn:aws:iam::000000000000:role/reader"
ASSUME = {"Action": "AssumeRole", "RoleArn": READER, "RoleSessionName": "night", "ExternalId": "agreed"}
ALLOW_GETS = '{"Version":"2012-10-17","Statement":{"Effect":"Allow","Action":"dynamodb:GetItem","Resource":"*"}}'
KEY = "TZREC" + "A" * 15


@pytest.fixture(scope="module")
def model():
    return botocore.session.get_session().get_service_model("sts")


@pytest.fixture
def peer(tmp_path):
    return SignedPeer(tmp_path, body_bytes_max=1 << 20)


@pytest.fixture
def sts(peer, model):
    def send(credentials: Credentials, **fields: str) -> dict:
        form = urlencode(ASSUME | fields).encode()
        status, body = peer.round_trip(signed(credentials, form, FORM, "sts"))
        shape = model.operation_model((ASSUME | fields)["Action"]).output_shape
        return create_parser("query").parse({"status_code": status, "headers": {}, "body": body}, shape)

    return send


def credentials_in(given: dict) -> Credentials:
    return Credentials(given["AccessKeyId"], given["SecretAccessKey"], given["SessionToken"])


def test_an_assumed_role_signs_requests(peer, sts) -> None:
    assumed = sts(ALICE, DurationSeconds="900", Policy=ALLOW_GETS)
    session, arn = credentials_in(assumed["Credentials"]), "arn:aws:sts::000000000000:assumed-role/reader/night"
    assert assumed["AssumedRoleUser"]["Arn"] == sts(session, Action="GetCallerIdentity")["Arn"] == arn
    assert peer.error(signed(session)) == ""
    assert (peer.caller.principal.role_arn, peer.caller.principal.session_policy is None) == (READER, False)


def test_expired_session_is_refused_by_both_dynamodb_and_sts(peer, sts) -> None:
    peer.clock.offset_ms -= 600_000
    session = credentials_in(sts(ALICE, DurationSeconds="900")["Credentials"])
    assert peer.error(signed(session)) == ""
    peer.clock.advance(901)
    assert peer.error(signed(session)) == "ExpiredTokenException: The security token included in the request is expired"
    assert sts(session)["Error"]["Code"] == "ExpiredToken"


def test_session_token_is_refused_with_a_different_access_key_role_or_cluster_secret(peer, sts) -> None:
    session, other = (credentials_in(sts(ALICE)["Credentials"]) for _ in range(2))
    for wrong in (replace(session, token=other.token), replace(session, token=""), replace(session, token="é")):
        assert peer.error(signed(wrong)).startswith("UnrecognizedClientException")
    for text in (ACCESS.replace("  reader:", "  writer:"), ACCESS.replace("s" * 32, "t" * 32)):
        assert peer.error(signed(session)) == ""
        peer.reload(text)
        assert peer.error(signed(session)).startswith("UnrecognizedClientException")
        peer.reload(ACCESS)


@pytest.mark.parametrize(
    ("credentials", "fields", "code", "text"),
    [
        (BOB, {}, "AccessDenied", f"user/bob is not authorized to perform: sts:AssumeRole on resource: {READER}"),
        (ALICE, {"ExternalId": ""}, "AccessDenied", "not authorized"),
        (ALICE, {"RoleArn": READER + "<b>"}, "AccessDenied", "reader<b>"),
        (ALICE, {"RoleArn": READER.replace("000:", "001:")}, "AccessDenied", "not authorized"),
        (ALICE, {"RoleSessionName": "a/b"}, "ValidationError", "'roleSessionName'"),
        (ALICE, {"RoleArn": ""}, "ValidationError", "must not be null"),
        (ALICE, {"DurationSeconds": "899"}, "ValidationError", "between 900"),
        (ALICE, {"DurationSeconds": "7201"}, "ValidationError", "MaxSessionDuration"),
        (ALICE, {"Policy": "{"}, "MalformedPolicyDocument", "JSON"),
        (ALICE, {"Policy": "{}"}, "MalformedPolicyDocument", "Statement"),
        (ALICE, {"Padding": "x" * 20_000, "Policy": ALLOW_GETS}, "ValidationError", "at most 16384 bytes"),
        (ALICE, {"PolicyArns.member.1.arn": "arn:a"}, "ValidationError", "does not support the parameter PolicyArns"),
        (replace(ALICE, secret="wrong"), {}, "SignatureDoesNotMatch", "does not match"),
        (replace(ALICE, access_key="AKIANOBODY"), {}, "InvalidClientTokenId", "is invalid"),
    ],
)
def test_invalid_or_unauthorized_assume_role_is_refused(sts, credentials, fields, code: str, text: str) -> None:
    error = sts(credentials, **fields)["Error"]
    assert error["Code"] == code
    assert text in error["Message"]


@pytest.mark.parametrize(
    ("fields", "code", "text"),
    [
        ({f"Tags.member.{n + 1}.Key": f"k{n}" for n in range(51)}, "ValidationError", "'tags' failed"),
        (
            {f"TransitiveTagKeys.member.{n + 1}": "a" for n in range(51)},
            "ValidationError",
            "'transitiveTagKeys' failed",
        ),
        ({"Tags.member.1.Key": "k" * 129}, "ValidationError", "less than or equal to 128"),
        ({"Tags.member.1.Key": "k", "Tags.member.1.Value": "v" * 257}, "ValidationError", "less than or equal to 256"),
        ({"Tags.member.1.Key": "k", "Tags.member.1.Value": "*"}, "ValidationError", "'tags.1.member.value'"),
        ({"Tags.member.1.Value": "v"}, "ValidationError", "'tags.1.member.key'"),
        ({"Tags.member.x.Key": "k"}, "ValidationError", "Tags.member.x.Key"),
        ({"Tags.member.1.Key": "k", "Tags.member.2.Key": "K"}, "InvalidParameterValue", "Duplicate tag keys"),
        ({"Tags.member.1.Key": "AWS:k"}, "InvalidParameterValue", "reserved"),
        ({"Tags.member.1.Key": "k", "TransitiveTagKeys.member.1": "j"}, "InvalidParameterValue", "must be included"),
        ({f"Tags.member.{n}.Key": f"{n:0128}" for n in range(1, 40)}, "PackedPolicyTooLarge", "allotted space"),
    ],
)
def test_invalid_session_tags_are_refused(peer, sts, fields, code: str, text: str) -> None:
    allow_tags(peer)
    error = sts(ALICE, **fields)["Error"]
    assert error["Code"] == code
    assert text in error["Message"]


def test_role_chaining_is_limited_to_one_hour(sts) -> None:
    session = credentials_in(sts(ALICE, DurationSeconds="7200")["Credentials"])
    assert "role chaining" in sts(session, DurationSeconds="3601")["Error"]["Message"]
    assert "Credentials" in sts(session)


@dataclass
class OlderGrant:
    """The token format of older routers, which has no start time and no tags."""

    expires_ms: int
    role: str = ""
    session_name: str = ""
    policy: str = ""
    parent_key: str = ""
    parent_check: str = ""


TOKEN_KEY = derive_key(b"s" * 32, b"session tokens")


def test_session_token_keeps_its_issue_time(peer, sts) -> None:
    session, issued = credentials_in(sts(ALICE)["Credentials"]), iso_time(peer.clock.wall_ms())
    peer.clock.advance(60)
    assert peer.error(signed(session)) == ""
    assert peer.caller.context["aws:tokenissuetime"] == (issued,)


def test_legacy_session_token_without_an_issue_time_is_accepted(peer) -> None:
    grant = OlderGrant(peer.clock.wall_ms() + 3_600_000, "reader", "night")
    sealed = encrypt(TOKEN_KEY, orjson.dumps(["secret", grant]), b"ASIAOLD", os.urandom)
    assert peer.error(signed(Credentials("ASIAOLD", "secret", b64encode(sealed).decode()))) == ""
    assert peer.caller.context["aws:tokenissuetime"] == (iso_time(grant.expires_ms - 12 * 3_600_000),)


def tags(*transitive: str, **values: str) -> dict[str, str]:
    fields = {f"TransitiveTagKeys.member.{number}": key for number, key in enumerate(transitive, start=1)}
    for number, (key, value) in enumerate(values.items(), start=1):
        fields |= {f"Tags.member.{number}.Key": key, f"Tags.member.{number}.Value": value}
    return fields


def allow_tags(peer, condition: str = "{}", principal: str = '"*"') -> None:
    """Give the role tags of its own, and let callers pass session tags."""
    text = ACCESS.replace("max_session_s: 7200", "tags: {Tenant: nobody, team: red}")
    peer.reload(
        f"{text}        - {{Effect: Allow, Action: sts:TagSession, Principal: {principal}, Condition: {condition}}}"
    )


def principal_of(peer, assumed: dict) -> Principal:
    assert peer.error(signed(credentials_in(assumed["Credentials"]))) == ""
    return peer.caller.principal


def test_session_tags_can_be_used_as_iam_policy_variables(peer, sts) -> None:
    allow_tags(peer)
    principal = principal_of(peer, sts(ALICE, **tags(tenant="Äcme 1", empty="")))
    assert principal.tags == {"team": "red", "tenant": "Äcme 1", "empty": ""}
    own = user(allow(ForAllValues_StringEquals={"dynamodb:LeadingKeys": "${aws:PrincipalTag/Tenant}"}))
    principal = replace(principal, policies=own.principal.policies)
    needs = [Need("dynamodb:GetItem", "*", {"dynamodb:leadingkeys": (key,)}) for key in ("Äcme 1", "nobody")]
    assert [evaluate(principal, need, {}).is_allowed for need in needs] == [True, False]


def test_session_keeps_its_tags_while_it_is_recorded(peer, sts) -> None:
    allow_tags(peer)
    session = credentials_in(sts(ALICE, **tags(tenant="acme"))["Credentials"])
    recorded = credentials_in(record(peer, "Start", session))
    for credentials in (session, recorded):
        assert peer.error(signed(credentials)) == ""
        assert peer.caller.principal.tags["tenant"] == "acme"


@pytest.mark.parametrize(
    ("condition", "allowed", "denied"),
    [
        ('{StringEquals: {"aws:RequestTag/tenant": "${aws:username}"}}', tags(Tenant="alice"), tags(tenant="bob")),
        ('{"ForAllValues:StringEquals": {"aws:TagKeys": [a, b]}}', tags(a="1", b="2"), tags(a="1", c="2")),
        ('{"Null": {"sts:TransitiveTagKeys": false}}', tags("a", a="1"), tags(a="1")),
    ],
)
def test_role_trust_policy_controls_which_session_tags_may_be_passed(
    peer, sts, condition: str, allowed, denied
) -> None:
    assert "perform: sts:TagSession on" in sts(ALICE, **allowed)["Error"]["Message"]
    allow_tags(peer, condition)
    assert "Credentials" in sts(ALICE, **allowed)
    assert "perform: sts:TagSession on" in sts(ALICE, **denied)["Error"]["Message"]
    assert "perform: sts:AssumeRole on" in sts(BOB, **allowed)["Error"]["Message"]


def test_a_trust_policy_can_require_a_tag(peer, sts) -> None:
    peer.reload(ACCESS.replace("sts:AssumeRole", "sts:*").replace("sts:ExternalId", "aws:RequestTag/a"))
    assert ["Credentials" in sts(ALICE, **fields) for fields in (tags(a="agreed"), {})] == [True, False]


def test_role_chaining_passes_on_only_transitive_tags_and_forbids_overriding_them(peer, sts) -> None:
    allow_tags(peer)
    first = credentials_in(sts(ALICE, **tags("TENANT", tenant="acme", once="1"))["Credentials"])
    second = sts(first, **tags(more="2"))
    assert principal_of(peer, second).tags == {"team": "red", "tenant": "acme", "more": "2"}
    second = credentials_in(second["Credentials"])
    assert principal_of(peer, sts(second)).tags == {"team": "red", "tenant": "acme"}
    assert "conflicts with a transitive tag" in sts(second, **tags(Tenant="other"))["Error"]["Message"]
    assert sts(second, **tags(**{f"k{n}": "v" for n in range(50)}))["Error"]["Code"] == "PackedPolicyTooLarge"
    allow_tags(peer, principal='{AWS: "arn:aws:iam::000000000000:user/alice"}')
    assert "perform: sts:TagSession on" in sts(second)["Error"]["Message"]


def test_session_tags_at_the_size_limits_are_accepted(peer, sts) -> None:
    allow_tags(peer)
    values = {"k" * 128: "v" * 256, **{f"k{number}": "_.:/=+-@" for number in range(49)}}
    assert principal_of(peer, sts(ALICE, **tags(*values, **values))).tags.items() >= values.items()


def test_a_presigned_request_is_valid_until_it_expires(peer) -> None:
    request = signed(ALICE, b"", {}, "sts", "/?Action=GetCallerIdentity", "GET", expires_s=60)
    assert b"user/alice" in peer.round_trip(request)[1]
    assert peer.round_trip(request.replace(b"Expires=60", b"Expires=90"))[0] == 403
    peer.clock.advance(70)
    assert b"Signature expired" in peer.round_trip(request)[1]


def test_without_an_access_file_any_role_can_be_assumed() -> None:
    peer = Peer()
    peer.send(post(urlencode(ASSUME).encode()).replace(b"X-Amz-Target: echo\r\n", b""))
    assert b"assumed-role/reader/night" in peer.responses()[0][2]


def record(peer, operation: str, credentials=ALICE, key=KEY) -> dict:
    body, target = orjson.dumps({"AccessKeyId": key}), {"X-Amz-Target": f"Trizone.{operation}Recording"}
    return orjson.loads(peer.round_trip(signed(credentials, body, target))[1])


def test_permission_recording_session_acts_as_the_user_who_started_it(peer) -> None:
    recorded = credentials_in(record(peer, "Start"))
    assert peer.error(signed(recorded)) == ""
    assert peer.caller.principal.user_name == "alice"
    peer.caller.recording.add([Need("dynamodb:GetItem", "t")])
    for operation in ("Start", "Finish"):
        assert "belongs to another principal" in record(peer, operation, BOB)["Message"]
    assert [need["Action"] for need in record(peer, "Finish")["Needs"]] == ["dynamodb:GetItem"]
    peer.reload(ACCESS.replace(ALICE.secret, "a-new-secret-of-alice"))
    assert peer.error(signed(recorded)).startswith("UnrecognizedClientException")


def test_recording_iam_usage_does_not_widen_session_permissions(peer, sts) -> None:
    session = credentials_in(sts(ALICE, Policy=ALLOW_GETS)["Credentials"])
    grants = []
    for credentials in (session, credentials_in(record(peer, "Start", session))):
        assert peer.error(signed(credentials)) == ""
        grants.append(peer.caller.grant)
    assert grants[0] == grants[1]


def test_starting_too_many_iam_usage_recordings_drops_the_oldest(peer) -> None:
    for number in range(RECORDINGS_MAX + 1):
        record(peer, "Start", key=f"TZREC{number:015}")
    assert "has no recording" in record(peer, "Finish", key=f"TZREC{0:015}")["message"]
    assert record(peer, "Finish", key=f"TZREC{1:015}")["Needs"] == []
    assert "AccessKeyId must be" in record(peer, "Start", key=ALICE.access_key)["message"]


def test_permissions_are_recorded_only_for_the_chosen_access_key_with_auth_off() -> None:
    peer = Peer(recordings=Recordings(None, lambda caller, needs: None, ClockFromNow()))
    peer.send(post(orjson.dumps({"AccessKeyId": KEY}), target="Trizone.StartRecording"))
    for pieces in (None, [20]):
        peer.send(signed(Credentials(KEY, "any")), pieces)
        peer.send(signed(), pieces)
        recorded, other = (call.caller for call in peer.handler.calls[-2:])
        assert (recorded.recording is None, recorded.is_checked, other) == (False, False, UNRESTRICTED)
