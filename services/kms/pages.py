"""Pagination for the built-in KMS's list operations. Pure."""

from collections.abc import Mapping
from typing import Final

from runtime.json_type import Json
from runtime.pages import page_by_name
from services.kms.port import KmsRefused

_DEFAULT_LIMIT: Final = 100


def page_of(request: Json, member: str, entries: Mapping[str, object]) -> Json:
    """Return a response with the requested page of `entries`, sorted by name. Raises KmsRefused."""
    # A Marker must be Latin-1 text.
    by_name = {name.encode().decode("latin-1"): entry for name, entry in entries.items()}
    invalid = KmsRefused("InvalidMarkerException", "Invalid marker: it must be the NextMarker of a previous response")
    page, marker = page_by_name(by_name, request.get("Marker"), request.get("Limit", _DEFAULT_LIMIT), invalid)
    return {member: page, "Truncated": True, "NextMarker": marker} if marker else {member: page, "Truncated": False}
