"""The text of the messages and logs in the trace of a Raft scenario. Pure."""

from collections.abc import Mapping

from replication.log.journal import MEMBERSHIP
from replication.log.records import REGULAR
from replication.messages import Kind, LogEntry, Message
from replication.raft.log_survey import LogCondition
from replication.raft.replica import RaftReplica


def describe_entry(entry: LogEntry) -> str:
    content = "members" if entry.command[0] == MEMBERSHIP else "no-op"
    if entry.command.startswith(REGULAR):
        content = entry.command[1:].decode()
    return f"{entry.index}/{entry.term} {content}"


def describe_message(message: Message) -> str:
    position, entries = f"{message.index}/{message.log_term}", ", ".join(map(describe_entry, message.entries))
    details = {
        Kind.APPEND: f", [{entries}] after {position}, commit {message.commit_index}",
        Kind.APPEND_OK: f", matches up to {message.index}",
        Kind.APPEND_REJECTED: f", no match at {message.index}, retry from {message.retry_index}",
        Kind.PRE_VOTE_REQUEST: f", log ends at {position}",
        Kind.VOTE_REQUEST: f", log ends at {position}",
        Kind.RECOVERY_VOTE_REQUEST: f", log ends at {position}",
        Kind.LOG_SURVEY_RESPONSE: f", log ends at {position}, {LogCondition(message.log_condition).name}",
        Kind.SNAPSHOT_CHUNK: f", state at {position}, chunk {message.chunk_number}",
        Kind.SNAPSHOT_ACK: f", next chunk {message.chunk_number}",
        Kind.REBUILD_GRANTED: f", once the log reaches {message.index}",
    }.get(message.kind, "")
    flags = [flag for flag in ("transfer", "survey", "rebuilding", "last_chunk") if getattr(message, f"is_{flag}")]
    return ", ".join([f"{message.kind.name} term {message.term}{details}", *(flag.replace("_", " ") for flag in flags)])


def is_routine(message: Message) -> bool:
    """Whether `message` is a heartbeat, or could be a response to one."""
    if message.kind is Kind.APPEND_REJECTED:
        return message.index == 0
    return message.kind in (Kind.APPEND, Kind.APPEND_OK, Kind.HEARTBEAT) and not message.entries


def describe_logs(replicas: Mapping[str, RaftReplica]) -> list[str]:
    """Draw one row for each replica, and one column for each index."""
    rows: dict[str, dict[int, str]] = {}
    for name, replica in sorted(replicas.items()):
        status, (base, *entries) = replica.status(), replica.journal.entries
        cells = {entry.index: describe_entry(entry) + "?" * (entry.index > status.commit_index) for entry in entries}
        compacted = {base.index: f"..{base.index}/{base.term}"} if base.term else {}
        rows[name] = {0: f"    {name} {status.role}, term {status.term}"} | compacted | cells
    indexes = sorted({index for row in rows.values() for index in row})
    widths = {index: max(len(row.get(index, "")) for row in rows.values()) for index in indexes}
    return [" | ".join(row.get(at, "").ljust(widths[at]) for at in indexes) + " |" for row in rows.values()]
