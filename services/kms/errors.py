"""The errors of the built-in KMS that several operations share, with the codes and messages of AWS KMS."""

from dynamo.arns import root_arn
from services.kms.port import KmsRefused


def invalid(message: str) -> KmsRefused:
    return KmsRefused("ValidationException", message)


def unsupported(message: str) -> KmsRefused:
    return KmsRefused("UnsupportedOperationException", message)


def limit_exceeded(message: str) -> KmsRefused:
    return KmsRefused("LimitExceededException", message)


def key_not_found(arn: str) -> KmsRefused:
    return KmsRefused("NotFoundException", f"Key '{arn}' does not exist")


def alias_not_found(arn: str) -> KmsRefused:
    return KmsRefused("NotFoundException", f"Alias {arn} is not found.")


def invalid_ciphertext() -> KmsRefused:
    return KmsRefused("InvalidCiphertextException", "The ciphertext is invalid, or has another encryption context")


def incorrect_key() -> KmsRefused:
    message = "The key ID in the request does not identify a CMK that can perform this operation."
    return KmsRefused("IncorrectKeyException", message)


def reserved_for_dynamodb(arn: str) -> KmsRefused:
    message = (
        f"User: {root_arn()} is not authorized to perform this operation on resource: {arn} "
        "because only DynamoDB can use or change its AWS managed key"
    )
    return KmsRefused("AccessDeniedException", message)
