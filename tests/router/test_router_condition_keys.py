"""No condition key is silently absent: some request has it, or a policy that uses it gets a warning."""

import asyncio
import json
from collections.abc import Callable
from dataclasses import asdict, replace
from types import SimpleNamespace
from typing import Any
from urllib.parse import urlencode

import pytest
from access_bench import THINGS, Json, allow, auth_error, change_table, deny, document, stored_policy, user
from recorded_call import REGION
from refusals import refused
from signed_peer import ACCESS, ALICE, FORM, GET_ITEM, SignedPeer, signed
from structlog.testing import capture_logs

from access.callers import ROOT, Caller
from access.keys import NAMES, is_unknown
from access.policy import Policy, parse_policy
from access.sessions import role_credentials
from access.signing import sign
from dax.protocol.methods import Method
from dax.serving.needs import needs_of as dax_needs
from dynamo.errors import service_unavailable
from router.access.files import AccessFiles
from router.access.policy_warnings import WARNINGS_MAX, PolicyWarnings
from router.access.resources import resource_policy_warnings
from router.access.sts import Sts
from router.rpc.authentication import log_in
from services.auto_scaling.calls import ScalingCall
from services.jobs.table import Job
from services.kms import permissions
from services.kms.key_requests import default_policy
from services.kms.keys import Key
from services.kms.labels import AGE_S_MAX, LabelFollower
from services.kms.port import KmsRefused
from services.kms.store import Alias
from services.triggers.permissions import needs_of as lambda_needs
from topology.base.job_kinds import KMS_ALIAS, KMS_KEY
from topology.settings.security import KmsSettings, PrivateLink
from wire import catalog_pb2 as pb
from wire.services import CLIENT_SESSION

pytestmark = pytest.mark.unit

KEY = Key(region=REGION, id="1234abcd-12ab-44cd-96ef-1234567890ab", tags={"team": "red"})
GET = {"TableName": "things", "Key": {"pk": {"S": "a"}}}
EXPORT = {"TableArn": THINGS, "S3Bucket": "reports"}
ENCRYPTED_EXPORT = EXPORT | {"S3SseAlgorithm": "KMS", "S3SseKmsKeyId": KEY.arn}
ASSUME = {
    "Action": "AssumeRole",
    "RoleArn": "arn:aws:iam::000000000000:role/reader",
    "RoleSessionName": "night",
    "ExternalId": "agreed",
}
WITH_TAGS = ACCESS.replace("alice: {", "alice: {tags: {key: v}, ").replace("reader:\n", "reader:\n    tags: {key: v}\n")
IN_A_VPC = deny(StringEquals={"aws:sourcevpc": "vpc-1"})
BY_ALIAS = {"ForAnyValue_StringEquals": {"kms:ResourceAliases": "alias/main"}}


class StoredKeys:
    """A table of jobs that has KEY and its alias."""

    def __init__(self) -> None:
        alias = Alias(REGION, "alias/main", KEY.id)
        self.jobs = [
            Job(KMS_KEY, f"{REGION}/{KEY.id}", asdict(KEY)),
            Job(KMS_ALIAS, f"{REGION}/{alias.name}", asdict(alias)),
        ]
        self.consistent_queries = 0
        self.is_down = False
        self.has_leader = True

    async def all_of(self, kind: str, *, consistent: bool = True) -> list[Job]:
        if self.is_down or (consistent and not self.has_leader):
            raise service_unavailable()
        self.consistent_queries += consistent
        return [job for job in self.jobs if job.kind == kind]

    async def get(self, kind: str, job_id: str) -> Job | None:
        return next((job for job in self.jobs if (job.kind, job.id) == (kind, job_id)), None)


class Probe:
    """A condition that never holds, and collects the values that requests have for all listed keys."""

    def __init__(self) -> None:
        # A condition on an unknown key would deny the request without being evaluated.
        self.keys = frozenset(key for key in NAMES if not is_unknown(key, "", {"aws:sourcevpce": ("office",)}))
        self.seen: dict[str, set[str]] = {}
        statement = replace(parse_policy(document(deny()), "identity", "probe").statements[0], conditions=(self,))
        self._policies = (Policy("probe", (statement,)), *user(allow()).principal.policies)

    def holds(self, lookup: Callable[[str], tuple[str, ...]]) -> bool:
        for key in NAMES:
            if values := lookup(key):
                self.seen.setdefault(key, set()).update(values)
        return False

    def attached_to(self, caller: Caller) -> Caller:
        return replace(caller, principal=replace(caller.principal, policies=self._policies), decisions={})


@pytest.fixture
def bench(store_bench: Any) -> Any:
    store_bench.add_table("things", "pk S", store_bench.index("wide", pb.INDEX_GLOBAL, "a S b S c S d S"))
    return store_bench


@pytest.fixture
def peer(tmp_path) -> SignedPeer:
    return SignedPeer(tmp_path)


@pytest.fixture
def cluster(bench: Any) -> Any:
    settings = SimpleNamespace(kms=KmsSettings())
    return SimpleNamespace(
        authorizer=bench.authorizer, clock=bench.clock, cluster_id="test", jobs=StoredKeys(), settings=settings
    )


def caller_of(peer: SignedPeer, credentials=ALICE) -> Caller:
    assert peer.error(signed(credentials, headers=GET_ITEM | {"User-Agent": "Boto3/1.0"})) == ""
    return peer.caller


def authorize_kms(cluster: Any, caller: Caller, operation: str, **request: Any) -> None:
    asyncio.run(permissions.authorize(cluster, caller, REGION, operation, request))


def send_requests_with_every_key(bench: Any, cluster: Any, peer: SignedPeer, caller: Caller) -> None:
    change_table(bench, key_arn=KEY.arn, Tags=[{"Key": "key", "Value": "v"}])
    bench.authorizer.key_labels.by_arn = {KEY.arn: {}}
    equal = {"ComparisonOperator": "EQ", "AttributeValueList": [{"S": "x"}]}
    for operation, request in [
        ("Query", {"TableName": "things", "IndexName": "wide", "KeyConditions": dict.fromkeys("abcd", equal)}),
        ("TransactWriteItems", {"TransactItems": [{"Delete": GET}]}),
        ("ExecuteStatement", {"Statement": "SELECT * FROM things"}),
        ("TagResource", {"ResourceArn": THINGS, "Tags": [{"Key": "key", "Value": "v"}]}),
        ("ImportTable", {"TableCreationParameters": {"TableName": "new"}, "S3BucketSource": {"S3Bucket": "data"}}),
        ("ExportTableToPointInTime", ENCRYPTED_EXPORT),
    ]:
        assert not auth_error(bench, caller, operation, request)
    bench.authorizer.require_key(caller, ["kms:CreateGrant"], KEY.arn, "things")
    bench.authorizer.require(caller, dax_needs(Method.TRANSACT_GET_ITEMS, "*"))
    bench.authorizer.require(caller, lambda_needs("CreateEventSourceMapping", REGION, {"FunctionName": "f"}, {}))
    scaling = {"ScalableDimension": "dynamodb:table:ReadCapacityUnits"}
    ScalingCall(cluster, caller, REGION, "PutScalingPolicy", scaling).require(THINGS)
    authorize_kms(cluster, caller, "ReEncrypt", SourceKeyId="alias/main", DestinationKeyId=KEY.id)
    authorize_kms(cluster, caller, "Encrypt", KeyId=KEY.id, EncryptionContext={"key": "v"})
    for operation in ("PutKeyPolicy", "EnableKeyRotation", "ScheduleKeyDeletion"):
        authorize_kms(cluster, caller, operation, KeyId=KEY.id)
    tags = {"Tags.member.1.Key": "a", "Tags.member.1.Value": "b", "TransitiveTagKeys.member.1": "a"}
    Sts(peer.gate, peer.clock.wall_ms).response("AssumeRole", urlencode(ASSUME | tags).encode(), caller, REGION, "")


def test_policy_that_uses_an_unsupported_condition_key_gets_a_warning(bench, cluster, peer, tmp_path) -> None:
    probe, linked = Probe(), SignedPeer(tmp_path, link="office")
    peer.reload(WITH_TAGS)
    session = role_credentials(peer.access.accounts, "reader", "night", peer.clock.wall_ms() + 60_000)
    for caller in (caller_of(peer), caller_of(linked, session)):
        send_requests_with_every_key(bench, cluster, peer, probe.attached_to(caller))
    for key, name in [*NAMES.items(), ("ec2:region", "ec2:region"), ("kms:resourcealias", "kms:resourcealias")]:
        for statement in (deny(Null={name: "true"}), deny(resource=f"{THINGS}/${{{name}}}")):
            warning = parse_policy(document(statement), "identity", "p").warning()
            assert warning.rpartition(": ")[2] == ("" if key in probe.seen else name)


def test_grants_exports_and_roles_have_the_condition_keys_that_aws_sets(bench, cluster, peer) -> None:
    probe = Probe()
    peer.reload(WITH_TAGS)
    send_requests_with_every_key(bench, cluster, peer, probe.attached_to(caller_of(peer)))
    expected = {
        "kms:granteeprincipal": {f"dynamodb.{REGION}.amazonaws.com"},
        "kms:retiringprincipal": {f"dynamodb.{REGION}.amazonaws.com"},
        "kms:grantconstrainttype": {"EncryptionContextSubset"},
        "s3:x-amz-server-side-encryption": {"aws:kms"},
        "s3:x-amz-server-side-encryption-aws-kms-key-id": {KEY.arn},
        "iam:resourcetag/key": {"v"},
    }
    assert {key: probe.seen.get(key) for key in expected} == expected
    assert {"Decrypt", "RetireGrant"} < probe.seen["kms:grantoperations"]


def test_iam_condition_keys_include_token_issue_time_mfa_and_user_agent(bench, peer) -> None:
    session = role_credentials(peer.access.accounts, "reader", "night", 1 << 50, issued_ms=86_400_000)
    for credentials, issued, has_mfa in ((ALICE, None, None), (session, {"1970-01-02T00:00:00Z"}, {"false"})):
        probe = Probe()
        assert not auth_error(bench, probe.attached_to(caller_of(peer, credentials)), "DescribeLimits", {})
        assert (probe.seen.get("aws:tokenissuetime"), probe.seen.get("aws:multifactorauthpresent")) == (issued, has_mfa)
        assert (probe.seen["aws:useragent"], probe.seen["aws:resourceaccount"]) == ({"Boto3/1.0"}, {"000000000000"})


def test_user_agent_condition_key_is_set_per_request_not_per_connection(peer) -> None:
    for agent in ("one", "one", "two", "two", "", "one"):
        assert peer.error(signed(headers=GET_ITEM | ({"User-Agent": agent} if agent else {}))) == ""
        assert peer.caller.context.get("aws:useragent") == ((agent,) if agent else None)
    assert peer.connection.authenticator.fast_request(signed(headers=GET_ITEM | {"User-Agent": "one"})) is not None


def test_user_agent_of_a_grpc_client_is_available_to_iam_conditions(peer) -> None:
    now_ms, host = peer.clock.wall_ms(), {"Host": "db.test"}
    headers = sign(ALICE, "POST", CLIENT_SESSION, host, b"", region=REGION, service="dynamodb", now_ms=now_ms)
    metadata = {name.lower(): value for name, value in headers.items()}
    metadata |= {"x-trizone-host": "db.test", "user-agent": "grpc-python"}
    context: Any = SimpleNamespace(invocation_metadata=metadata.items, peer_host=str)
    assert peer.gate.caller_of(log_in(peer.gate, context)).context["aws:useragent"] == ("grpc-python",)


@pytest.mark.parametrize(
    ("operation", "given", "action"),
    [
        ("GetItem", GET, "kms:Decrypt"),
        ("ExportTableToPointInTime", EXPORT, "s3:PutObject"),
        (
            "EnableKinesisStreamingDestination",
            {"TableName": "things", "StreamArn": "arn:aws:kinesis:r:1:s"},
            "kinesis:*",
        ),
    ],
)
def test_aws_called_via_is_set_only_for_kms_s3_and_kinesis_calls(
    bench, operation: str, given: Json, action: str
) -> None:
    change_table(bench, key_arn=KEY.arn)
    via = {"ForAnyValue_StringEquals": {"aws:CalledVia": "dynamodb.amazonaws.com"}, "Bool": {"aws:ViaAWSService": True}}
    assert not auth_error(bench, user(allow(), deny("dynamodb:*", **via)), operation, given)
    assert "explicit deny" in auth_error(bench, user(allow(), deny(action, **via)), operation, given)


def test_export_checks_aws_resource_account_against_the_s3_bucket_owner(bench) -> None:
    caller = user(allow(), deny(StringNotEquals={"aws:ResourceAccount": "000000000000"}))
    assert not auth_error(bench, caller, "ExportTableToPointInTime", EXPORT)
    assert "s3:PutObject" in auth_error(bench, caller, "ExportTableToPointInTime", EXPORT | {"S3BucketOwner": "1" * 12})


@pytest.mark.parametrize(
    ("operation", "given", "key", "value"),
    [
        ("ScheduleKeyDeletion", {"PendingWindowInDays": 7}, "kms:ScheduleKeyDeletionPendingWindowInDays", "7"),
        ("ScheduleKeyDeletion", {}, "kms:ScheduleKeyDeletionPendingWindowInDays", "30"),
        ("DisableKey", {}, "kms:ResourceAliases", "alias/main"),
        ("Encrypt", {"KeyId": f"arn:aws:kms:{REGION}:000000000000:alias/main"}, "kms:RequestAlias", "alias/main"),
        ("ReEncrypt", {"SourceKeyId": "alias/main", "DestinationKeyId": KEY.id}, "kms:ReEncryptOnSameKey", "true"),
        ("PutKeyPolicy", {"BypassPolicyLockoutSafetyCheck": True}, "kms:BypassPolicyLockoutSafetyCheck", "true"),
    ],
)
def test_kms_requests_supply_the_kms_condition_keys_for_policy_evaluation(
    cluster, operation: str, given: Json, key: str, value: str
) -> None:
    request = {"KeyId": KEY.id} | given
    authorize_kms(cluster, user(allow(StringEquals={key: value})), operation, **request)
    with refused(message_part="explicit deny"):
        authorize_kms(cluster, user(allow(), deny(StringEquals={key: value})), operation, **request)


def with_policy(statement: Json) -> str:
    return f"{ACCESS}policies: {json.dumps({'extra': document(statement)})}\n"


@pytest.mark.parametrize("condition", [BY_ALIAS, {"StringEquals": {"aws:ResourceTag/team": "red"}}])
def test_policy_can_deny_table_access_by_kms_key_alias_or_tag(bench, cluster, peer, condition: Json) -> None:
    change_table(bench, key_arn=KEY.arn)
    follower, caller = LabelFollower(cluster, peer.access), user(allow(), deny("kms:*", **condition))
    asyncio.run(follower.refresh())
    assert not auth_error(bench, user(allow(), deny("dynamodb:*", **condition)), "GetItem", GET)
    assert cluster.jobs.consistent_queries == 1
    assert "being loaded" in auth_error(bench, caller, "GetItem", GET)
    asyncio.run(follower.refresh())
    assert "explicit deny" in auth_error(bench, caller, "GetItem", GET)

    cluster.jobs.is_down = True
    for seconds, outcome in ((AGE_S_MAX - 1, "explicit deny"), (1, "being loaded")):
        bench.clock.advance(seconds)
        asyncio.run(follower.refresh())
        assert outcome in auth_error(bench, caller, "GetItem", GET)


def test_removing_a_kms_alias_invalidates_cached_authorization_decisions(bench, cluster, peer) -> None:
    change_table(bench, key_arn=KEY.arn)
    peer.reload(with_policy(allow("kms:*", **BY_ALIAS)))
    follower, statements = LabelFollower(cluster, peer.access), (allow("dynamodb:*"), allow("kms:*", **BY_ALIAS))
    version = peer.gate.version
    for _ in range(2):
        asyncio.run(follower.refresh())
        assert (auth_error(bench, user(*statements), "GetItem", GET), peer.gate.version) == ("", version)
    cluster.jobs.jobs.pop()
    asyncio.run(follower.refresh())
    assert "kms:Decrypt" in auth_error(bench, user(*statements), "GetItem", GET)
    assert peer.gate.version is not version


def test_kms_alias_condition_is_ignored_with_a_warning_when_kms_is_external(bench, cluster, peer) -> None:
    change_table(bench, key_arn=KEY.arn)
    peer.reload(with_policy(deny("kms:*", **BY_ALIAS)))
    cluster.settings.kms = SimpleNamespace(endpoint="set")
    asyncio.run(LabelFollower(cluster, peer.access).refresh())
    assert not auth_error(bench, user(allow(), deny("kms:*", **BY_ALIAS)), "GetItem", GET)
    assert "kms:ResourceAliases" in bench.authorizer.warnings.current()[0]


def logged(entries: list[Any]) -> list[str]:
    return [entry["reason"] for entry in entries if entry["event"] == "policy_warning"]


def test_unsupported_condition_key_logs_a_warning_when_a_policy_file_is_loaded(peer, tmp_path) -> None:
    (tmp_path / "link.json").write_text(json.dumps(document(IN_A_VPC | {"Principal": "*"})))
    link = PrivateLink(name="a", host="127.0.0.1", http_port=1, client_ca_file="c", policy_file=f"{tmp_path}/link.json")
    with capture_logs() as entries:
        peer.reload(with_policy(IN_A_VPC).replace("sts:ExternalId", "aws:PrincipalOrgID"))
        started = AccessFiles(str(peer.file), [link])
    assert logged(entries) == peer.access.warnings + started.warnings
    assert [(warning.split()[1], warning.split()[-1]) for warning in started.warnings] == [
        ("extra", "aws:SourceVpc"),
        ("roles.reader.trust_policy", "aws:PrincipalOrgID"),
        (link.policy_file, "aws:SourceVpc"),
    ]
    peer.reload(ACCESS)
    assert peer.access.warnings == []


def test_submitting_a_policy_with_an_unsupported_condition_key_logs_a_warning(bench, peer) -> None:
    policy = stored_policy(IN_A_VPC)["Policy"]
    with capture_logs() as entries:
        assert not auth_error(bench, user(allow()), "PutResourcePolicy", {"ResourceArn": THINGS, "Policy": policy})
        assert not auth_error(bench, user(allow()), "CreateTable", {"TableName": "new", "ResourcePolicy": policy})
        # A session with a harmless policy does not end the others, so their warning stays.
        for statement in (IN_A_VPC, allow()) * 2:
            form = urlencode(ASSUME | {"Policy": json.dumps(document(statement))}).encode()
            assert peer.round_trip(signed(ALICE, form, FORM, "sts"))[0] == 200
    assert [warning.split()[-1] for warning in logged(entries)] == ["aws:SourceVpc"] * 3
    assert peer.gate.warnings.current() + bench.authorizer.warnings.current() == logged(entries)[2:]

    change_table(bench, ResourcePolicy=stored_policy(IN_A_VPC))
    (warning,) = resource_policy_warnings(bench.copy)
    assert (warning.split()[4], warning.split()[-1]) == (THINGS, "aws:SourceVpc")


FOR_THE_ACCOUNT = json.loads(default_policy())["Statement"][0]
FOR_ALICE = FOR_THE_ACCOUNT | {"Principal": {"AWS": "arn:aws:iam::000000000000:user/alice"}}
NO_DECRYPT = FOR_ALICE | {"Effect": "Deny", "Action": "kms:Decrypt"}


def key_policy(*statements: object) -> str:
    return json.dumps({"Statement": statements})


@pytest.mark.parametrize("operation", ["CreateKey", "PutKeyPolicy"])
@pytest.mark.parametrize(
    "statements",
    [
        (FOR_THE_ACCOUNT, NO_DECRYPT),
        (FOR_THE_ACCOUNT, NO_DECRYPT | {"Condition": {"Bool": {"aws:SecureTransport": "false"}}}),
        (FOR_THE_ACCOUNT, NO_DECRYPT | {"Effect": "deny"}),
        (FOR_THE_ACCOUNT, 7),
        (FOR_ALICE,),
        (FOR_THE_ACCOUNT | {"Action": "kms:Describe*"},),
        (FOR_THE_ACCOUNT | {"Resource": "arn:aws:kms:*:*:key/other"},),
        (FOR_THE_ACCOUNT | {"Principal": {"AWS": "111111111111"}},),
        (FOR_THE_ACCOUNT | {"Condition": {"StringEquals": {"kms:ViaService": "s3.amazonaws.com"}}},),
    ],
)
def test_key_policy_that_restricts_access_is_refused(cluster, operation: str, statements: tuple[object]) -> None:
    with pytest.raises(KmsRefused, match="cannot enforce this key policy"):
        authorize_kms(cluster, user(allow()), operation, KeyId=KEY.id, Policy=key_policy(*statements))


def test_key_policy_that_only_adds_grants_is_accepted_with_a_warning(bench, cluster) -> None:
    conditional = FOR_ALICE | {"Condition": {"StringEquals": {"kms:GranteePrincipal": "a"}}}
    for policy, warnings in ((key_policy(FOR_THE_ACCOUNT, FOR_ALICE, conditional), 1), (default_policy(), 0)):
        request = {"KeyId": KEY.id, "Policy": policy}
        authorize_kms(cluster, user(allow()), "PutKeyPolicy", **request)
        asyncio.run(permissions.apply_change(cluster, user(), "PutKeyPolicy", request, {}))
        assert len(bench.authorizer.warnings.current()) == warnings


def test_stored_key_policy_denies_the_actions_that_it_restricts_until_it_is_replaced(bench, cluster, peer) -> None:
    change_table(bench, key_arn=KEY.arn)
    stored, caller = cluster.jobs.jobs[0].spec, user(allow())
    stored["policy"] = key_policy(FOR_THE_ACCOUNT, NO_DECRYPT)
    authorize_kms(cluster, caller, "Encrypt", KeyId="alias/main")
    with pytest.raises(KmsRefused, match="restricts kms:Decrypt"):
        authorize_kms(cluster, caller, "Decrypt", KeyId="alias/main")
    follower = LabelFollower(cluster, peer.access)
    assert "being loaded" in auth_error(bench, caller, "GetItem", GET)
    asyncio.run(follower.refresh())
    assert "restricts kms:Decrypt" in auth_error(bench, caller, "GetItem", GET)
    assert KEY.arn in bench.authorizer.warnings.current()[0]
    stored["policy"] = default_policy()
    asyncio.run(follower.refresh())
    assert (auth_error(bench, caller, "GetItem", GET), bench.authorizer.warnings.current()) == ("", [])


def test_new_router_serves_a_table_with_a_kms_key_while_the_keys_partition_has_no_leader(bench, cluster, peer) -> None:
    change_table(bench, key_arn=KEY.arn)
    cluster.jobs.has_leader = False
    asyncio.run(LabelFollower(cluster, peer.access).refresh())
    assert auth_error(bench, user(allow()), "GetItem", GET) == ""


def test_only_root_can_replace_a_stored_key_policy_that_denies_everything(cluster) -> None:
    cluster.jobs.jobs[0].spec["policy"] = key_policy(NO_DECRYPT | {"Action": "kms:*"})
    request, caller = {"KeyId": KEY.id, "Policy": default_policy()}, user(allow())
    with pytest.raises(KmsRefused, match="restricts kms:PutKeyPolicy"):
        authorize_kms(cluster, caller, "PutKeyPolicy", **request)
    root = replace(caller, principal=ROOT)
    authorize_kms(cluster, root, "PutKeyPolicy", **request)


def test_oldest_policy_warning_is_dropped_when_the_list_is_full() -> None:
    warnings = PolicyWarnings()
    for number in range(WARNINGS_MAX + 1):
        warnings.report(str(number), str(number))
    assert warnings.current() == [str(number + 1) for number in range(WARNINGS_MAX)]
