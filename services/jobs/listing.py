"""Client tokens and pagination for exports, imports and bulk operations.

Invariants: for eight hours, a ClientToken identifies one job among those of the same kind and region. A page continues
after the last job that was returned, regardless of which jobs were added or removed since.
"""

from collections.abc import Callable, Iterable
from dataclasses import dataclass
from hashlib import sha256, shake_256
from typing import Final

import orjson

from dynamo.errors import DynamoError, validation
from runtime.json_type import Json
from runtime.pages import page_after
from services.jobs.table import Job, JobTable

TOKEN_MS: Final = 8 * 3_600_000
PAGE_JOBS_MAX: Final = 25
# The service model requires a NextToken of seven or more groups of 16 hexadecimal digits.
_SEAL_BYTES: Final = 56
_GROUP_BYTES: Final = 8


class _DuplicateRequest(Exception):
    def __init__(self, job: Job) -> None:
        self.job = job


def _digest(value: object) -> str:
    return sha256(orjson.dumps(value, option=orjson.OPT_SORT_KEYS)).hexdigest()[:32]


_DUPLICATE: Final = "Duplicate request detected with conflicting parameters"
_CONFLICTS: Final = {
    "ExportConflictException": f"Export conflict: {_DUPLICATE}",
    "ImportConflictException": f"{_DUPLICATE}: the ClientToken is in use",
    "IdempotentParameterMismatchException": (
        "Specified idempotent token was already used with different request parameters within the idempotency window"
    ),
}


@dataclass(frozen=True, slots=True)
class TokenClaim:
    """A request's claim on its ClientToken. To record the claim, the caller adds `spec_members` to the new job's
    spec.
    """

    token: str
    parameters: str
    now_ms: int
    conflict_code: str

    @classmethod
    def of(cls, request: Json, region: str, now_ms: int, conflict_code: str, owner: str = "") -> TokenClaim:
        """Build a request's claim. Call it before defaults are added to `request`. Each `owner` has separate tokens."""
        scope = [region, owner] if owner else [region]
        token = _digest([*scope, request["ClientToken"]]) if request.get("ClientToken") else ""
        return cls(token, _digest(request), now_ms, conflict_code)

    @property
    def spec_members(self) -> Json:
        return {"claim": [self.token, self.parameters, self.now_ms]} if self.token else {}

    def existing_job(self, jobs: Iterable[Job]) -> Job | None:
        """Return the job that this request already started, or None. Raises if a different request used the token."""
        for job in jobs:
            token, parameters, since_ms = job.spec.get("claim", (None, "", 0))
            if token == self.token and self.now_ms - since_ms < TOKEN_MS:
                if parameters != self.parameters:
                    raise DynamoError(self.conflict_code, _CONFLICTS[self.conflict_code])
                return job
        return None

    async def add(self, table: JobTable, job: Job, check: Callable[[list[Job]], None] = lambda _others: None) -> Job:
        """Add `job` and return it. If a concurrent retry of the request added a job first, return that job instead."""

        def check_all(others: list[Job]) -> None:
            if (existing_job := self.existing_job(others)) is not None:
                raise _DuplicateRequest(existing_job)
            check(others)

        try:
            await table.add(job, check_all)
        except _DuplicateRequest as repeated:
            return repeated.job
        return job


def job_id_in(arn: str) -> str:
    """Return the job id at the end of an ARN. For malformed input, the result is safe to look up and matches no job."""
    return arn[-len("01489173575360-b308cd7d") :]


def jobs_in(jobs: Iterable[Job], region: str, table_arn: str | None = None) -> list[Job]:
    return [
        job
        for job in jobs
        if job.spec["table_arn"].split(":")[3] == region and table_arn in (None, job.spec["table_arn"])
    ]


def page_of(
    jobs: Iterable[Job], size: int | None, next_token: str | None, order: Callable[[Job], str] = lambda job: job.id
) -> tuple[list[Job], Json]:
    """Return a page in descending `order` (newest first), and the response's NextToken member if more jobs follow."""
    after = None if next_token is None else _place_of(next_token)
    page, has_more = page_after(jobs, order, after, size or PAGE_JOBS_MAX, descending=True)
    return page, {"NextToken": _token_of(order(page[-1]))} if has_more else {}


def _token_of(place: str) -> str:
    data = place.encode()
    return (shake_256(data).digest(_SEAL_BYTES) + data + bytes(-len(data) % _GROUP_BYTES)).hex()


def _place_of(token: str) -> str:
    try:
        place = bytes.fromhex(token)[_SEAL_BYTES:].rstrip(b"\0").decode()
    except ValueError:
        place = ""
    if token != _token_of(place):
        raise validation("Invalid NextToken: it must be copied from the previous response")
    return place
