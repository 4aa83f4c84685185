"""CloudWatch's wire protocols: JSON 1.0 and Smithy RPC v2 CBOR. The older Query protocol is rejected.

Used by services.cloudwatch, and for authentication errors. Invariant: a response uses the protocol of its request.
"""

from collections import defaultdict
from collections.abc import Mapping
from datetime import datetime
from typing import Any, Final

import cbor2
import orjson

from dynamo.errors import DynamoError, serialization
from router.access.sts import action_of
from router.http.exchange import Exchange
from router.http.responses import CBOR_TYPE, JSON_TYPE
from runtime.cbor import decode

SIGNING_NAME: Final = "monitoring"
TARGET_PREFIX: Final = b"GraniteServiceVersion20100801."
CBOR_PATH_PREFIX: Final = b"/service/GraniteServiceVersion20100801/operation/"
NESTING_LEVELS_MAX: Final = 16
# The operations that services.cloudwatch serves.
OPERATIONS: Final = (
    "ListMetrics",
    "GetMetricStatistics",
    "GetMetricData",
    "DescribeInsightRules",
    "GetInsightRuleReport",
)
_TIMESTAMP_TAG: Final = 1
_QUERY_VERSION: Final = b"Version=2010-08-01"
_QUERY_REFUSAL: Final = (
    "Trizone serves CloudWatch only in the JSON and CBOR protocols, and this client uses the older Query protocol. "
    "Upgrade the AWS SDK or CLI."
)
# Each error's code and status in the Query protocol. SDKs report that code, which they read from a header.
_QUERY_ERRORS: Final = {
    "AccessDeniedException": ("AccessDenied", 403),
    "ExpiredTokenException": ("ExpiredToken", 403),
    "IncompleteSignatureException": ("IncompleteSignature", 400),
    "InternalServiceFault": ("InternalServiceError", 500),
    "InvalidParameterCombinationException": ("InvalidParameterCombination", 400),
    "InvalidParameterValueException": ("InvalidParameterValue", 400),
    "InvalidSignatureException": ("SignatureDoesNotMatch", 403),
    "MissingAuthenticationTokenException": ("MissingAuthenticationToken", 403),
    "MissingRequiredParameterException": ("MissingParameter", 400),
    "ResourceNotFoundException": ("ResourceNotFoundException", 404),
    "ThrottlingException": ("Throttling", 400),
    "UnknownOperationException": ("InvalidAction", 400),
    "UnrecognizedClientException": ("InvalidClientTokenId", 403),
    "ValidationException": ("ValidationError", 400),
}


def operation_of(path: bytes, target: bytes) -> bytes | None:
    """Return the operation name of a JSON or CBOR request, or None if the request is not for CloudWatch."""
    if target:
        return target.removeprefix(TARGET_PREFIX) if path == b"/" and target.startswith(TARGET_PREFIX) else None
    return path.removeprefix(CBOR_PATH_PREFIX) if path.startswith(CBOR_PATH_PREFIX) else None


def is_cbor(exchange: Exchange) -> bool:
    """Whether a request for CloudWatch uses CBOR, which has no X-Amz-Target."""
    return not exchange.target


def unsupported(operation: str, code: str = "UnknownOperationException") -> DynamoError:
    text = f"The CloudWatch operation {operation} is not supported by Trizone, which has only {', '.join(OPERATIONS)}"
    return DynamoError(code, text)


def query_refusal(form: bytes) -> DynamoError | None:
    """Return the error for a form-encoded request if it is for CloudWatch. It advises an upgrade only if that helps."""
    if _QUERY_VERSION not in form:
        return None
    if (action := action_of(form)) and action not in OPERATIONS:
        return unsupported(action, "InvalidAction")
    return DynamoError("UnsupportedProtocol", _QUERY_REFUSAL)


def _refuse_tag(_content: object, _is_immutable: bool) -> None:
    raise cbor2.CBORDecodeError("only timestamps may have a tag")


def json_of_cbor(body: bytes) -> bytes:
    """Convert a CBOR request body to JSON. Raises SerializationException."""
    # With other tags, a few bytes could expand to a huge number or, through shared references, to a huge document.
    tags: Any = defaultdict(lambda: _refuse_tag, {_TIMESTAMP_TAG: lambda seconds, _is_immutable: seconds})
    try:
        request = decode(body or b"\xa0", tags, NESTING_LEVELS_MAX)
        if not isinstance(request, dict):
            raise serialization("The body must be a CBOR map")
        return orjson.dumps(request)
    except cbor2.CBORDecodeError as error:
        raise serialization(f"The body is not valid CBOR: {error.__cause__ or error}") from error
    except orjson.JSONEncodeError as error:
        raise serialization("The body has a CBOR type that no CloudWatch parameter has") from error


def encode(document: Mapping[str, Any], *, as_cbor: bool) -> bytes:
    """Encode the body of a response. Timestamps must be datetimes, and doubles must be floats."""
    if as_cbor:
        return cbor2.dumps(document, datetime_as_timestamp=True)
    return orjson.dumps(document, default=datetime.timestamp, option=orjson.OPT_PASSTHROUGH_DATETIME)


def respond(exchange: Exchange, status: int, body: bytes, headers: bytes = b"", *, head_only: bool = False) -> None:
    content_type = JSON_TYPE
    if is_cbor(exchange):
        content_type, headers = CBOR_TYPE, headers + b"smithy-protocol: rpc-v2-cbor\r\n"
    exchange.respond(status, body, content_type=content_type, head_only=head_only, headers=headers)


def fail(exchange: Exchange, error: DynamoError, *, head_only: bool = False) -> None:
    """Respond with an error in CloudWatch's format."""
    code = "InternalServiceFault" if error.status >= 500 else error.code
    query_code, status = _QUERY_ERRORS.get(code, (code, 400))
    # CloudWatch's service model capitalizes this member only for server errors.
    member = "Message" if status == 500 else "message"
    document = {"__type": f"com.amazonaws.cloudwatch#{code}", member: error.message.encode(errors="replace").decode()}
    header = f"x-amzn-query-error: {query_code};{'Receiver' if status == 500 else 'Sender'}\r\n"
    respond(exchange, status, encode(document, as_cbor=is_cbor(exchange)), header.encode(), head_only=head_only)
