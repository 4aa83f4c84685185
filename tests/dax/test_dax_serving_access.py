"""Signatures and `dax:` permissions on the connections of a cluster with an access file."""

import json
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from dax_port import Port, dax_port
from refusals import refusal

from access.sessions import role_credentials
from access.signing import Credentials
from dax.protocol.limits import UNAUTHENTICATED_BYTES_MAX
from dax.protocol.session import Authorization
from dax.serving.limits import Timeouts
from dax.serving.permissions import AUTHORIZATION_S
from dax.serving.signatures import EMPTY_BODY_HASH, read_signature
from testbed.harness import dax_raw as raw

ALICE = Credentials("ALICE", "a" * 20)
ARN = "arn:aws:dax:us-east-1:000000000000:cache/trizone"
HIT, MISS = raw.get_item("table", b"key"), raw.get_item("table", b"other")
CACHED = {0: b"cached"}
NOW_MS = 1_800_000_000_000


def access_text(*, secret: str = ALICE.secret, role: str = "cache", deny: str = "dax:Scan", **statement: Any) -> str:
    """Alice and one role, which may both get items through the cache."""
    allow = {"Effect": "Allow", "Action": "dax:GetItem", "Resource": ARN, **statement}
    trust = {"Effect": "Allow", "Principal": {"Service": "dax.amazonaws.com"}, "Action": "sts:AssumeRole"}
    return json.dumps(
        {
            "session_secret": "s" * 32,
            "policies": {
                "get": {
                    "Version": "2012-10-17",
                    "Statement": [allow, {"Effect": "Deny", "Action": deny, "Resource": "*"}],
                }
            },
            "users": {"alice": {"access_keys": [{"id": "ALICE", "secret": secret}], "policies": ["get"]}},
            "roles": {role: {"trust_policy": {"Version": "2012-10-17", "Statement": [trust]}, "policies": ["get"]}},
        }
    )


@pytest.fixture
def access_file(tmp_path: Path) -> Path:
    (tmp_path / "access.yaml").write_text(access_text())
    return tmp_path / "access.yaml"


@pytest.fixture
def port(access_file: Path) -> Iterator[Port]:
    with dax_port(access_file) as started:
        yield started


def reload(port: Port, access_file: Path, text: str) -> None:
    access_file.write_text(text)
    assert [port.access.poll(), port.access.poll()] == [False, True]
    port.on_loop(port.access.changed)


def client_with_hits(port: Port, credentials: Credentials = ALICE) -> raw.RawClient:
    client = port.connect(raw.hello() + raw.authorization(credentials))
    assert client.call(MISS)["table"] == "table"
    assert client.call(HIT) == CACHED
    return client


@pytest.mark.unit
def test_signature_captured_from_the_python_client_is_accepted() -> None:
    to_sign = (
        b"AWS4-HMAC-SHA256\n20261218T212352Z\n20261218/us-east-1/dax/aws4_request\n"
        b"81f59bb048314eaeec3cd3e440fd515e01c01b047c12959a42a9fc65626ecd12"
    )
    given = "9fdf64be164ea371309432de3d3c5b2e8206e5f98630d2fe84a8278646da9982"
    signature = read_signature(Authorization("AKIDEXAMPLE", given, to_sign, None, ""), 1_797_629_032_000)
    signature.check("secret", EMPTY_BODY_HASH)


@pytest.mark.unit
@pytest.mark.parametrize(
    ("options", "problem"),
    [
        ({"host": "https://dax.amazonaws.com"}, ""),
        ({"now_ms": NOW_MS - 300_000}, ""),
        ({"now_ms": NOW_MS + 300_000}, ""),
        ({"now_ms": NOW_MS - 301_000}, r"Signature expired.* - 5 min"),
        ({"now_ms": NOW_MS + 301_000}, r"Signature not yet current.* \+ 5 min"),
        ({"host": "dynamodb.us-east-1.amazonaws.com"}, "not that of a connection to dax.amazonaws.com"),
        ({"service": "dynamodb"}, "scoped to correct service: 'dax'"),
        ({"region": "*system"}, "valid region"),
        ({"region": "a/b"}, "not in the format"),
        ({"region": "a\nb"}, "not in the format"),
    ],
)
def test_signature_must_be_within_5_minutes_and_for_the_dax_host_and_service(
    options: dict[str, Any], problem: str
) -> None:
    key, given, to_sign, token, _ = raw.signed_arguments(ALICE, **{"now_ms": NOW_MS, **options})
    authorization = Authorization(key, given, to_sign, token, "")
    if problem:
        assert re.search(problem, refusal(read_signature, authorization, NOW_MS).message)
    else:
        read_signature(authorization, NOW_MS).check(ALICE.secret, EMPTY_BODY_HASH)


@pytest.mark.integration
@pytest.mark.parametrize(
    ("credentials", "name"),
    [
        (None, "MissingAuthenticationTokenException"),
        (Credentials("ALICE", "wrong"), "InvalidSignatureException"),
        (Credentials("NOBODY", ALICE.secret), "UnrecognizedClientException"),
        (Credentials("ALICE", ALICE.secret, "token"), "UnrecognizedClientException"),
    ],
)
def test_requests_are_refused_until_the_client_sends_valid_credentials(
    port: Port, credentials: Credentials | None, name: str
) -> None:
    with port.connect(raw.hello() + (raw.authorization(credentials) if credentials else b"")) as client:
        for request in (HIT, HIT, raw.request(raw.ENDPOINTS)):
            failure = client.call(request)
            assert (failure.codes, failure.name) == (raw.AUTHORIZE_AGAIN, name)
        assert client.call(raw.authorization(ALICE) + MISS)["caller"].endswith("user/alice")


@pytest.mark.integration
def test_failed_reauthentication_revokes_the_earlier_authentication_of_the_connection(port: Port) -> None:
    with client_with_hits(port) as client:
        client.call(raw.authorization(Credentials("ALICE", "wrong")) + MISS)
        assert client.call(HIT).codes == raw.AUTHORIZE_AGAIN


@pytest.mark.integration
@pytest.mark.slow
def test_unauthenticated_connection_has_a_timeout_and_a_size_limit(access_file: Path) -> None:
    large = raw.put_item("table", b"key", 2, bytes(UNAUTHENTICATED_BYTES_MAX))
    with (
        dax_port(access_file, timeouts=Timeouts(authentication_s=1.5)) as port,
        client_with_hits(port) as alice,
    ):
        with port.connect(raw.hello() + raw.authorization(Credentials("ALICE", "wrong"))) as client:
            assert (client.call(large).name, client.read_to_end()) == ("InvalidSignatureException", b"")
        with port.connect(raw.hello()) as client:
            assert client.read_to_end() == b""
        assert alice.call(large).name == "AccessDeniedException"
        assert alice.call(HIT) == CACHED


@pytest.mark.integration
def test_request_is_denied_without_a_dax_permission_on_the_cluster_arn(port: Port) -> None:
    with client_with_hits(port) as client:
        assert f"dax:PutItem on resource: {ARN} because" in client.call(raw.put_item("table", b"key", 1)).message
        assert "arn:aws:dax:eu-west-1:" in client.call(raw.authorization(ALICE, region="eu-west-1") + HIT).message


def transact_write(*operations: int) -> bytes:
    tables, keys, nulls = ([value] * len(operations) for value in (b"table", b"key", None))
    items = [raw.items(1) if operation == 2 else None for operation in operations]
    return raw.request(
        raw.TRANSACT_WRITE_ITEMS, operations, tables, keys, items, None, [1] * len(keys), nulls, nulls, None
    )


REQUESTS = {
    "endpoints": raw.request(raw.ENDPOINTS),
    "schema": raw.request(raw.DEFINE_KEY_SCHEMA, b"table"),
    "list": raw.request(raw.DEFINE_ATTRIBUTE_LIST, 2),
    "new-list": raw.request(raw.DEFINE_ATTRIBUTE_LIST_ID, ["a"]),
    "put": raw.put_item("table", b"key", 1),
    "transact-get": raw.request(raw.TRANSACT_GET_ITEMS, [b"table"], [b"key"], [None], None),
    "transact-put": transact_write(2),
    "transact-put-delete": transact_write(2, 7),
    "transact-check": transact_write(12),
}
IN_TRANSACTION = {"StringEquals": {"dax:EnclosingOperation": "TransactWriteItems"}}


@pytest.mark.integration
@pytest.mark.parametrize(
    ("policy", "allowed"),
    [
        ({"Action": "dynamodb:*", "Resource": "*"}, ""),
        ({"Action": "dax:Endpoints"}, "endpoints"),
        ({"Action": "dax:GetItem"}, "endpoints schema list transact-get"),
        ({"Action": "dax:GetItem", "deny": "dax:Define*"}, "endpoints transact-get"),
        ({"Action": "dax:ConditionCheckItem"}, "endpoints schema list transact-check"),
        ({"Action": "dax:PutItem", "Condition": IN_TRANSACTION}, "endpoints schema list new-list transact-put"),
        ({"Action": "dax:*", "deny": "dax:DeleteItem"}, " ".join(REQUESTS).replace("transact-put-delete", "")),
    ],
)
def test_dax_iam_policies_allow_the_same_requests_as_on_aws(
    access_file: Path, policy: dict[str, Any], allowed: str
) -> None:
    access_file.write_text(access_text(**policy))
    with dax_port(access_file) as port, port.connect(raw.hello() + raw.authorization(ALICE)) as client:
        for name, request in [*REQUESTS.items()] * 2:
            error = getattr(client.call(request), "name", None)
            assert error == (None if name in allowed.split() else "AccessDeniedException"), name


@pytest.mark.integration
@pytest.mark.parametrize(
    ("text", "name"),
    [
        pytest.param(access_text(secret="b" * 20), "UnrecognizedClientException", id="replaced key"),
        pytest.param(access_text(Action="dax:Query"), "AccessDeniedException", id="removed permission"),
    ],
)
def test_cache_hits_are_refused_after_the_access_key_or_permission_is_revoked(
    port: Port, access_file: Path, text: str, name: str
) -> None:
    with client_with_hits(port) as client:
        reload(port, access_file, text)
        assert client.call(HIT).name == name


@pytest.mark.integration
def test_cache_hits_are_refused_after_the_connection_authentication_expires(port: Port) -> None:
    with client_with_hits(port) as client:
        port.clock.advance(AUTHORIZATION_S - 1)
        assert client.call(HIT) == CACHED
        port.clock.advance(1)
        assert client.call(HIT).codes == raw.AUTHORIZE_AGAIN
        assert client.call(raw.authorization(ALICE, now_ms=port.clock.wall_ms()) + MISS)["table"] == "table"


@pytest.mark.integration
def test_cache_hits_are_refused_after_the_session_token_expires(port: Port) -> None:
    session = role_credentials(port.access.accounts, "cache", "test", port.clock.wall_ms() + 10_000)
    with client_with_hits(port, session) as client:
        port.clock.advance(10)
        assert client.call(HIT).name == "ExpiredTokenException"


@pytest.mark.integration
def test_policy_conditions_can_test_the_user_agent_and_mfa_status(port: Port, access_file: Path) -> None:
    condition = {"StringLike": {"aws:UserAgent": "Dax*"}, "Bool": {"aws:MultiFactorAuthPresent": "false"}}
    reload(port, access_file, access_text(Condition=condition))
    session = role_credentials(port.access.accounts, "cache", "test", port.clock.wall_ms() + 10_000)
    client_with_hits(port, session).close()
    with port.connect(raw.hello() + raw.authorization(ALICE)) as client:
        assert client.call(HIT).name == "AccessDeniedException"


@pytest.mark.integration
def test_cached_reads_are_denied_once_a_time_limited_policy_expires(port: Port, access_file: Path) -> None:
    end_s = port.clock.wall_ms() // 1000 + 10
    reload(port, access_file, access_text(Condition={"NumericLessThan": {"aws:EpochTime": end_s}}))
    with client_with_hits(port) as client:
        port.clock.advance(11)
        assert client.call(HIT).name == "AccessDeniedException"


@pytest.mark.integration
def test_tables_are_accessed_with_the_dax_service_role_which_must_exist(access_file: Path) -> None:
    with dax_port(access_file, role="cache") as port, client_with_hits(port) as client:
        assert client.call(MISS)["caller"].endswith(":assumed-role/cache/DAX")
        reload(port, access_file, access_text(role="renamed"))
        assert client.call(HIT).message == "The DAX cluster's role cache (dax.role) is not in the access file"
