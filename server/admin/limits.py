"""Named limits of the admin port, with their units.

Used by every module of server.admin. Invariant: a console that is left open, or opened a hundred times, costs a bounded
part of the router and of the nodes.
"""

from __future__ import annotations

# --- what peers may make us hold ----------------------------------------------------------------------------------
# Each has a thread. Above it a connection is closed at once: on a secure cluster, one that is waited for if possible.
CONNECTIONS_MAX = 64
REFUSAL_LOG_INTERVAL_S = 10.0
# Open pages; fewer than connections, so that Prometheus is always answered. Above it: 503.
VIEWERS_MAX = 16
# Of a request to the API; an item has at most 400 KB.
BODY_BYTES_MAX = 1024 * 1024
# With its head. Beyond it the connection is closed.
REQUEST_BYTES_MAX = BODY_BYTES_MAX + 128 * 1024
# A peer that neither sends nor reads for so long is cut.
SOCKET_IDLE_S = 20.0
# On a secure cluster, the time for a whole request to arrive. Until then its sender is unknown.
REQUEST_S_MAX = 10.0

# --- signing in ---------------------------------------------------------------------------------------------------
LINK_S = 300
LINKS_MAX = 256
LINKS_PER_PRINCIPAL_MAX = 16
SESSION_S = 12 * 3600
SESSIONS_MAX = 1024
SESSIONS_PER_PRINCIPAL_MAX = 32
# How long an open page may see the names of tables before its conditions, such as the time, are evaluated again.
RIGHTS_CACHE_S = 5.0

# --- snapshots of the cluster, while somebody watches -------------------------------------------------------------
SNAPSHOT_INTERVAL_S = 0.5
# Of that, how long answers are waited for; later ones are read at the next snapshot.
SNAPSHOT_WAIT_S = 0.35
# A node that has said nothing for so long is silent: longer than from one snapshot to the next, shorter than to its
# end, so that a stopped process is seen within a second.
SILENT_AFTER_S = 0.7
# One question to a node or router is given up after so long; there is one at a time for each.
RESPONSE_S_MAX = 3.0
# Rates and quantiles are taken over this time, or since the previous snapshot if that is longer ago.
RATE_WINDOW_S = 2.75
# Snapshots that are remembered to say how long a follower has been behind: a minute. Longer is said as "more than".
LAG_SNAPSHOTS = 120
# A stream without news says so that often, so that a closed page is noticed.
KEEPALIVE_S = 5.0
# Other routers whose requests are counted in.
ROUTERS_POLLED_MAX = 16
# Of another router's counters.
COUNTERS_BYTES_MAX = 256 * 1024

# --- the history, which is also recorded while no page is open ----------------------------------------------------
RECORD_INTERVAL_S = 2.0
# A record costs more with every partition, so large clusters are recorded less often.
RECORD_INTERVAL_S_PER_PARTITION = 0.05
# Nobody waits for a record, so a busy node gets more time before it is called silent.
RECORD_WAIT_S = 1.0
EVENTS_MAX = 200
# The time span of the charts, and twice as many samples as an open page causes in it.
CHART_MS = 300_000
SAMPLES_MAX = 1200

# --- checks of triggers, backups and regions ----------------------------------------------------------------------
PROBLEM_INTERVAL_S = 2.0
PROBLEM_INTERVAL_UNWATCHED_S = 15.0
PROBLEM_CHECK_S_MAX = 10.0
# Of a problem's detail in the header and in events. The problem's page shows all of it.
PROBLEM_CHARACTERS_MAX = 100

# --- faults -------------------------------------------------------------------------------------------------------
FAULT_CALL_S = 2.0
FAULT_S_MAX = 600.0
PAUSE_S_MAX = 60.0
DELAY_MS_MAX = 30_000
