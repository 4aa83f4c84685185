"""The built-in KMS through boto3, and the contract that it shares with an external KMS (moto on loopback)."""

import asyncio
import json
import os
import socket
import subprocess
import sys
import threading
import time
from base64 import b64decode
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any

import pytest
from inside_cluster import worker_view
from refusals import refused

from access.callers import UNRESTRICTED
from dynamo.requests.encryption import specification_of
from runtime.clock import SkewedClock
from runtime.root_key import open_root_key, version_of
from services.archive.locations import stores_of
from services.jobs.json_endpoint import BODY_BYTES_MAX
from services.jobs.table import Job
from services.kms import key_api
from services.kms.client import kms_of
from services.kms.endpoint import run_operation
from services.kms.escrow import rewrap_keys, store_in_archive
from services.kms.external import ExternalKms
from services.kms.port import AWS_MANAGED_ALIAS, DataKey, KmsRefused, KmsUnavailable
from services.kms.root import use_root_key
from services.kms.store import KeyStore
from services.kms.table_keys import new_table_key
from testbed.harness.clients import client_of
from testbed.harness.cluster import LocalCluster
from testbed.harness.waiting import wait_until
from topology.base.job_kinds import KMS_DELETION, KMS_KEY
from topology.settings.cluster import DAY_MS
from topology.settings.security import KmsSettings

pytestmark = pytest.mark.cluster

REGION = "us-east-1"
CONTEXT = {"table": "songs"}
SHORT_DAYS = KmsSettings(day_ms=10)
UNKNOWN_ARN = "arn:aws:kms:us-east-1:000000000000:key/1234abcd-12ab-44cd-96ef-1234567890ab"


@pytest.fixture(scope="module")
def cluster(make_cluster, tmp_path_factory) -> LocalCluster:
    root_key_file = tmp_path_factory.mktemp("root") / "root.key"
    return make_cluster(overrides={"security": {"root_key_file": str(root_key_file)}})


@pytest.fixture(scope="module")
def kms(cluster: LocalCluster) -> Any:
    return client_of(cluster.endpoint(), service="kms")


@pytest.fixture
def arn(kms: Any) -> str:
    return kms.create_key()["KeyMetadata"]["Arn"]


@pytest.fixture(scope="module")
def moto_endpoint() -> Iterator[str]:
    from moto.server import ThreadedMotoServer

    server = ThreadedMotoServer("127.0.0.1", 0, verbose=False)
    server.start()
    yield f"http://127.0.0.1:{server.get_host_and_port()[1]}"
    server.stop()


def archived_key_path(cluster: LocalCluster, arn: str) -> Path:
    return Path(str(stores_of(cluster.settings, cluster.data).archive), "keys", arn.rpartition("/")[2])


async def archived_data_key(cluster: LocalCluster, key_id: str) -> DataKey:
    async with worker_view(cluster) as internals:
        key = await kms_of(internals).generate_data_key(REGION, key_id, CONTEXT)
        await store_in_archive(internals, key.arn)
        return key


async def decrypted(cluster: LocalCluster, key: DataKey) -> bytes:
    async with worker_view(cluster) as internals:
        return await kms_of(internals).decrypt(key.arn, key.wrapped, CONTEXT)


def test_describing_the_aws_managed_key_stores_nothing(cluster, kms) -> None:
    key = kms.describe_key(KeyId=AWS_MANAGED_ALIAS)["KeyMetadata"]
    assert (key["KeyState"], key["KeyManager"]) == ("Enabled", "AWS")
    assert kms.list_keys()["Keys"] == [{"KeyId": key["KeyId"], "KeyArn": key["Arn"]}]
    assert [alias["TargetKeyId"] for alias in kms.list_aliases()["Aliases"]] == [key["KeyId"]]
    assert kms.get_key_rotation_status(KeyId=key["Arn"])["KeyRotationEnabled"]
    for operation in (kms.disable_key, kms.schedule_key_deletion, kms.rotate_key_on_demand):
        with refused("AccessDeniedException", "AWS managed key"):
            operation(KeyId=key["Arn"])
    with refused("AccessDeniedException"):
        kms.encrypt(KeyId=AWS_MANAGED_ALIAS, Plaintext=b"x")

    async def tables() -> dict:
        async with worker_view(cluster) as internals:
            with refused(message_part="NotFoundException"):
                await new_table_key(internals, REGION, "songs", specification_of("alias/mistyped"))
            await internals.confirm()
            return dict(internals.copy.tables.by_id)

    assert asyncio.run(tables()) == {}
    assert not Path(cluster.settings.security.root_key_file).exists()


def test_key_description_policy_and_tags_can_be_updated_and_read_back(kms) -> None:
    policy = json.dumps({"Statement": [{"Effect": "Deny", "Principal": "*", "Action": "kms:*", "Resource": "*"}]})
    created = kms.create_key(Description="one", Tags=[{"TagKey": "a", "TagValue": "1"}])["KeyMetadata"]
    key = {"KeyId": created["KeyId"]}
    assert json.loads(kms.get_key_policy(**key)["Policy"])["Id"] == "key-default-1"
    kms.put_key_policy(**key, Policy=policy)
    kms.update_key_description(**key, Description="two")
    with ThreadPoolExecutor(4) as pool:
        list(pool.map(lambda name: kms.tag_resource(**key, Tags=[{"TagKey": name, "TagValue": ""}]), "bcde"))
    kms.untag_resource(**key, TagKeys=["c"])
    assert kms.describe_key(KeyId=created["Arn"])["KeyMetadata"] == created | {"Description": "two"}
    assert (kms.get_key_policy(**key)["Policy"], kms.list_key_policies(**key)["PolicyNames"]) == (policy, ["default"])
    pages = kms.get_paginator("list_resource_tags").paginate(**key, PaginationConfig={"PageSize": 3})
    assert [[tag["TagKey"] for tag in page["Tags"]] for page in pages] == [["a", "b", "d"], ["e"]]
    with refused("MalformedPolicyDocumentException"):
        kms.put_key_policy(**key, Policy="{}")


def test_aliases_and_keys_belong_to_a_region(cluster, kms, arn) -> None:
    other, west = kms.create_key()["KeyMetadata"], client_of(cluster.endpoint(), service="kms", region="us-west-1")
    kms.create_alias(AliasName="alias/mine", TargetKeyId=arn)
    with refused("AlreadyExistsException"):
        kms.create_alias(AliasName="alias/mine", TargetKeyId=other["Arn"])
    kms.update_alias(AliasName="alias/mine", TargetKeyId=other["KeyId"])
    (alias,) = kms.list_aliases(KeyId=other["Arn"])["Aliases"]
    assert kms.describe_key(KeyId=alias["AliasArn"])["KeyMetadata"] == other
    assert (len(west.list_keys()["Keys"]), len(west.list_aliases()["Aliases"])) == (1, 1)
    for reference in ("alias/mine", other["KeyId"], other["Arn"]):
        with refused("NotFoundException"):
            west.describe_key(KeyId=reference)
    with refused("InvalidArnException"):
        kms.disable_key(KeyId="alias/mine")
    with refused("NotAuthorizedException"):
        kms.delete_alias(AliasName=AWS_MANAGED_ALIAS)
    kms.delete_alias(AliasName="alias/mine")
    with refused("NotFoundException", f"Alias {alias['AliasArn']} is not found."):
        kms.delete_alias(AliasName="alias/mine")


def test_decrypt_requires_the_same_key_and_encryption_context_as_encrypt(kms, arn) -> None:
    other = kms.create_key()["KeyMetadata"]["Arn"]
    blob = kms.encrypt(KeyId=arn, Plaintext=b"secret", EncryptionContext=CONTEXT)["CiphertextBlob"]
    assert kms.decrypt(CiphertextBlob=blob, EncryptionContext=CONTEXT)["Plaintext"] == b"secret"
    with refused("InvalidCiphertextException"):
        kms.decrypt(CiphertextBlob=blob)
    with refused("IncorrectKeyException"):
        kms.decrypt(CiphertextBlob=blob, EncryptionContext=CONTEXT, KeyId=other)
    moved = kms.re_encrypt(CiphertextBlob=blob, SourceEncryptionContext=CONTEXT, DestinationKeyId=other)
    assert (moved["SourceKeyId"], moved["KeyId"]) == (arn, other)
    assert kms.decrypt(CiphertextBlob=moved["CiphertextBlob"])["Plaintext"] == b"secret"
    data_key = kms.generate_data_key(KeyId=arn, NumberOfBytes=7)
    assert kms.decrypt(CiphertextBlob=data_key["CiphertextBlob"])["Plaintext"] == data_key["Plaintext"]
    wrapped = kms.generate_data_key_without_plaintext(KeyId=arn, KeySpec="AES_128")
    assert len(kms.decrypt(CiphertextBlob=wrapped["CiphertextBlob"])["Plaintext"]) == 16
    with refused("DryRunOperationException"):
        kms.encrypt(KeyId=arn, Plaintext=b"x", DryRun=True)


def test_aws_cli_encrypts_with_the_built_in_kms(cluster, kms, arn) -> None:
    credentials = {"AWS_ACCESS_KEY_ID": "local", "AWS_SECRET_ACCESS_KEY": "local", "AWS_EC2_METADATA_DISABLED": "true"}
    environment = credentials | {"AWS_CONFIG_FILE": os.devnull, "AWS_SHARED_CREDENTIALS_FILE": os.devnull}
    command = [Path(sys.executable).with_name("aws"), "kms", "encrypt", "--key-id", arn, "--plaintext", "secret"]
    options = ["--endpoint-url", cluster.endpoint(), "--region", REGION]
    printed = json.loads(subprocess.check_output([*command, *options], env=environment, timeout=60))
    assert kms.decrypt(CiphertextBlob=b64decode(printed["CiphertextBlob"]))["Plaintext"] == b"secret"


def test_unsupported_kms_feature_is_rejected_with_an_error_that_names_it(kms, arn) -> None:
    with refused("UnsupportedOperationException", 'KeySpec "RSA_2048" is not supported by Trizone'):
        kms.create_key(KeySpec="RSA_2048")
    with refused("UnsupportedOperationException", "MultiRegion true"):
        kms.create_key(MultiRegion=True)
    with refused("UnknownOperationException", "The KMS operation ListGrants is not supported"):
        kms.list_grants(KeyId=arn)
    with refused("ValidationException", f"at most {BODY_BYTES_MAX} bytes"):
        kms.encrypt(KeyId=arn, Plaintext=b"x", EncryptionContext={"a": "x" * BODY_BYTES_MAX})
    with refused("ValidationException", "between 7 and 30"):
        kms.schedule_key_deletion(KeyId=arn, PendingWindowInDays=6)


def test_rotation_changes_the_key_material_and_old_material_still_decrypts(cluster, kms, arn) -> None:
    async def rotate_soon() -> None:
        async with worker_view(cluster, kms=SHORT_DAYS) as internals:
            await key_api.enable_key_rotation(internals, REGION, {"KeyId": arn, "RotationPeriodInDays": 90})

    keys = [kms.generate_data_key(KeyId=arn, KeySpec="AES_256")]
    kms.rotate_key_on_demand(KeyId=arn)
    keys.append(kms.generate_data_key(KeyId=arn, KeySpec="AES_256"))
    asyncio.run(rotate_soon())
    wait_until(lambda: kms.list_key_rotations(KeyId=arn)["Rotations"][1:], timeout_s=10, what="an automatic rotation")
    assert kms.get_key_rotation_status(KeyId=arn)["RotationPeriodInDays"] == 90
    kms.disable_key_rotation(KeyId=arn)
    keys.append(kms.generate_data_key(KeyId=arn, KeySpec="AES_256"))

    listed = kms.list_key_rotations(KeyId=arn, IncludeKeyMaterial="ALL_KEY_MATERIAL")["Rotations"]
    assert [rotation.get("RotationType") for rotation in listed] == [None, "ON_DEMAND", "AUTOMATIC"]
    assert [rotation["KeyMaterialId"] for rotation in listed] == [key["KeyMaterialId"] for key in keys]
    assert len({key["KeyMaterialId"] for key in keys}) == 3
    assert all(kms.decrypt(CiphertextBlob=key["CiphertextBlob"])["Plaintext"] == key["Plaintext"] for key in keys)
    assert not kms.get_key_rotation_status(KeyId=arn)["KeyRotationEnabled"]


def test_key_deletion_waiting_period_is_not_shortened_by_a_clock_that_is_behind(cluster, kms, arn) -> None:
    async def schedule() -> float:
        async with worker_view(cluster) as internals:
            internals.clock = SkewedClock(internals.clock)
            internals.clock.skew(offset_ms=-40 * DAY_MS, rate=1)
            return (await key_api.schedule_key_deletion(internals, REGION, {"KeyId": arn}))["DeletionDate"]

    created_s = kms.describe_key(KeyId=arn)["KeyMetadata"]["CreationDate"].timestamp()
    assert round((asyncio.run(schedule()) - created_s) * 1000 / DAY_MS) == 30
    kms.cancel_key_deletion(KeyId=arn)


def test_deleted_kms_key_is_erased_from_the_archive_after_an_archive_outage(cluster, kms, arn) -> None:
    async def delete_soon() -> None:
        async with worker_view(cluster, kms=SHORT_DAYS) as internals:
            await key_api.schedule_key_deletion(internals, REGION, {"KeyId": arn})

    async def problem() -> str:
        async with worker_view(cluster) as internals:
            return (await internals.jobs.get(KMS_DELETION, KMS_DELETION)).progress.get("problem", "")

    kms.create_alias(AliasName="alias/doomed", TargetKeyId=arn)
    key, path = asyncio.run(archived_data_key(cluster, arn)), archived_key_path(cluster, arn)
    copy, archive = path.read_bytes(), path.parents[1]
    # A file in place of its directory makes the archive unavailable.
    moved = archive.rename(archive.with_name("moved"))
    archive.touch()
    asyncio.run(delete_soon())
    wait_until(lambda: asyncio.run(problem()), timeout_s=30, what="the job finds the archive unavailable")
    with refused("NotFoundException", f"Key '{arn}' does not exist"):
        kms.cancel_key_deletion(KeyId=arn)
    assert "alias/doomed" not in [alias["AliasName"] for alias in kms.list_aliases()["Aliases"]]
    assert arn not in [entry["KeyArn"] for entry in kms.list_keys()["Keys"]]

    async def is_record_deleted() -> bool:
        async with worker_view(cluster) as internals:
            return arn not in [stored.arn for stored in await KeyStore(internals).stored_keys()]

    archive.unlink()
    moved.rename(archive)
    wait_until(lambda: asyncio.run(is_record_deleted()), timeout_s=30, what="the record is deleted")
    assert not path.exists()
    path.parent.mkdir(exist_ok=True)
    path.write_bytes(copy)
    with pytest.raises(KmsRefused, match="NotFoundException"):
        asyncio.run(decrypted(cluster, key))


@pytest.mark.parametrize("is_managed", [False, True])
def test_another_cluster_can_decrypt_data_using_the_archive_and_the_root_key(
    cluster, shared_cluster, arn, tmp_path, is_managed: bool
) -> None:
    async def run() -> None:
        key = await archived_data_key(cluster, AWS_MANAGED_ALIAS if is_managed else arn)
        async with worker_view(shared_cluster) as other:
            with pytest.raises(KmsRefused, match="NotFoundException"):
                await kms_of(other).decrypt(key.arn, key.wrapped, CONTEXT)
            other.stores = stores_of(cluster.settings, cluster.data)
            other.root_key = open_root_key(str(tmp_path / "wrong.key"))
            other.root_key.create()
            with pytest.raises(KmsUnavailable, match=r"wrong\.key is not the one"):
                await kms_of(other).decrypt(key.arn, key.wrapped, CONTEXT)
            other.root_key = open_root_key(cluster.settings.security.root_key_file)
            assert await kms_of(other).decrypt(key.arn, key.wrapped, CONTEXT) == key.plaintext

    asyncio.run(run())


def test_lost_aws_managed_key_is_recovered_from_the_backup_archive(cluster) -> None:
    async def run() -> None:
        old = await archived_data_key(cluster, AWS_MANAGED_ALIAS)
        async with worker_view(cluster) as internals:
            await internals.jobs.discard(Job(KMS_KEY, f"{REGION}/{old.arn.rpartition('/')[2]}", {}))
        assert await decrypted(cluster, old) == old.plaintext
        new = await archived_data_key(cluster, AWS_MANAGED_ALIAS)
        assert new.arn == old.arn
        assert [await decrypted(cluster, key) for key in (old, new)] == [old.plaintext, new.plaintext]

    asyncio.run(run())


def test_kms_keys_and_their_archived_copies_are_rewrapped_with_the_new_root_key(cluster, kms, arn) -> None:
    unarchived = kms.create_key()["KeyMetadata"]["Arn"]

    async def run() -> None:
        key = await archived_data_key(cluster, arn)
        async with worker_view(cluster) as internals:
            version = internals.root_key.add_version()
            await use_root_key(internals, version)
            await rewrap_keys(internals)
            secrets = [stored.wrapped_secret for stored in await KeyStore(internals).stored_keys()]
        secrets.append(json.loads(archived_key_path(cluster, arn).read_bytes())["wrapped_secret"])
        assert {version_of(b64decode(secret)) for secret in secrets} == {version}
        assert await decrypted(cluster, key) == key.plaintext

    asyncio.run(run())
    assert not archived_key_path(cluster, unarchived).exists()


@pytest.mark.parametrize("is_external", [False, True], ids=["built-in", "moto"])
def test_built_in_and_external_kms_satisfy_the_same_contract(cluster, request, is_external: bool) -> None:
    endpoint = request.getfixturevalue("moto_endpoint") if is_external else ""
    admin = client_of(endpoint or cluster.endpoint(), service="kms")
    arn = admin.create_key()["KeyMetadata"]["Arn"]
    admin.create_alias(AliasName="alias/contract", TargetKeyId=arn)

    async def run() -> None:
        async with worker_view(cluster, kms=KmsSettings(endpoint=endpoint)) as internals:
            kms = kms_of(internals)
            key = await kms.generate_data_key(REGION, "alias/contract", CONTEXT)
            await store_in_archive(internals, arn)
            assert (key.arn, len(key.plaintext), archived_key_path(cluster, arn).exists()) == (arn, 32, not is_external)

            async def check_refused(code: str) -> None:
                with pytest.raises(KmsRefused, match=code):
                    await kms.decrypt(arn, key.wrapped, CONTEXT)
                with pytest.raises(KmsRefused, match=code):
                    await kms.generate_data_key(REGION, arn, CONTEXT)

            admin.disable_key(KeyId=arn)
            await check_refused("DisabledException")
            admin.schedule_key_deletion(KeyId=arn)
            await check_refused("KMSInvalidStateException")
            admin.cancel_key_deletion(KeyId=arn)
            await check_refused("DisabledException")
            admin.enable_key(KeyId=arn)
            assert await kms.decrypt(arn, key.wrapped, CONTEXT) == key.plaintext
            with pytest.raises(KmsRefused, match="InvalidCiphertextException"):
                await kms.decrypt(arn, key.wrapped, {})
            with pytest.raises(KmsRefused, match="NotFoundException"):
                await kms.decrypt(UNKNOWN_ARN, key.wrapped, CONTEXT)
            with pytest.raises(KmsRefused, match="NotFoundException"):
                await kms.generate_data_key(REGION, "alias/unknown", CONTEXT)
            managed = await kms.generate_data_key(REGION, AWS_MANAGED_ALIAS, CONTEXT)
            described = await run_operation(
                internals, UNRESTRICTED, REGION, "DescribeKey", b'{"KeyId": "alias/aws/dynamodb"}'
            )
            assert described["KeyMetadata"]["Arn"] == managed.arn

    asyncio.run(run())


def test_built_in_kms_refuses_requests_when_an_external_kms_is_configured(cluster, moto_endpoint) -> None:
    async def run() -> None:
        async with worker_view(cluster, kms=KmsSettings(endpoint=moto_endpoint)) as internals:
            for operation in ("CreateKey", "DescribeKey"):
                with pytest.raises(KmsRefused, match=f"uses the KMS at {moto_endpoint}"):
                    await run_operation(internals, UNRESTRICTED, REGION, operation, b'{"KeyId": "alias/mine"}')

    asyncio.run(run())


def test_calls_to_an_unresponsive_kms_time_out_with_kms_unavailable() -> None:
    async def run(endpoint: str) -> list[object]:
        kms = ExternalKms(KmsSettings(endpoint=endpoint), timeout_s=0.1)
        calls = [kms.decrypt(UNKNOWN_ARN, b"x", CONTEXT) for _ in range(50)]
        return await asyncio.wait_for(asyncio.gather(*calls, return_exceptions=True), 5)

    with socket.create_server(("127.0.0.1", 0)) as silent:
        outcomes = asyncio.run(run(f"http://127.0.0.1:{silent.getsockname()[1]}"))
    assert {type(outcome) for outcome in outcomes} == {KmsUnavailable}


def test_auth_errors_throttling_and_malformed_responses_raise_kms_unavailable() -> None:
    responses = {
        "credentials": (400, b'{"__type": "UnrecognizedClientException"}'),
        "throttling": (400, b'{"__type": "ThrottlingException"}'),
        "failure": (500, b'{"__type": "NotFoundException"}'),
        "proxy": (404, b"<html>Not Found</html>"),
        "page": (200, b"<html></html>"),
        "list": (200, b"[1]"),
        "short-key": (200, json.dumps({"KeyId": UNKNOWN_ARN, "Plaintext": "eA==", "CiphertextBlob": "eA=="}).encode()),
    }

    class Handler(BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            status, body = responses[json.loads(self.rfile.read(int(self.headers["Content-Length"])))["KeyId"]]
            self.send_response(status)
            self.end_headers()
            self.wfile.write(body)

    async def run(endpoint: str) -> list[object]:
        kms = ExternalKms(KmsSettings(endpoint=endpoint))
        calls = [kms.generate_data_key(REGION, name, CONTEXT) for name in responses]
        return await asyncio.gather(*calls, return_exceptions=True)

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, args=(0.01,)).start()
        try:
            outcomes = asyncio.run(run(f"http://127.0.0.1:{server.server_port}"))
        finally:
            server.shutdown()
    assert {type(outcome) for outcome in outcomes} == {KmsUnavailable}
    assert "UnrecognizedClientException" in str(outcomes[0])


def test_creating_the_kms_client_does_not_count_toward_the_call_timeout() -> None:
    class SlowToLoad(ExternalKms):
        def _new_client(self, region: str) -> Any:
            time.sleep(0.2)
            raise OSError("the real cause")

    kms = SlowToLoad(KmsSettings(endpoint="http://127.0.0.1:1"), timeout_s=0.05)
    with pytest.raises(KmsUnavailable, match="the real cause"):
        asyncio.run(kms.describe_key(REGION, UNKNOWN_ARN))
