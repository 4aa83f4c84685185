"""The type of a parsed JSON object, such as a request or a response."""

from typing import Any

Json = dict[str, Any]
