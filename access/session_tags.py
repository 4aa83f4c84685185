"""The session tags of an AssumeRole request, with the limits and the errors of STS."""

import re
import unicodedata
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Final

import orjson

from dynamo.errors import DynamoError

TAGS_MAX: Final = 50
# The session token contains the tags, and must fit into a header.
PACKED_BYTES_MAX: Final = 4096
_KEY_CHARACTERS_MAX: Final = 128
_VALUE_CHARACTERS_MAX: Final = 256
_PUNCTUATION: Final = "_.:/=+-@"
_PATTERN: Final = r"[\p{L}\p{Z}\p{N}_.:/=+\-@]"
_TAG_FIELD: Final = re.compile(r"Tags\.member\.([0-9]{1,9})\.(?:Key|Value)")
_TRANSITIVE_FIELD: Final = re.compile(r"TransitiveTagKeys\.member\.([0-9]{1,9})")


@dataclass(frozen=True, slots=True)
class RequestedTags:
    """The session tags of a request. Keys keep their case, but are compared case-insensitively."""

    tags: dict[str, str]
    transitive_keys: tuple[str, ...]

    def of_session(self, inherited: Mapping[str, str]) -> tuple[dict[str, str], dict[str, str]]:
        """Merge with the inherited tags, and return the non-transitive and the transitive tags. Raises DynamoError."""
        if {key.lower() for key in inherited} & {key.lower() for key in self.tags}:
            raise _invalid_value(
                "One of the specified transitive tag keys can't be set because it conflicts with a transitive tag key"
                " from the calling session."
            )
        tags = {**inherited, **self.tags}
        used = max(len(orjson.dumps(tags)) / PACKED_BYTES_MAX, len(tags) / TAGS_MAX)
        if used > 1:
            message = f"Packed size of session tags consumes {max(used, 1.01):.0%} of allotted space."
            raise DynamoError("PackedPolicyTooLarge", message)
        passed_on = {key.lower() for key in (*inherited, *self.transitive_keys)}
        transitive = {key: value for key, value in tags.items() if key.lower() in passed_on}
        return {key: value for key, value in tags.items() if key not in transitive}, transitive


def constraint_error(member: str, fault: str) -> DynamoError:
    """The error of STS for a parameter that does not satisfy its service model."""
    message = f"1 validation error detected: Value at '{member}' failed to satisfy constraint: Member must {fault}"
    return DynamoError("ValidationError", message)


def read_tags(form: Mapping[str, str]) -> RequestedTags:
    """Parse the session tags in an STS request. `form` has only the request's non-empty fields. Raises DynamoError."""
    for name in form:
        is_known = _TAG_FIELD.fullmatch(name) or _TRANSITIVE_FIELD.fullmatch(name)
        if not is_known and name.partition(".")[0] in ("Tags", "TransitiveTagKeys"):
            raise DynamoError("ValidationError", f"The parameter {name[:64]} is malformed")
    pairs = [
        (
            _checked(form.get(f"Tags.member.{number}.Key", ""), f"tags.{number}.member.key", is_key=True),
            _checked(form.get(f"Tags.member.{number}.Value", ""), f"tags.{number}.member.value", is_key=False),
        )
        for number in _numbers(form, _TAG_FIELD, "tags")
    ]
    transitive_keys = tuple(
        _checked(form[f"TransitiveTagKeys.member.{number}"], f"transitiveTagKeys.{number}.member", is_key=True)
        for number in _numbers(form, _TRANSITIVE_FIELD, "transitiveTagKeys")
    )
    keys = {key.lower() for key, _ in pairs}
    if any(key.startswith("aws:") for key in keys):
        raise _invalid_value("Tag keys beginning with aws: are reserved for system use.")
    if len(keys) < len(pairs):
        raise _invalid_value("Duplicate tag keys found. Please note that Tag keys are case insensitive.")
    if not keys.issuperset(key.lower() for key in transitive_keys):
        raise _invalid_value("The specified transitive tag key must be included in the requested tags.")
    return RequestedTags(dict(pairs), transitive_keys)


def _numbers(form: Mapping[str, str], field: re.Pattern[str], member: str) -> list[str]:
    numbers = list(dict.fromkeys(found[1] for name in form if (found := field.fullmatch(name))))
    if len(numbers) > TAGS_MAX:
        raise constraint_error(member, f"have length less than or equal to {TAGS_MAX}")
    return numbers


def _checked(text: str, member: str, *, is_key: bool) -> str:
    characters_max = _KEY_CHARACTERS_MAX if is_key else _VALUE_CHARACTERS_MAX
    if is_key and not text:
        raise constraint_error(member, "have length greater than or equal to 1")
    if len(text) > characters_max:
        raise constraint_error(member, f"have length less than or equal to {characters_max}")
    if not all(one in _PUNCTUATION or unicodedata.category(one)[0] in "LZN" for one in text):
        raise constraint_error(member, f"satisfy regular expression pattern: {_PATTERN}{'+' if is_key else '*'}")
    return text


def _invalid_value(message: str) -> DynamoError:
    return DynamoError("InvalidParameterValue", message)
