"""Decides how a follower handles an append that does not simply continue its log.

pysyncobj always truncates its log after the append's previous entry. A duplicate or delayed append would therefore
discard entries that were already acknowledged.

Invariant: matching entries are never removed, and nothing at or below the commit index is replaced (Raft section 5.3).
Entries match only if their contents do, because a group that has lost writes may use a term twice.
"""

import enum
from collections.abc import Sequence
from typing import NamedTuple

from replication.log.records import checksum_of
from replication.messages import LogEntry


class AppendAction(enum.Enum):
    REJECT = 1  # the log has no matching entry at `at_index`; the leader should send from `retry_index`
    MATCHED = 2  # the log already matches the leader's up to `at_index`, and nothing is new
    APPEND = 3  # replace everything after (`at_index`, `log_term`) with `entries`
    CONFLICT = 4  # the leader contradicts the committed entry at `at_index`
    BEHIND = 5  # the append ends before the base at `at_index`, which is committed, so nothing can be compared


class AppendDecision(NamedTuple):
    action: AppendAction
    at_index: int
    log_term: int = 0
    retry_index: int = 0
    entries: Sequence[LogEntry] = ()


def check_append(
    log: Sequence[LogEntry],
    commit_index: int,
    index: int,
    log_term: int,
    entries: Sequence[LogEntry],
    log_checksum: int = 0,
    base_checksum: int = 0,
) -> AppendDecision:
    """Compare an append of `entries` after (`index`, `log_term`) with `log`, whose first element is the base.

    `log_checksum` is the checksum of the leader's entry at `index`, and `base_checksum` that of the base. Either is 0
    if it is unknown.
    """
    base = log[0].index
    last = log[-1].index
    if index + len(entries) < base:
        return AppendDecision(AppendAction.BEHIND, base)
    if index < base:
        at_base = entries[base - index - 1]
        entries, log_term, log_checksum = entries[base - index :], at_base.term, checksum_of(at_base.command)
        index = base
    if index > last:
        return AppendDecision(AppendAction.REJECT, index, retry_index=last + 1)
    previous = log[index - base]
    checksum = checksum_of(previous.command) if index > base and log_checksum else base_checksum
    if previous.term != log_term or (log_checksum and checksum not in (0, log_checksum)):
        if index <= commit_index:
            return AppendDecision(AppendAction.CONFLICT, index)
        return AppendDecision(AppendAction.REJECT, index, retry_index=_start_of_term(log, index - base, commit_index))
    matching = 0
    position = index + 1 - base
    while matching < len(entries) and position + matching < len(log) and log[position + matching] == entries[matching]:
        matching += 1
    matched_index = index + matching
    if matching == len(entries) and last > matched_index:
        return AppendDecision(AppendAction.MATCHED, matched_index)
    if last > matched_index and matched_index + 1 <= commit_index:
        return AppendDecision(AppendAction.CONFLICT, matched_index + 1)
    return AppendDecision(
        AppendAction.APPEND,
        matched_index,
        log_term=log[matched_index - base].term,
        entries=entries[matching:] if matching else entries,
    )


def _start_of_term(log: Sequence[LogEntry], position: int, commit_index: int) -> int:
    """Return the first uncommitted index of the term at `position`, so that one round trip skips a diverged term."""
    term = log[position].term
    while position > 1 and log[position - 1].term == term and log[position - 1].index > commit_index:
        position -= 1
    return log[position].index
