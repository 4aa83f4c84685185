"""The limits and timeouts of the admin port.

Invariant: the console uses a bounded share of the router's and the nodes' resources, however many pages are open.
"""

# --- resources that peers can use ---------------------------------------------------------------------------------
# Each connection has a thread. Excess connections are closed at once; a secure cluster first tries to drop an idle one.
CONNECTIONS_MAX = 64
REFUSAL_LOG_INTERVAL_S = 10.0
# Open pages. This is below CONNECTIONS_MAX, so that Prometheus can always connect. Further pages get status 503.
VIEWERS_MAX = 16
# The size of an API request's body. An item is at most 400 KB.
BODY_BYTES_MAX = 1024 * 1024
# The size of a request, including its headers. A larger request closes the connection.
REQUEST_BYTES_MAX = BODY_BYTES_MAX + 128 * 1024
# A peer that neither sends nor reads for this long is disconnected.
SOCKET_IDLE_S = 20.0
# On a secure cluster, the deadline for receiving a whole request. The sender is unauthenticated until then.
REQUEST_S_MAX = 10.0

# --- signing in ---------------------------------------------------------------------------------------------------
LINK_S = 300
LINKS_MAX = 256
LINKS_PER_PRINCIPAL_MAX = 16
SESSION_S = 12 * 3600
SESSIONS_MAX = 1024
SESSIONS_PER_PRINCIPAL_MAX = 32
# How long an open page's permission to see table names is cached. Policy conditions can depend on the time.
RIGHTS_CACHE_S = 5.0

# --- snapshots of the cluster, while a page is open ---------------------------------------------------------------
SNAPSHOT_INTERVAL_S = 0.5
# How long a snapshot waits for responses. Late responses are read at the next snapshot.
SNAPSHOT_WAIT_S = 0.35
# A node is shown as silent after this long without a response. The value is above SNAPSHOT_INTERVAL_S and below that
# plus SNAPSHOT_WAIT_S, so that a paused process is noticed within a second.
SILENT_AFTER_S = 0.7
# The timeout of a request to a node or router. At most one request to each is in flight.
RESPONSE_S_MAX = 3.0
# The window for rates and quantiles. It extends back to the previous snapshot if that is older.
RATE_WINDOW_S = 2.75
# The number of snapshots (one minute) that are kept to measure how long a follower has been behind.
LAG_SNAPSHOTS = 120
# An idle event stream sends a keepalive at this interval, so that the router notices a closed page.
KEEPALIVE_S = 5.0
# The number of other routers whose requests are included in the rates.
ROUTERS_POLLED_MAX = 16
# The size limit of another router's counters.
COUNTERS_BYTES_MAX = 256 * 1024

# --- the history, which is also recorded while no page is open ----------------------------------------------------
RECORD_INTERVAL_S = 2.0
# Recording costs more with every partition, so large clusters are recorded less often.
RECORD_INTERVAL_S_PER_PARTITION = 0.05
# No page waits for a recording, so a busy node gets more time before it counts as silent.
RECORD_WAIT_S = 1.0
EVENTS_MAX = 200
# CHART_MS is the charts' time span. SAMPLES_MAX is twice the samples taken in that span while a page is open.
CHART_MS = 300_000
SAMPLES_MAX = 1200

# --- checks of triggers, backups and regions ----------------------------------------------------------------------
PROBLEM_INTERVAL_S = 2.0
PROBLEM_INTERVAL_UNWATCHED_S = 15.0
PROBLEM_CHECK_S_MAX = 10.0
# The length of a problem's detail in the header and in events. The problem's own view shows the full text.
PROBLEM_CHARACTERS_MAX = 100

# --- the load -------------------------------------------------------------------------------------------------------
LOAD_PER_S_MAX = 1000
LOAD_KEYS = 1000
LOAD_S = 600.0
LOAD_TICK_S = 0.02
# A request is skipped if it is overdue by more than this, or if this many requests are in flight.
LOAD_CATCH_UP_S = 0.2
LOAD_IN_FLIGHT_MAX = 4000

# --- faults -------------------------------------------------------------------------------------------------------
FAULT_CALL_S = 2.0
