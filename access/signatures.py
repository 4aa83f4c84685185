"""Reads and checks the Signature Version 4 of a request. It reports the same errors as AWS, in the same order.

Invariant: no error quotes a header, because a client may have put a secret in the wrong place.
"""

import hmac
import re
from base64 import b64encode
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from datetime import UTC, datetime
from email.utils import parsedate_to_datetime
from hashlib import sha256
from typing import Final
from urllib.parse import unquote

from access.signing import ALGORITHM, TERMINATOR, canonical_head, query_pairs, signature_of, timestamp
from dynamo.errors import DynamoError

CLOCK_SKEW_MS_MAX: Final = 15 * 60 * 1000
_PRESIGNED_S_MAX: Final = 7 * 24 * 3600
_TIMESTAMP: Final = re.compile(r"([0-9]{4})([0-9]{2})([0-9]{2})T([0-9]{2})([0-9]{2})([0-9]{2})Z")
_REGION: Final = re.compile(r"[a-z0-9-]{1,32}")
_PARAMETERS: Final = ("Credential", "Signature", "SignedHeaders")
_QUERY_PARAMETERS: Final = ("Algorithm", *_PARAMETERS, "Date")
# Headers that change a request's meaning. For example, the body of a GetItem is also a valid DeleteItem.
_SIGNED_IF_PRESENT: Final = ("x-amz-target", "x-trizone-region")


@dataclass(frozen=True, slots=True)
class Signature:
    """A well-formed, current signature that has not been compared with a secret yet."""

    access_key: str
    region: str
    scope: str
    signed_at: str
    signed_headers: tuple[str, ...]
    token: str = field(repr=False)
    canonical_head: str = field(repr=False)
    given: str = field(repr=False)
    # The User-Agent header, which may be unsigned.
    user_agent: str = ""

    def check(self, secret: str, body_hash: str) -> None:
        """Raises InvalidSignatureException unless the request was signed with this secret."""
        expected = signature_of(secret, self.scope, self.signed_at, self.canonical_head + body_hash)
        if not hmac.compare_digest(expected.encode(), self.given.encode()):
            raise _invalid(
                "The request signature we calculated does not match the signature you provided. Check your AWS Secret"
                " Access Key and signing method. Consult the service documentation for details."
            )


def unrecognized_client() -> DynamoError:
    """The error for an unknown access key or session token."""
    return DynamoError("UnrecognizedClientException", "The security token included in the request is invalid.")


def time_ms(text: str) -> int | None:
    """The time of an X-Amz-Date; None if it is malformed."""
    if (found := _TIMESTAMP.fullmatch(text)) is None:
        return None
    year, month, day, hour, minute, second = map(int, found.groups())
    try:
        return int(datetime(year, month, day, hour, minute, second, tzinfo=UTC).timestamp()) * 1000
    except ValueError:
        return None


def second_signature_error(target: bytes) -> DynamoError | None:
    """Return the error for a request with an Authorization header if the query string of `target` is signed too."""
    query = target.partition(b"?")[2]
    return _invalid("") if query and "X-Amz-Algorithm" in dict(query_pairs(query.decode("latin-1"))) else None


def read_signature(
    method: bytes, target: bytes, raw_headers: Sequence[tuple[bytes, bytes]], *, service: str, now_ms: int
) -> Signature:
    """The signature in the headers or in the query string of `target`. Raises DynamoError."""
    headers = _by_name(raw_headers)
    path, _, query_string = target.decode("latin-1").partition("?")
    query = query_pairs(query_string)
    presigned = {name[6:]: unquote(value, "latin-1") for name, value in query if name.startswith("X-Amz-")}
    if headers.get("authorization", "").startswith("AWS4-"):
        if error := second_signature_error(target):
            raise error
        parts = _from_header(headers)
    elif "Algorithm" in presigned:
        parts = _from_query(presigned)
        query = [pair for pair in query if pair[0] != "X-Amz-Signature"]
    else:
        raise DynamoError("MissingAuthenticationTokenException", "Request is missing Authentication Token")
    access_key, _, scope = parts["Credential"].partition("/")
    if scope.count("/") != 3:
        raise _incomplete(
            "Credential must have exactly 5 slash-delimited elements, e.g. keyid/date/region/service/term."
        )
    check_time(parts["Date"], parts.get("Expires"), now_ms)
    names = parts["SignedHeaders"].split(";")
    _check_signed_headers(names, headers)
    region = check_scope(scope, parts["Date"], service)
    head = canonical_head(method.decode("latin-1"), path, query, [(name, headers.get(name, "")) for name in names])
    token = parts.get("Security-Token") or headers.get("x-amz-security-token", "")
    user_agent = headers.get("user-agent", "")
    return Signature(
        access_key, region, scope, parts["Date"], tuple(names), token, head, parts["Signature"], user_agent
    )


def _by_name(raw_headers: Sequence[tuple[bytes, bytes]]) -> dict[str, str]:
    headers: dict[str, str] = {}
    for raw_name, raw_value in raw_headers:
        name, value = raw_name.lower().decode("latin-1"), raw_value.strip(b" \t").decode("latin-1")
        headers[name] = f"{headers[name]},{value}" if name in headers else value
    return headers


def _from_header(headers: Mapping[str, str]) -> dict[str, str]:
    authorization = headers["authorization"]
    algorithm, _, rest = authorization.partition(" ")
    given = dict(one.partition("=")[::2] for one in re.split(r"[,\s]+", rest))
    faults = [f"Authorization header requires '{name}' parameter. " for name in _PARAMETERS if not given.get(name)]
    date = headers.get("x-amz-date") or _http_date(headers.get("date", ""))
    if not date:
        faults.append("Authorization header requires existence of either a 'X-Amz-Date' or a 'Date' header. ")
    if faults:
        digest = b64encode(sha256(authorization.encode("latin-1")).digest()).decode()
        raise _incomplete(f"{''.join(faults)}(Hashed with SHA-256 and encoded with Base64) Authorization={digest}")
    _check_algorithm(algorithm)
    return {name: given[name] for name in _PARAMETERS} | {"Date": date}


def _http_date(text: str) -> str:
    try:
        return timestamp(int(parsedate_to_datetime(text).timestamp()) * 1000)
    except ValueError, OverflowError, OSError:
        return text


def _from_query(given: dict[str, str]) -> dict[str, str]:
    if missing := [name for name in _QUERY_PARAMETERS if not given.get(name)]:
        faults = "".join(f"AWS query-string parameters must include 'X-Amz-{name}'. " for name in missing)
        raise _incomplete(f"{faults}Re-examine the query-string parameters.")
    _check_algorithm(given["Algorithm"])
    return given


def _check_algorithm(algorithm: str) -> None:
    if algorithm != ALGORITHM:
        raise _incomplete(f"Unsupported AWS 'algorithm'. Use '{ALGORITHM}'.")


def check_time(signed_at: str, expires: str | None, now_ms: int, skew_ms_max: int = CLOCK_SKEW_MS_MAX) -> None:
    """Raise DynamoError if the signature has expired or is not yet valid. `expires` is X-Amz-Expires, if any."""
    signed_ms = time_ms(signed_at)
    if signed_ms is None:
        raise _incomplete("Date must be in ISO-8601 'basic format'. See http://en.wikipedia.org/wiki/ISO_8601")
    skew = f"{skew_ms_max // 60_000} min."
    age_ms_max, age = skew_ms_max, skew
    if expires is not None:
        if not re.fullmatch(r"[0-9]{1,6}", expires) or int(expires) > _PRESIGNED_S_MAX:
            raise _incomplete(f"X-Amz-Expires must be a number of seconds, at most {_PRESIGNED_S_MAX}.")
        age_ms_max, age = int(expires) * 1000, f"{int(expires)} sec."
    if signed_ms < now_ms - age_ms_max:
        limit = f"{timestamp(now_ms - age_ms_max)} ({timestamp(now_ms)} - {age})"
        raise _invalid(f"Signature expired: {signed_at} is now earlier than {limit}")
    if signed_ms > now_ms + skew_ms_max:
        limit = f"{timestamp(now_ms + skew_ms_max)} ({timestamp(now_ms)} + {skew})"
        raise _invalid(f"Signature not yet current: {signed_at} is still later than {limit}")


def _check_signed_headers(names: Sequence[str], headers: Mapping[str, str]) -> None:
    if "host" not in names:
        raise _invalid("'Host' must be a 'SignedHeader' in the AWS Authorization.")
    for name in _SIGNED_IF_PRESENT:
        if name in headers and name not in names:
            raise _invalid(f"'{name.title()}' must be a 'SignedHeader' in the AWS Authorization.")
    # A repeated name would let a small request have a huge canonical form.
    if len(set(names)) < len(names):
        raise _invalid("'SignedHeaders' must name each header only once.")


def check_scope(scope: str, signed_at: str, service: str) -> str:
    """Validate a credential scope of four parts, and return its region. Raises DynamoError."""
    date, region, given_service, terminator = scope.split("/")
    faults = ""
    if not _REGION.fullmatch(region):
        faults += "Credential should be scoped to a valid region. "
    if given_service != service:
        faults += f"Credential should be scoped to correct service: '{service}'. "
    if terminator != TERMINATOR:
        faults += f"Credential should be scoped with a valid terminator: '{TERMINATOR}'. "
    if date != signed_at[:8]:
        faults += "Date in Credential scope does not match YYYYMMDD from ISO-8601 version of date from HTTP. "
    if faults:
        raise _invalid(faults)
    return region


def _invalid(message: str) -> DynamoError:
    return DynamoError("InvalidSignatureException", message)


def _incomplete(message: str) -> DynamoError:
    return DynamoError("IncompleteSignatureException", message)
