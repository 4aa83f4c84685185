"""Decodes the transaction records in a partition's log and store, as text and as JSON.

Invariant: an unreadable row is reported at its position.
"""

from collections.abc import Iterator, Sequence
from typing import Any

from google.protobuf.message import DecodeError

from cli.inspection.actions import Action, time_text, write_action
from cli.inspection.names import Names
from cli.inspection.reading import Gap, SalvageReader
from cli.inspection.replicas import read_applied
from node.storage import keyspace
from replication.ports import Family
from runtime.plurals import counted
from wire import data_pb2, log_pb2

_VOTES = {data_pb2.VOTE_YES: "yes", data_pb2.VOTE_NO: "no", data_pb2.VOTE_APPLIED: "applied"}
# The state of a stored transaction, keyed by the vote in its row.
_STATES = {data_pb2.VOTE_YES: "open", data_pb2.VOTE_NO: "cancelled", data_pb2.VOTE_APPLIED: "committed"}


def actions_of_record(mutation: log_pb2.Mutation, names: Names) -> Iterator[Action]:
    if mutation.HasField("vote"):
        yield from _vote(mutation.vote, names)
    elif mutation.HasField("end"):
        yield _end(mutation.end)
    elif mutation.applied_everywhere:
        ids = [one.hex() for one in mutation.applied_everywhere]
        text = f"forget {counted(len(ids), 'transaction')} that all partitions have applied"
        yield Action(text, {"do": "forget transactions", "transactions": ids})


def _vote(vote: log_pb2.TransactionVote, names: Names) -> Iterator[Action]:
    name, word = vote.id.hex(), _VOTES.get(vote.answer.vote, "unknown")
    partitions = list(vote.partitions)
    known = {"transaction": name, "vote": word, "partitions": partitions}
    if word == "applied":
        yield Action(f"transaction {name}: committed (single partition)", {"do": "vote", **known})
    else:
        of = f" on partitions {_list(partitions)}" if partitions else ""
        yield Action(f"transaction {name}{of}: votes {word}", {"do": "vote", **known})
    for write in vote.writes:
        rows = len(write.local_writes) + len(write.index_changes)
        one = write_action(write.table_id, write.key, write.item, names, deletes=write.deleted, index_rows=rows)
        # A yes vote only takes locks. Its writes are applied when the transaction commits.
        yield one if word == "applied" else Action(f"lock to {one.text}", {**one.fields, "do": f"lock to {one.do}"})
    for check in vote.checks:
        place = names.row_text(check.table_id, check.key)
        key = names.key(check.table_id, check.key) or check.key.hex()
        yield Action(f"lock {place}", {"do": "lock", "table": names.of(check.table_id), "key": key})


def _end(end: log_pb2.TransactionEnd) -> Action:
    name = end.id.hex()
    if not end.time:
        return Action(f"transaction {name}: cancelled, unlock", {"do": "end", "transaction": name, "committed": False})
    rows = sum(len(one.local_writes) + len(one.index_changes) for one in end.effects)
    text = f"transaction {name}: committed at {time_text(end.time)}, write and unlock"
    fields = {"do": "end", "transaction": name, "committed": True, "time": time_text(end.time), "index_rows": rows}
    return Action(text + (f", {counted(rows, 'index row')}" if rows else ""), fields)


def read_transactions(store: SalvageReader, partition: int) -> Iterator[log_pb2.TransactionRow | str]:
    """Yield a replica's transaction rows, with an error message for each damaged part."""
    prefix = keyspace.prefix(partition, read_applied(store, partition).generation)
    start, end = prefix + keyspace.TRANSACTIONS, prefix + keyspace.REQUESTS
    for one in store.scan_with_gaps(Family.OUTBOX, start, end):
        if isinstance(one, Gap):
            yield f"cannot read {'some' if one.before else 'the remaining'} transactions: {one.reason}"
        elif one[0] != prefix + keyspace.FORGOTTEN_TRANSACTIONS:
            try:
                yield log_pb2.TransactionRow.FromString(one[1])
            except DecodeError as error:
                yield f"transaction {one[0][len(start) :].hex()} cannot be read: {error}"


def transaction_document(row: log_pb2.TransactionRow, names: Names) -> dict[str, Any]:
    vote = row.vote
    keys = _locked(vote)
    return {
        "transaction": vote.id.hex(),
        "state": _STATES.get(vote.answer.vote, "unknown"),
        "time": time_text(vote.answer.time) if vote.answer.time else None,
        "partitions": list(vote.partitions),
        "closed": time_text(row.closed_at) if row.closed_at else None,
        "locks": [
            {"table": names.of(table_id), "key": names.key(table_id, key) or key.hex()} for table_id, key in keys
        ],
    }


def transaction_line(row: log_pb2.TransactionRow, names: Names) -> str:
    vote = row.vote
    known = transaction_document(row, names)
    line = f"{known['transaction']}  {known['time'] or '':<24}  {known['state']:<9}"
    if vote.partitions:
        line += f"  partitions {_list(vote.partitions)}"
    locked = [names.row_text(table_id, key) for table_id, key in _locked(vote)]
    return line.rstrip() + (f"  locks {'; '.join(locked)}" if locked else "")


def _locked(vote: log_pb2.TransactionVote) -> list[tuple[int, bytes]]:
    """Return the table id and key of each locked item. The list is empty once the transaction has ended."""
    written = [(write.table_id, write.key) for write in vote.writes]
    return written + [(check.table_id, check.key) for check in vote.checks]


def _list(numbers: Sequence[int]) -> str:
    return ", ".join(map(str, numbers))
