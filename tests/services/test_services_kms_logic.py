"""The pure parts of the built-in KMS: key states, rotation, ciphertexts, requests and pages."""

import os
from base64 import b64encode

import orjson
import pytest
from refusals import refusal

from services.jobs.json_endpoint import parse_body
from services.kms import ciphertexts, key_requests, names
from services.kms.external import is_key_error
from services.kms.keys import DELETED, ON_DEMAND_ROTATIONS_MAX, ROTATIONS_LISTED_MAX, Key
from services.kms.pages import page_of
from services.kms.port import DataKey, KmsRefused

pytestmark = pytest.mark.unit

KEY_ID = "1234abcd-12ab-44cd-96ef-1234567890ab"
KEY = Key(region="us-east-1", id=KEY_ID, secret_id=KEY_ID, wrapped_secret="c2VjcmV0")
ROTATING = KEY.with_rotation_every(90, now_ms=0, day_ms=1)
SECRET = bytes(range(32))


def test_automatic_key_rotation_happens_once_per_period() -> None:
    assert ROTATING.at(now_ms=89, day_ms=1) == ROTATING
    late = ROTATING.at(200, day_ms=1)
    assert (late.generation, late.rotations, late.next_rotation_ms) == (2, ((90, "AUTOMATIC"), (180, "AUTOMATIC")), 270)
    assert ROTATING.at(90, day_ms=1).at(100, day_ms=1).at(200, day_ms=1) == late
    assert late.with_rotation_every(90, now_ms=200, day_ms=1) == late
    assert late.with_rotation_every(0, now_ms=200, day_ms=1).at(10_000, day_ms=1).generation == 2


def test_key_rotation_history_lists_only_the_most_recent_rotations() -> None:
    key = ROTATING.at(90 * 10**9, day_ms=1)
    assert (key.generation, len(key.rotations), key.rotations[-1][0]) == (10**9, ROTATIONS_LISTED_MAX, 90 * 10**9)


def test_disabled_key_postpones_its_rotation_until_it_is_enabled_again() -> None:
    disabled = ROTATING.disabled().at(1000, day_ms=1)
    assert disabled.generation == 0
    assert disabled.enabled(1000).at(1000, day_ms=1).rotations == ((1000, "AUTOMATIC"),)


def test_on_demand_rotations_have_a_quota_and_do_not_shift_the_automatic_schedule() -> None:
    key = ROTATING
    for _ in range(ON_DEMAND_ROTATIONS_MAX):
        key = key.rotated_on_demand(now_ms=5)
    assert (key.generation, key.next_rotation_ms) == (ON_DEMAND_ROTATIONS_MAX, 90)
    with pytest.raises(KmsRefused, match="LimitExceededException"):
        key.rotated_on_demand(now_ms=5)


def test_key_material_is_not_erased_before_the_scheduled_deletion_date() -> None:
    pending = KEY.with_deletion_at(100)
    assert pending.erased_if_due(99) == pending
    assert pending.with_deletion_cancelled().erased_if_due(100) == KEY.disabled()
    assert (pending.erased_if_due(100).state, pending.erased_if_due(100).wrapped_secret) == (DELETED, "")


def test_repr_of_a_kms_key_or_data_key_hides_the_secret() -> None:
    assert KEY.wrapped_secret not in repr(KEY)
    assert "hidden" not in repr(DataKey("arn", b"hidden", b""))


def test_every_byte_of_a_ciphertext_and_its_context_are_authenticated() -> None:
    context = {"a": "1", "b": "2"}
    ciphertext = ciphertexts.encrypt(SECRET, ciphertexts.Material(KEY_ID, 3), b"plain", context, os.urandom)
    assert ciphertexts.decrypt(SECRET, ciphertext, {"b": "2", "a": "1"}) == b"plain"
    flipped = [ciphertext[:i] + bytes([byte ^ 1]) + ciphertext[i + 1 :] for i, byte in enumerate(ciphertext)]
    cut_short = [ciphertext[:i] for i in range(len(ciphertext))]
    attempts = [(damaged, context) for damaged in flipped + cut_short] + [(ciphertext, {"a": "1b2"}), (ciphertext, {})]
    for attempt in attempts:
        with pytest.raises(KmsRefused, match="InvalidCiphertextException"):
            ciphertexts.decrypt(SECRET, *attempt)


@pytest.mark.parametrize(
    ("reference", "message"),
    [
        ("../x", "NotFoundException: Invalid keyId '../x'"),
        ("arn:aws:s3:::bucket", "InvalidArnException"),
        (names.key_arn("eu-west-1", KEY_ID), "NotFoundException: Invalid arn eu-west-1"),
        (KEY.arn.replace("000000000000", "111111111111"), "does not exist"),
    ],
)
def test_kms_key_id_is_rejected_if_malformed_or_from_another_region_or_account(reference: str, message: str) -> None:
    with pytest.raises(KmsRefused, match=message):
        names.local_name("us-east-1", reference)


def test_aws_managed_key_id_differs_by_cluster_and_region() -> None:
    assert len({names.managed_key_id(cluster, region) for cluster in "ab" for region in "xy"}) == 4


def test_encrypt_accepts_at_most_4096_bytes_of_plaintext() -> None:
    def parse(size: int) -> dict:
        return parse_body("kms", "Encrypt", orjson.dumps({"KeyId": "k", "Plaintext": b64encode(b"x" * size).decode()}))

    assert parse(4096)["Plaintext"] == b"x" * 4096
    assert refusal(parse, 4097).message == (
        "1 validation error detected: Value at 'plaintext' failed to satisfy constraint: "
        "Member must have length less than or equal to 4096"
    )


@pytest.mark.parametrize(
    ("body", "message"),
    [
        (b"null", "must be a JSON object"),
        (b"{", "must be a JSON object"),
        (b'{"KeyId": 5, "Plaintext": "eA=="}', "SerializationException"),
        ('{"KeyId": "k", "Plaintext": "éééé"}'.encode(), "SerializationException"),
        (b'{"KeyId": "k", "Plaintext": "eA==", "EncryptionContext": {"a": null}}', "must not be null"),
        (b'{"Plaintext": "eA=="}', "Value null at 'keyId'"),
    ],
)
def test_a_malformed_request_is_refused_with_the_cause(body: bytes, message: str) -> None:
    assert message in str(refusal(parse_body, "kms", "Encrypt", body))


@pytest.mark.parametrize(
    "keys", [["a", "a"], ["AWS:x"], ["line\n"], [str(number) for number in range(key_requests.TAGS_MAX)]]
)
def test_bad_tags_are_refused(keys: list[str]) -> None:
    with pytest.raises(KmsRefused, match="TagException"):
        key_requests.merged_tags({"present": ""}, [{"TagKey": key, "TagValue": ""} for key in keys])


def test_pagination_continues_after_the_last_listed_item_is_deleted() -> None:
    first = page_of({"Limit": 2}, "Names", {name: name for name in "a界b語"})
    assert (first["Names"], first["Truncated"]) == (["a", "b"], True)
    second = page_of({"Limit": 1, "Marker": first["NextMarker"]}, "Names", {name: name for name in "界語"})
    request = parse_body("kms", "ListKeys", orjson.dumps({"Marker": second["NextMarker"]}))
    assert page_of(request, "Names", {name: name for name in "界語"}) == {"Names": ["語"], "Truncated": False}
    with pytest.raises(KmsRefused, match="InvalidMarkerException"):
        page_of({"Marker": "x"}, "Names", {})


def test_key_policy_denial_marks_a_kms_key_unusable_but_iam_denial_does_not() -> None:
    assert is_key_error(400, "AccessDeniedException", "because no resource-based policy allows kms:Decrypt")
    assert not is_key_error(400, "AccessDeniedException", "because no identity-based policy allows kms:Decrypt")


def test_a_key_that_is_pending_deletion_cannot_be_changed() -> None:
    pending = KEY.with_deletion_at(1)
    for change in (
        Key.disabled,
        lambda key: key.enabled(0),
        lambda key: key.with_tags({}),
        lambda key: key.with_description(""),
        lambda key: key.with_deletion_at(2),
        lambda key: key.rotated_on_demand(0),
        lambda key: key.with_rotation_every(90, now_ms=0, day_ms=1),
    ):
        with pytest.raises(KmsRefused, match="KMSInvalidStateException"):
            change(pending)
