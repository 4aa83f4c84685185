"""The router's limits that are not configurable in cluster.yaml.

Invariant: everything in the router that can grow has a limit here or in cluster.yaml, and a defined behaviour at it.
"""

from typing import Final

# --- HTTP: memory per client -----------------------------------------------------------------------------------------
# A request that exceeds any of these three gets a 431, and its connection is closed.
HEADER_BYTES_MAX = 32 * 1024
HEADERS_MAX = 100
URL_BYTES_MAX = 8 * 1024
# Pipelined requests in flight on one connection. At the limit, reading pauses until responses have been sent.
PIPELINED_REQUESTS_MAX: Final = 64
# Received data is parsed in slices of this size, so that PIPELINED_REQUESTS_MAX is exceeded by at most one slice.
FEED_BYTES_MAX: Final = 4 * 1024
# Requests started in one turn of the event loop. If all were started at once, closed-loop clients would move in
# lockstep, and the router and the nodes would take turns instead of working concurrently.
REQUESTS_PER_TURN_MAX: Final = 16
# Total size of the bodies being received on all connections. Above it, a further body gets a 503.
BODY_BYTES_BUFFERED_MAX: Final = 512 * 1024 * 1024
# Response bytes that a transport may buffer before reading from its connection pauses.
WRITE_BUFFER_BYTES_HIGH: Final = 256 * 1024

# --- HTTP: content codings -------------------------------------------------------------------------------------------
# Responses up to this size are never compressed, as in DynamoDB.
UNCOMPRESSED_RESPONSE_BYTES_MAX: Final = 4 * 1024
# Bodies up to this size are compressed or decompressed on the event loop (within 1 ms), and larger ones in a thread.
CODED_ON_LOOP_BYTES_MAX: Final = 32 * 1024
# Responses above this size get their checksum and headers in the compression thread.
ENCODED_ON_LOOP_BYTES_MAX: Final = 512 * 1024
# Bodies waiting for the compression thread. Above it, responses are sent uncompressed and requests get a 503.
CODINGS_WAITING_MAX: Final = 64

# --- HTTP: signatures ------------------------------------------------------------------------------------------------
# Larger bodies are hashed in the compression thread.
HASHED_ON_LOOP_BYTES_MAX: Final = 256 * 1024
# A larger body is read only if the headers have a well-formed, unexpired signature and a known access key.
UNSIGNED_BODY_BYTES_MAX: Final = 64 * 1024
# Total size of the bodies being received on connections without a verified signature yet. Above it, a body gets a 503.
UNVERIFIED_BYTES_BUFFERED_MAX: Final = 96 * 1024 * 1024
# A connection that has not sent a correct signature within this time is closed.
UNVERIFIED_MS_MAX: Final = 60_000
# How often SDK sessions are checked for keys that have expired.
SESSION_CHECK_MS: Final = 1_000

# --- HTTP: timeouts --------------------------------------------------------------------------------------------------
SWEEP_INTERVAL_MS: Final = 1_000
# Timeout from the first byte of a request to the end of its headers.
HEADER_READ_MS_MAX = 10_000
# Timeout between two reads while a body is being received.
BODY_IDLE_MS_MAX: Final = 30_000
# Timeout from the first byte of a request to the end of its body, even if data keeps arriving.
REQUEST_READ_MS_MAX: Final = 300_000
# Timeout between the last response and the next request on a keep-alive connection.
KEEP_ALIVE_IDLE_MS_MAX: Final = 120_000
# A client that does not read its responses for this long is disconnected.
WRITE_STALL_MS_MAX = 30_000
# After a rejection, the rest of the request is read and discarded for up to this long. Otherwise the client would see a
# connection reset instead of the response.
LINGER_MS_MAX: Final = 3_000
# How long a stopping router waits for a TLS client to confirm that its connection is closed.
TLS_CLOSE_MS_MAX: Final = 250

# --- Large requests (router.operations.admission) --------------------------------------------------------------------
# Memory that the process uses without any request: the interpreter, the libraries and the catalog.
BASE_BYTES = 96 * 1024 * 1024
# Memory use as a multiple of the payload size. A request exists as bytes, as parsed values and as an operation. A
# response exists in frames, as items, as an HTTP message and in the socket buffer.
COPIES_OF_REQUESTS = 5
# Large reads that may wait for memory, and for how long. Beyond either limit, a read gets ServiceUnavailable.
LARGE_READS_WAITING_MAX = 4_096
LARGE_READS_WAIT_MS_MAX: Final = 3_000
# How often the waiting reads are rechecked while no read completes.
LARGE_READS_POLL_MS: Final = 100
# Entries in the cache of expected response sizes by operation and table. A full cache is cleared.
RESPONSE_SIZES_MAX: Final = 4_096

# --- The process -----------------------------------------------------------------------------------------------------
# File descriptors in addition to client connections: streams to nodes, the admin port, logs and modules.
OTHER_OPEN_FILES = 512

# --- SDK (gRPC): memory per session ----------------------------------------------------------------------------------
# Connections allowed beyond one per session when signatures are checked. They are for other routers, health checks and
# unauthenticated peers.
OTHER_SDK_CONNECTIONS_MAX: Final = 256
# Calls in flight on one session. Further calls immediately get ServiceUnavailable.
SESSION_CALLS_IN_FLIGHT_MAX = 4_096
# Calls in flight on one session whose responses can be megabytes (pages, batches, PartiQL). Further ones are queued.
SESSION_LARGE_READS_MAX = PIPELINED_REQUESTS_MAX
# Unsent response bytes of one session. At the limit, reading from the session pauses.
SESSION_RESPONSE_BYTES_MAX = 16 * 1024 * 1024
# The largest response that the SDK can receive in a frame. A larger one fails the call, or it would end the session.
SDK_RESPONSE_BYTES_MAX = 60 * 1024 * 1024
# An AnswerFrame takes no more responses once it reaches this size.
ANSWER_FRAME_BYTES_MAX = 1024 * 1024
# How much larger than the largest request a CallFrame may be.
CALL_FRAME_OVERHEAD_BYTES = 2 * 1024 * 1024

# --- Large requests: parsing in threads ------------------------------------------------------------------------------
# Bodies up to this size, or with at most this many values, are parsed on the event loop, within about 20 ms.
LIGHT_BODY_BYTES_MAX: Final = 128 * 1024
LIGHT_BODY_VALUES_MAX = 16 * 1024
# Expression or statement bytes of a batch or transaction that are parsed on the event loop, at up to 8 µs a byte.
LIGHT_TEXTS_BYTES_MAX: Final = 16 * 1024
# Requests waiting for a parsing thread. Further ones immediately get a 503.
LARGE_CALLS_WAITING_MAX = 64

# --- Routing ---------------------------------------------------------------------------------------------------------
# The interval of the single timer that drives deadlines, backoff and probes.
TICK_MS = 20
# The interval while no operation is in flight. Waking the process then costs more than the tick's work.
IDLE_TICK_MS: Final = 500
DEADLINE_SCAN_MS: Final = 100
# How often a partition without a known leader is probed, so that a lost leader hint cannot strand its operations.
PROBE_MS: Final = 100
# An eventually consistent read moves to the next replica after this long, because a paused node keeps its stream open.
# The timeout exceeds a loaded node's latency, and is much shorter than the operation timeout.
EVENTUAL_READ_MS_MAX: Final = 250
# A page of an eventually consistent Query or Scan moves only after its node has sent nothing at all for this long. A
# node reads a full, filtered page in many slices between other work.
EVENTUAL_PAGE_MS_MAX: Final = 1_000
# The router stops waiting for a write if its node has been silent for this long and another node now leads the
# partition. The write is then in doubt: it is retried on the new leader, or fails with an unknown outcome.
DEPOSED_SILENCE_MS_MAX: Final = 500
# If a node sends nothing while an operation waits this long, the router checks whether their link is cut.
SUSPECT_LINK_MS: Final = 300
# How long the write check waits for the leaders of all partitions. It is longer than an election, and short enough for
# an operator who checks the status of a broken cluster.
WRITE_CHECK_MS = 1_500
# Partitions that one Scan page reads concurrently. Bounds the data that is buffered before the merge.
SCAN_PARTITIONS_AT_ONCE_MAX = 16
# A vector search is abandoned after this long. It is below boto3's timeout, so that retries do not pile up searches.
SEARCH_S_MAX: Final = 50
RETRY_MS_MIN: Final = 20
RETRY_MS_MAX: Final = 200
# A write that was rejected as overloaded is retried only with this much time left, as an overloaded node is slow.
FULL_QUEUE_WRITE_MS: Final = 1_000
# The same threshold for a large write, which can add megabytes to the log if it is copied to many indexes.
FULL_QUEUE_LARGE_WRITE_MS: Final = 2_500
# The size of one RouterFrame. It is far below gRPC's message limit, so that no frame delays the next for long.
FRAME_BYTES_MAX: Final = 1024 * 1024
FRAME_OPERATIONS_MAX: Final = 1024
# A larger item of a batch write gets its own operation, so that a group of items stays far below the frame limit.
GROUPED_ITEM_BYTES_MAX = 8 * 1024
# Bytes of the operations that are queued for one node's stream. Above it, an operation fails as OVERLOADED.
QUEUED_BYTES_MAX: Final = 64 * 1024 * 1024

# --- Transactions ----------------------------------------------------------------------------------------------------
# After the first no vote, how long the coordinator waits for the other partitions' cancellation reasons.
OTHER_VOTES_MS_MAX: Final = 500
# The interval of the messages that report to partitions which transactions all participants have applied.
TRANSACTIONS_APPLIED_MS: Final = 100
# Attempts of a transactional read that meets a lock or a concurrent change, and the first backoff, which doubles.
TRANSACTION_READS_MAX: Final = 6
TRANSACTION_READ_WAIT_MS: Final = 2
# Cached client tokens of the transactions that this router committed. The partitions store all tokens.
TOKENS_MAX: Final = 16_384

# --- Streams to nodes ------------------------------------------------------------------------------------------------
RECONNECT_MS_MIN = 50
RECONNECT_MS_MAX = 500
# The reconnect interval after reaching the wrong node or cluster, which only an operator can fix.
MISMATCH_RETRY_MS = 5_000
# How often a router that reaches no majority queries all known addresses for the current nodes, and the call timeout.
DISCOVERY_INTERVAL_MS: Final = 1_000
DISCOVERY_CALL_MS_MAX: Final = 2_000

# --- Catalog ---------------------------------------------------------------------------------------------------------
# Strong catalog reads are spaced out according to the size of the last result. This bounds the load that requests for
# nonexistent tables can put on the catalog leader. A small result causes no pause.
CATALOG_READ_BYTES_PER_MS = 8 * 1024
CATALOG_READ_INTERVAL_MS_MAX = 20
# Requests waiting for a strong catalog read. Further ones get ServiceUnavailable.
CATALOG_WAITERS_MAX = 4_096
# Requests, such as CreateTable and DeleteTable, that may wait until the catalog copy shows their effect.
TABLE_WATCHES_MAX: Final = 512
# Attempts of a table change that conflicts with concurrent changes. One change wins each round, so with four
# competitors the chance of losing every round is one in a hundred million.
TABLE_CHANGE_ATTEMPTS_MAX = 64

# --- Item counts of tables -------------------------------------------------------------------------------------------
# How long DescribeTable waits for a new count before it returns the previous one.
COUNT_WAIT_MS_MAX = 500
# Requests waiting for one count. Further ones immediately get the previous count.
COUNT_WAITERS_MAX = 512
# A table is small if its last count stayed within these limits, including its indexes. It is counted for every request.
SMALL_COUNT_ITEMS_MAX = 5_000
SMALL_COUNT_BYTES_MAX = 8 * 1024 * 1024
SMALL_COUNT_PAGES_MAX = 256
# After a count of a small table, the next one waits 1 ms for each of these amounts, which is several times what they
# cost. Constant polling therefore slows the poller and not the writers.
SMALL_COUNT_ITEMS_PER_MS = 100
SMALL_COUNT_BYTES_PER_MS = 128 * 1024
# The minimum time between the starts of two counts of any other table, in ms and as a multiple of the last count's
# duration. Even with constant polling, a large table is therefore counted at most a tenth of the time.
COUNT_INTERVAL_MS_MIN = 2_000
COUNT_REST_FACTOR = 10
# Pages in flight for all counts together. Counts take turns, so a small table does not wait for a large one.
COUNT_PAGES_AT_ONCE_MAX = 8
# A count is abandoned after this many failed pages.
COUNT_FAILURES_MAX = 10
# After this many pages, a count pauses between pages.
COUNT_PAGES_UNPACED_MAX = 64
# Tables whose last count is cached. The oldest entry is evicted.
COUNTED_TABLES_MAX = 4_096

# Streams in the catalog, including disabled ones that are still readable. At the limit, no stream can be enabled.
STREAMS_MAX = 50_000
# Streams of backups, point-in-time recovery and replicas. Each of them has a job.
RECORDINGS_MAX = 5000
# Stream records that are encoded as JSON before yielding to the event loop, which takes about 1 ms.
STREAM_RECORDS_PER_SLICE = 200
# How long the event loop waits for the GIL while a thread parses a large body. Python's default is ten times as long.
THREAD_SWITCH_INTERVAL_S: Final = 0.0005
