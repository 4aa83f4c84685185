"""The application's part of a report, in the words that the terminal and the HTML page share. Pure."""

from collections.abc import Sequence
from typing import NamedTuple

from chaos.result import ApplicationRequests, FailedRequest, FaultSpan
from runtime.plurals import counted, listed
from runtime.texts import printable

HEADINGS = ("time, s", "operation", "table", "result", "fault", "retry")
_RISKS = {
    "applied twice": "The write may have been applied twice",
    "condition failed": "The first attempt may have been applied, and made the condition fail",
}


class RequestTable(NamedTuple):
    title: str
    rows: list[tuple[str, ...]]
    left_out: int


def warnings(requests: ApplicationRequests) -> list[str]:
    """Return what the application's exit status does not show."""
    found = []
    if requests.count and not requests.failed_by_faults:
        which = "recorded requests" if requests.unseen else "requests"
        found.append(f"no fault made any of its {which} fail, so its error handling was not tested")
    if requests.risky_by_sdk:
        found.append(f"its SDK retried {counted(requests.risky_by_sdk, 'write')} that may already have been applied")
    if count := requests.risky - requests.risky_by_sdk:
        found.append(f"it repeated {counted(count, 'write')} with an unknown outcome, possibly as a retry")
    return found


def sentences(requests: ApplicationRequests) -> list[str]:
    found = [f"It sent {counted(requests.count, 'request')}, including retries, and {requests.failed:,} failed."]
    if requests.failed:
        found.append(f"Its SDK retried {requests.retried_by_sdk:,} of those.")
    if requests.retried_by_application:
        found.append(f"The application followed {requests.retried_by_application:,} with an identical request.")
    if requests.during_faults:
        slowest = f"the slowest took {requests.slowest_during_faults_ms:,.0f} ms"
        found.append(f"A fault was active during {requests.during_faults:,} of its requests, of which {slowest}.")
    else:
        found.append("No fault was active during any of its requests.")
    return [*found, *requests.unseen]


def tables(
    requests: ApplicationRequests, faults: Sequence[FaultSpan], rows_max: int | None = None
) -> list[RequestTable]:
    lists = (
        ("Writes with an unknown outcome that were sent again", requests.risky_retries[:rows_max], requests.risky),
        (
            "Other failed requests" if requests.risky else "Failed requests",
            requests.other_failures[:rows_max],
            requests.failed - requests.risky,
        ),
    )
    return [
        RequestTable(title, [_row(failure, faults) for failure in shown], count - len(shown))
        for title, shown, count in lists
        if count
    ]


def _row(failure: FailedRequest, faults: Sequence[FaultSpan]) -> tuple[str, ...]:
    active = [faults[number] for number in failure.faults]
    when = [f"{'after ' if one.ended_s < failure.at_s else ''}{one.name} {one.victim}" for one in active]
    result = f"{failure.outcome} after {(failure.ended_s - failure.at_s) * 1000:,.0f} ms: {failure.error}"
    cells = (f"{failure.at_s:.2f}", failure.operation, failure.tables, result, listed(when) or "none", _retry(failure))
    return tuple(map(printable, cells))


def _retry(failure: FailedRequest) -> str:
    if not failure.retried_by:
        return "none seen"
    by_sdk = failure.retried_by == "sdk"
    text = f"{'by the SDK' if by_sdk else 'identical request'} at {failure.retried_at_s:.2f} s"
    text += f": {failure.retry_error or 'succeeded'}"
    return f"{text}. {_RISKS[failure.risk]}{'' if by_sdk else ', if that was a retry'}." if failure.risk else text
