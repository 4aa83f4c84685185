"""Error bodies for requests that the HTTP layer rejects before they reach an operation.

Invariant: in a body, `__type` and `message` alone tell a client what was wrong.
"""

from dynamo.errors import DynamoError
from router.http.responses import JSON_TYPE, error_body

MALFORMED = (
    b'{"__type":"com.amazon.coral.service#MalformedHttpRequestException","message":"The HTTP request is malformed"}'
)
HEADERS_TOO_LARGE = (
    b'{"__type":"com.amazon.coral.service#RequestHeaderFieldsTooLargeException",'
    b'"message":"The request header fields exceed the maximum allowed size"}'
)
# As in DynamoDB, a 413 has no body.
BODY_TOO_LARGE = b""
TIMED_OUT = (
    b'{"__type":"com.amazon.coral.service#RequestTimeoutException","message":"The request was not completed in time"}'
)
BUSY = b'{"__type":"com.amazon.coral.service#ServiceUnavailable","message":"Service is temporarily unavailable"}'
FAILED = b'{"__type":"com.amazonaws.dynamodb.v20120810#InternalServerError","message":"Internal server error"}'
MISSING_TOKEN = (
    b'{"__type":"com.amazon.coral.service#MissingAuthenticationTokenException",'
    b'"message":"Request is missing Authentication Token"}'
)
METHOD_NOT_ALLOWED = (
    b'{"__type":"com.amazon.coral.service#UnknownOperationException","message":"Only POST / and GET / are served"}'
)


def wrong_port(endpoint: str) -> bytes:
    """Return the complete response, a non-retryable error, for a DynamoDB client that connects to the SDK port."""
    text = f"This is the gRPC port of the Trizone SDK. DynamoDB clients must use the endpoint {endpoint}"
    body = error_body(DynamoError("ValidationException", text))
    head = b"HTTP/1.1 400 Bad Request\r\nContent-Type: %b\r\nConnection: close\r\nContent-Length: %d\r\n\r\n"
    return head % (JSON_TYPE, len(body)) + body
