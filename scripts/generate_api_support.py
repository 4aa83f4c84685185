"""Write docs/reference/api_support.md from the registry of operations, the service model and tools.api_remarks.

Run by `make api-support`. Law: what the page calls supported is what a router dispatches; a test compares the page with
`page()` and each state with the answer to a real request.
"""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path
from typing import Literal

from scripts.api_remarks import GROUPS, REMARKS, all_operations
from server.features import OPERATIONS

PAGE = Path(__file__).resolve().parent.parent / "docs" / "reference" / "api_support.md"
State = Literal["yes", "partly", "not yet"]

_HEAD = """\
# API support

Which operations of DynamoDB (API version 2012-08-10) Trizone has. `make api-support` writes this page; tests ask a
running cluster for each line. Finer differences: [divergence.md](divergence.md).

| State | Means |
|---|---|
| yes | with every parameter of the API |
| partly | the last column says what is missing; refused parameters are a ValidationException that names them |
| not yet | UnknownOperationException with the operation's name |
"""


def state_of(operation: str) -> State:
    """What the page says of an operation."""
    if operation not in OPERATIONS.runs:
        return "not yet"
    return "partly" if operation in REMARKS else "yes"


def page() -> str:
    """The whole page. Raises ValueError for an operation that is in no group, or in one and not in the API."""
    grouped = [name for names in GROUPS.values() for name in names]
    if sorted(grouped) != sorted(all_operations()):
        raise ValueError(f"put these into scripts.api_remarks.GROUPS, once: {all_operations() ^ set(grouped)}")
    counts = [f"{sum(state_of(name) == state for name in grouped)} {state}" for state in ("yes", "partly", "not yet")]
    return "\n".join([_HEAD, f"Of {len(grouped)} operations: {', '.join(counts)}.", *_tables()]) + "\n"


def _tables() -> Iterator[str]:
    for title, names in GROUPS.items():
        yield f"\n## {title}\n\n| Operation | State | What is missing |\n|---|---|---|"
        for name in names:
            yield f"| {name} | {state_of(name)} | {_missing(name)} |"


def _missing(operation: str) -> str:
    remark = REMARKS.get(operation)
    if remark is None:
        return ""
    refused = ", ".join(f"`{parameter}`" for parameter in remark.refused)
    return "; ".join(part for part in (remark.text, f"refused: {refused}" if refused else "") if part)


if __name__ == "__main__":
    PAGE.write_text(page(), encoding="utf-8")
