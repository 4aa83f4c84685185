"""The wording that reports show for the names in result.json, which programs match on and so cannot change. Pure."""

import re

_TITLES = {
    "read": "strong read",
    "eventual": "eventual read",
    "hot": "hot-key write",
    "total": "transactional read",
    "answers": "no unexpected errors",
    "linearizability": "reads and writes are linearizable",
    "counter bounds": "counters match their increments",
    "bank totals": "account balances add up",
    "sets": "sets keep every added element",
    "eventual reads show what somebody wrote": "eventual reads return written values",
    "restored banks": "restored account balances add up",
    "chain of images": "each stream record follows the previous one",
    "every change once": "the stream has every change once",
    "other regions went on": "the other regions kept working",
    "faults": "fault injection",
    "ends": "process exits",
    "converged": "recovery after the last fault",
    "write_gap_ms": "time without a successful write",
    "read_gap_ms": "time without a successful strong read",
    "eventual_gap_ms": "time without a successful eventual read",
    "write_p99_ms": "p99 write latency during the fault",
    "locks": "transaction locks",
    "locked_ms": "transaction lock duration",
    "rebuilt": "nodes that rebuilt their replicas",
    "leads_again": "leadership returns",
    "throttled": "throttled writes before the split",
    "throttled_percent_after_split": "throttled writes after the split",
}


def title_of(name: str) -> str:
    """Return the title of a check, an expectation or a kind of request."""
    return _TITLES.get(name, name.replace("_", " "))


def limit_text(wanted: str) -> str:
    """Reword an expectation such as `max at most 5 ms` or `p99 at most 5 ms`."""
    return re.sub(r"^p(\d+) (at most .*)", r"\2 in \1% of cases", wanted.removeprefix("max "))


def error_title(label: str) -> str:
    """Reword a key of `RunResult.errors`, such as `eventual 503 ServiceUnavailable`."""
    kind, _, reason = label.partition(" ")
    reason = reason.replace("too many before it have no answer", "too many requests were already in flight")
    return f"{title_of(kind)}: {reason.replace('no answer', 'no response')}"
