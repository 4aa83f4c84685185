"""How long a partition keeps the request ids of applied writes, to detect retries.

The retention must be the same on all replicas, because evicting an id changes the replicated state.
"""

# Measured in the log's hybrid time, back from its newest entry.
REQUEST_MEMORY_MS = 60_000
# Routers retry a write until `operation_ms` expires, so the retention must be at least this multiple of that timeout.
OPERATIONS_PER_REQUEST_MEMORY_MIN = 4
