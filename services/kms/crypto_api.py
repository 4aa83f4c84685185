"""The cryptographic operations of the built-in KMS. Binary members of requests and responses are bytes."""

from collections.abc import Awaitable, Callable
from functools import partial
from typing import Final

from runtime.json_type import Json
from services.jobs.cluster import Cluster
from services.kms import builtin, errors, key_requests
from services.kms.ciphertexts import material_of
from services.kms.keys import Key
from services.kms.port import KmsRefused
from services.kms.store import KeyStore

_ALGORITHM: Final = "SYMMETRIC_DEFAULT"


async def _key(cluster: Cluster, region: str, reference: str) -> Key:
    key = await KeyStore(cluster).resolve(region, reference)
    key.check_customer_managed()
    return key


async def _decrypted(cluster: Cluster, region: str, request: Json, prefix: str = "") -> tuple[bytes, Json]:
    """Return the plaintext and the response fields that describe its key. ReEncrypt's field names have a `prefix`."""
    if "CiphertextBlob" not in request:
        raise errors.invalid("CiphertextBlob is required")
    material = material_of(request["CiphertextBlob"])
    key = await _key(cluster, region, request.get(f"{prefix}KeyId", material.secret_id))
    context = request.get(f"{prefix}EncryptionContext", {})
    plaintext = await builtin.decrypt(cluster, key, request["CiphertextBlob"], context)
    members = {"KeyId": key.arn, "KeyMaterialId": material.id, "EncryptionAlgorithm": _ALGORITHM}
    return plaintext, {prefix + name: value for name, value in members.items()}


async def encrypt(cluster: Cluster, region: str, request: Json) -> Json:
    key = await _key(cluster, region, request["KeyId"])
    ciphertext = await builtin.encrypt(cluster, key, request["Plaintext"], request.get("EncryptionContext", {}))
    return {"CiphertextBlob": ciphertext, "KeyId": key.arn, "EncryptionAlgorithm": _ALGORITHM}


async def decrypt(cluster: Cluster, region: str, request: Json) -> Json:
    plaintext, members = await _decrypted(cluster, region, request)
    return members | {"Plaintext": plaintext}


async def re_encrypt(cluster: Cluster, region: str, request: Json) -> Json:
    plaintext, members = await _decrypted(cluster, region, request, "Source")
    key = await _key(cluster, region, request["DestinationKeyId"])
    context = request.get("DestinationEncryptionContext", {})
    return members | {
        "CiphertextBlob": await builtin.encrypt(cluster, key, plaintext, context),
        "KeyId": key.arn,
        "DestinationKeyMaterialId": builtin.current_material(key).id,
        "DestinationEncryptionAlgorithm": _ALGORITHM,
    }


async def generate_data_key(cluster: Cluster, region: str, request: Json) -> Json:
    plaintext = cluster.root_key.random_bytes(key_requests.data_key_bytes(request))
    key = await _key(cluster, region, request["KeyId"])
    return {
        "CiphertextBlob": await builtin.encrypt(cluster, key, plaintext, request.get("EncryptionContext", {})),
        "Plaintext": plaintext,
        "KeyId": key.arn,
        "KeyMaterialId": builtin.current_material(key).id,
    }


async def generate_data_key_without_plaintext(cluster: Cluster, region: str, request: Json) -> Json:
    response = await generate_data_key(cluster, region, request)
    del response["Plaintext"]
    return response


async def _with_options(
    run: Callable[[Cluster, str, Json], Awaitable[Json]], cluster: Cluster, region: str, request: Json
) -> Json:
    key_requests.check_cryptographic_options(request)
    response = await run(cluster, region, request)
    if request.get("DryRun"):
        raise KmsRefused("DryRunOperationException", "The request would have succeeded, but the DryRun option is set.")
    return response


HANDLERS: Final = {
    "Encrypt": partial(_with_options, encrypt),
    "Decrypt": partial(_with_options, decrypt),
    "ReEncrypt": partial(_with_options, re_encrypt),
    "GenerateDataKey": partial(_with_options, generate_data_key),
    "GenerateDataKeyWithoutPlaintext": partial(_with_options, generate_data_key_without_plaintext),
}
