"""Named limits of the router process that are not in cluster.yaml, with their units.

Called by every part of the router. Invariant: nothing in the router grows without one of these (or a limit of
cluster.yaml) saying what happens at it.
"""

from __future__ import annotations

from typing import Final

# --- HTTP: what one peer may make us hold -------------------------------------------------------------------------
# Over any of these the request is answered 431 and the connection closed.
HEADER_BYTES_MAX = 32 * 1024
HEADERS_MAX = 100
URL_BYTES_MAX = 8 * 1024
# Unanswered pipelined requests of one connection; above it the connection is not read until answers have left.
PIPELINED_REQUESTS_MAX: Final = 64
# One read is given to the parser in slices of this size, so that the limit above is overrun by one slice at most.
FEED_BYTES_MAX: Final = 4 * 1024
# Requests that one turn of the event loop begins. Were it all that have arrived, clients that wait for their answers
# would travel as one convoy, and router and node would work in turn instead of at the same time.
REQUESTS_PER_TURN_MAX: Final = 16
# Bodies being received, over all connections of the process; above it a further body is refused with 503.
BODY_BYTES_BUFFERED_MAX: Final = 512 * 1024 * 1024
# Bytes of answers the transport may hold before the connection is no longer read.
WRITE_BUFFER_BYTES_HIGH: Final = 256 * 1024

# --- HTTP: content codings ----------------------------------------------------------------------------------------
# Smaller answers leave as they are, whatever a client accepts: as with the service.
UNCOMPRESSED_RESPONSE_BYTES_MAX: Final = 4 * 1024
# What is packed and unpacked on the event loop, within a millisecond; larger bodies go to a thread.
CODED_ON_LOOP_BYTES_MAX: Final = 32 * 1024
# Larger answers get their checksum and their head in that thread.
ENCODED_ON_LOOP_BYTES_MAX: Final = 512 * 1024
# Bodies that wait for that thread; beyond it answers leave plain, and requests are answered 503.
CODINGS_WAITING_MAX: Final = 64

# --- HTTP: signatures ---------------------------------------------------------------------------------------------
# Larger bodies are hashed in that thread too.
HASHED_ON_LOOP_BYTES_MAX: Final = 256 * 1024
# A larger body is read only if the head has a well-formed, current signature and a known access key.
UNSIGNED_BODY_BYTES_MAX: Final = 64 * 1024
# Bodies being received on connections that have not sent a correct signature yet; above it: 503.
UNVERIFIED_BYTES_BUFFERED_MAX: Final = 96 * 1024 * 1024
# A connection that has not sent a correct signature by then is closed.
UNVERIFIED_MS_MAX: Final = 60_000
# How often SDK sessions are checked for keys that have expired.
SESSION_CHECK_MS: Final = 1_000

# --- HTTP: time ---------------------------------------------------------------------------------------------------
SWEEP_INTERVAL_MS: Final = 1_000
# From the first byte of a request to the end of its head.
HEADER_READ_MS_MAX = 10_000
# Between two reads while a body is being received.
BODY_IDLE_MS_MAX: Final = 30_000
# From the first byte of a request to the end of its body, however steadily it drips.
REQUEST_READ_MS_MAX: Final = 300_000
# Between the last answer and the next request of a kept connection.
KEEP_ALIVE_IDLE_MS_MAX: Final = 120_000
# A peer that does not read its answers for so long is cut.
WRITE_STALL_MS_MAX = 30_000
# After a refusal the rest of the request is read and thrown away for so long, or the peer would see a reset
# connection instead of the refusal.
LINGER_MS_MAX: Final = 3_000
# How long a stopping router waits for a TLS client to confirm that its connection is closed.
TLS_CLOSE_MS_MAX: Final = 250

# --- Large requests (router.operations.admission) --------------------------------------------------------------------
# Memory that the process uses without any request: the interpreter, the libraries and the catalog.
BASE_BYTES = 96 * 1024 * 1024
# A body is there as bytes, as values and as what is sent; an answer in frames, as items, with its head and in a socket.
COPIES_OF_REQUESTS = 5
# Reads that wait for room; beyond it, and after so long, they are answered ServiceUnavailable.
LARGE_READS_WAITING_MAX = 4_096
LARGE_READS_WAIT_MS_MAX: Final = 3_000
# How often they are looked at while nothing ends.
LARGE_READS_POLL_MS: Final = 100
# Operations and tables whose answers' sizes are remembered; beyond it all are forgotten.
RESPONSE_SIZES_MAX: Final = 4_096

# --- The process --------------------------------------------------------------------------------------------------
# Files and connections beyond those of clients: streams to nodes, the admin port, logs, modules.
OTHER_OPEN_FILES = 512

# --- SDK (gRPC): what one session may make us hold ---------------------------------------------------------------
# Connections beyond one for each session, where signatures are checked: other routers, health checks and strangers.
OTHER_SDK_CONNECTIONS_MAX: Final = 256
# Calls without an answer; beyond it further ones are answered ServiceUnavailable at once.
SESSION_CALLS_IN_FLIGHT_MAX = 4_096
# Of them, operations whose answers may have megabytes (pages, batches, PartiQL); further ones wait for their turn.
SESSION_LARGE_READS_MAX = PIPELINED_REQUESTS_MAX
# Answers not yet written; beyond it nothing more is read from the session.
SESSION_RESPONSE_BYTES_MAX = 16 * 1024 * 1024
# One answer, which the SDK takes with the frame around it; a larger one is refused, or it would end the session.
SDK_RESPONSE_BYTES_MAX = 60 * 1024 * 1024
# One AnswerFrame is closed when it has as much.
ANSWER_FRAME_BYTES_MAX = 1024 * 1024
# Beyond the largest request, what its frame may have.
CALL_FRAME_OVERHEAD_BYTES = 2 * 1024 * 1024

# --- Large requests: what is read in threads ------------------------------------------------------------------------
# Bodies up to this size, or with so few values, are read on the event loop: within some 20 ms.
LIGHT_BODY_BYTES_MAX: Final = 128 * 1024
LIGHT_BODY_VALUES_MAX = 16 * 1024
# The same for the expressions or statements of one batch or transaction, which take up to 8 µs a byte to parse.
LIGHT_TEXTS_BYTES_MAX: Final = 16 * 1024
# Requests that wait for such a thread; beyond it further ones are answered 503 at once.
LARGE_CALLS_WAITING_MAX = 64

# --- Routing ------------------------------------------------------------------------------------------------------
# One timer drives deadlines, back-off and probes.
TICK_MS = 20
# While no operation is under way: waking the process costs more than what it then does.
IDLE_TICK_MS: Final = 500
DEADLINE_SCAN_MS: Final = 100
# An operation that waits for a leader: how often one replica is asked although no hint has come (a lost hint must not
# strand it).
PROBE_MS: Final = 100
# An eventual read that one replica has not answered for so long goes to the next one (a paused process keeps its
# stream open): longer than a loaded node takes, much shorter than an operation's time-out.
EVENTUAL_READ_MS_MAX: Final = 250
# The same for a page of a Query or Scan, and only when nothing at all has come from its node for so long: a full one
# that is filtered takes a node many slices between other work.
EVENTUAL_PAGE_MS_MAX: Final = 1_000
# A write given to a node from which nothing has come for so long, while another one leads its partition by now, is not
# waited for any more: its outcome is unknown, and the client can go on with the new leader.
DEPOSED_SILENCE_MS_MAX: Final = 500
# How long a check of all partitions waits for their leaders: longer than an election, short enough for a person who
# asks how a broken cluster is.
WRITE_CHECK_MS = 1_500
# Partitions that one page of a Scan asks at once: bounds what it may hold before it is merged.
SCAN_PARTITIONS_AT_ONCE_MAX = 16
RETRY_MS_MIN: Final = 20
RETRY_MS_MAX: Final = 200
# A write that found a queue full is sent again only with so much of its time left: a node that is full takes as long.
FULL_QUEUE_WRITE_MS: Final = 1_000
# The same of a large write, which brings megabytes into the log where it has copies in many indexes.
FULL_QUEUE_LARGE_WRITE_MS: Final = 2_500
# One RouterFrame; far below the gRPC message limit so that one frame never delays the next for long.
FRAME_BYTES_MAX: Final = 1024 * 1024
FRAME_OPERATIONS_MAX: Final = 1024
# A larger item of a batch is an operation of its own: all that share one stay far below what a frame takes.
GROUPED_ITEM_BYTES_MAX = 8 * 1024
# Items and expressions of operations queued for one node and not yet written to its stream; above it: OVERLOADED.
QUEUED_BYTES_MAX: Final = 64 * 1024 * 1024

# --- Transactions -------------------------------------------------------------------------------------------------
# After the first no the other partitions' reasons are waited for so long.
OTHER_VOTES_MS_MAX: Final = 500
# Between the messages that tell partitions which transactions all have applied.
TRANSACTIONS_APPLIED_MS: Final = 100
# A read that meets a lock or a change is done again, after a wait that doubles.
TRANSACTION_READS_MAX: Final = 6
TRANSACTION_READ_WAIT_MS: Final = 2
# Tokens of transactions done here that are remembered; their partitions remember all.
TOKENS_MAX: Final = 16_384

# --- Streams to nodes ---------------------------------------------------------------------------------------------
RECONNECT_MS_MIN = 50
RECONNECT_MS_MAX = 500
# The node belongs to another cluster: only an operator can mend that.
MISMATCH_RETRY_MS = 5_000
# How often a router that reaches no majority asks all known addresses for the current nodes, and how long it waits.
DISCOVERY_INTERVAL_MS: Final = 1_000
DISCOVERY_CALL_MS_MAX: Final = 2_000

# --- Catalog ------------------------------------------------------------------------------------------------------
# Each strong catalog read returns the whole catalog, so reads are spaced out according to its size. This bounds what a
# client that asks for tables that do not exist can cost the catalog leader. A small catalog is read without a pause.
CATALOG_READ_BYTES_PER_MS = 8 * 1024
CATALOG_READ_INTERVAL_MS_MAX = 20
# Requests waiting for a strong catalog read; above it: ServiceUnavailable.
CATALOG_WAITERS_MAX = 4_096
# CreateTable and DeleteTable calls held until the catalog copy shows their effect.
TABLE_WATCHES_MAX: Final = 512
# A change of a table that another one overtook is worked out again so often before it is refused. Of changes that race
# one wins a round, so among four the chance to lose them all is one in a hundred million.
TABLE_CHANGE_ATTEMPTS_MAX = 64

# --- Counting tables ----------------------------------------------------------------------------------------------
# DescribeTable waits so long for a count; then it answers the last one.
COUNT_WAIT_MS_MAX = 500
# Calls that wait for one count; further ones get the last one at once.
COUNT_WAITERS_MAX = 512
# Between the beginnings of two counts of one table, and at least so many times what the last one took: whoever asks all
# the time has a large table counted for a tenth of it.
COUNT_INTERVAL_MS_MIN = 2_000
COUNT_REST_FACTOR = 10
# Pages that are read at once for all counts together, which take turns: a small table need not wait for a large one.
COUNT_PAGES_AT_ONCE_MAX = 8
# Pages of one count that nobody answered; then it is given up.
COUNT_FAILURES_MAX = 10
# After so many pages a count makes pauses between them.
COUNT_PAGES_UNPACED_MAX = 64
# Tables whose last count is kept; the oldest goes.
COUNTED_TABLES_MAX = 4_096

# Streams in the catalog, those that are disabled and still readable included; beyond this none is enabled.
STREAMS_MAX = 5000
# Stream records that are written as JSON before the event loop goes on: about a millisecond.
STREAM_RECORDS_PER_SLICE = 200
# How long the event loop waits for its turn while a thread reads a large body. Python's default is ten times that.
THREAD_SWITCH_INTERVAL_S: Final = 0.0005
