"""Client tokens of jobs, and pagination of job lists."""

import re

import pytest
from refusals import refusal

from services.jobs.listing import TOKEN_MS, TokenClaim, page_of
from services.jobs.table import Job

pytestmark = pytest.mark.unit


def claim(now_ms: int = 0, region: str = "here", **request: str) -> TokenClaim:
    return TokenClaim.of(request, region, now_ms, "ExportConflictException")


def test_client_token_deduplicates_requests_within_a_region_for_eight_hours() -> None:
    jobs = [Job("", "1", claim(a="1").spec_members), Job("", "2", claim(ClientToken="t", a="1").spec_members)]
    assert claim(TOKEN_MS - 1, a="1", ClientToken="t").existing_job(jobs) is jobs[1]
    assert refusal(claim(ClientToken="t", a="2").existing_job, jobs) == (
        "ExportConflictException",
        "Export conflict: Duplicate request detected with conflicting parameters",
    )
    for other in (
        claim(a="1"),
        claim(ClientToken="u"),
        claim(TOKEN_MS, ClientToken="t"),
        claim(region="", ClientToken="t"),
    ):
        assert other.existing_job(jobs) is None


def test_pagination_continues_after_a_deleted_job() -> None:
    jobs = [Job("", str(number), {}) for number in range(5)]
    first, more = page_of(jobs[:4], 2, None)
    assert first == [jobs[3], jobs[2]]
    assert re.fullmatch("([0-9a-f]{16}){7,64}", more["NextToken"])
    del jobs[2]
    assert page_of(jobs, 2, more["NextToken"]) == ([jobs[1], jobs[0]], {})


@pytest.mark.parametrize("token", ["", "next", "00" * 64, "ff" * 64])
def test_invalid_next_token_is_rejected(token: str) -> None:
    assert "Invalid NextToken" in refusal(page_of, [], None, token).message
