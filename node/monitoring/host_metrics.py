"""The metrics that are read from a node's replicas during a scrape. Counters are in node.base.counters.

A scrape runs in its own thread, which must not touch the groups, so the event loop reads the values on its behalf.
"""

import concurrent.futures
from collections import Counter
from collections.abc import Callable, Iterable

from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily
from prometheus_client.registry import Collector

from node.hosting.host import NodeHost
from node.monitoring.transaction_report import open_votes
from replication.transport.grpc import PeerLinks
from topology.placement.assignment import CATALOG_PARTITION
from topology.placement.splits import data_partitions
from topology.status.node_progress import node_states
from wire import catalog_pb2, data_pb2

# A busy event loop must not block the scrape's thread for longer than this.
READ_TIMEOUT_S = 2.0
Families = list[CounterMetricFamily | GaugeMetricFamily]
_PARTITION_GAUGES = {
    "trizone_node_proposals": "Log entries proposed by this replica",
    "trizone_node_applied_index": "Index of the last applied log entry",
    "trizone_node_commit_index": "Highest log index known to be committed",
    "trizone_node_apply_lag_entries": "Log entries committed but not yet applied",
    "trizone_node_commit_lag_entries": "Log entries appended but not yet committed",
    "trizone_node_term": "Raft term",
    "trizone_node_is_leader": "1 if this replica is the leader",
    "trizone_node_rebuilding": "1 if this replica is being rebuilt from its peers",
    "trizone_node_diverged": "1 if this replica has disagreed with the majority since the process started",
    "trizone_node_log_entries": "Entries kept in the log",
    "trizone_node_queue_depth": "Operations waiting to be evaluated or committed",
    "trizone_index_backlog_records": ("Global index changes not yet applied by their target partitions (leader only)"),
    "trizone_index_lag_seconds": "Age of the oldest unapplied global index change (leader only)",
    "trizone_history_bytes": "Size of stream records before compression",
    "trizone_history_limit_bytes": "This replica's share of streams.node_bytes_max",
}


def read_host(host: NodeHost, links: PeerLinks, faults: Iterable[str] = ()) -> Families:
    """Return the current value of every gauge. `faults` holds the descriptions of the active fault rules."""
    metrics = host.metrics
    by_partition = {
        name: GaugeMetricFamily(name, text, labels=("partition",)) for name, text in _PARTITION_GAUGES.items()
    }
    follower_lag = GaugeMetricFamily(
        "trizone_node_follower_lag_entries",
        "Log entries that a follower has not acknowledged (leader only)",
        labels=("partition", "follower"),
    )
    for group_id, partition in host.replicas.items():
        status = host.group(group_id).status()
        is_leader = status.role == "leader"
        values = (
            partition.proposals_total,
            status.applied_index,
            status.commit_index,
            status.commit_index - status.applied_index,
            status.last_index - status.commit_index,
            status.term,
            is_leader,
            status.role == "rebuilding",
            group_id in host.diverged.found,
            status.last_index - status.first_index,
            partition.in_flight,
            partition.index_backlog if is_leader else 0,
            partition.index_lag_ms() / 1000 if is_leader else 0,
            partition.state.history.size_bytes,
            host.replicas.history_bytes_max,
        )
        label = str(group_id)
        for family, value in zip(by_partition.values(), values, strict=True):
            family.add_metric((label,), value)
        for follower in sorted(set(status.membership.members) - {host.settings.node_id}):
            # Only a leader has match indexes, so other replicas report a lag of 0.
            acknowledged = status.match_index.get(follower, status.last_index)
            follower_lag.add_metric((label, follower), status.last_index - acknowledged)
    peers = sum(link.is_up for link in links.links.values())
    return [
        CounterMetricFamily("trizone_node_turns", "Event loop turns that did work", value=metrics.turns),
        CounterMetricFamily("trizone_node_turn_seconds", "Time spent in turns", value=metrics.turn_seconds),
        CounterMetricFamily(
            "trizone_node_cache_misses", "Keys and ranges loaded in threads", value=host.disk_reads.loads_total
        ),
        GaugeMetricFamily("trizone_node_held_messages", "Messages waiting for a sync", value=host.held_messages),
        GaugeMetricFamily(
            "trizone_node_memory_used_bytes", "Memory used by requests and responses", value=host.memory.used_bytes
        ),
        GaugeMetricFamily(
            "trizone_node_memory_limit_bytes", "Memory limit for requests and responses", value=host.memory.bytes_max
        ),
        CounterMetricFamily(
            "trizone_node_memory_push_backs",
            "Requests rejected or delayed because memory was short",
            value=host.memory.pushed_back,
        ),
        GaugeMetricFamily(
            "trizone_node_routers", "Connected routers", value=len({one.router_id for one in host.sessions})
        ),
        GaugeMetricFamily("trizone_node_peers", "Connected peer nodes", value=peers),
        _faults_in_force(faults),
        *_transactions(host),
        *(read_layout(host.catalog) if host.catalog is not None and _leads_catalog(host) else ()),
        *by_partition.values(),
        follower_lag,
    ]


def _leads_catalog(host: NodeHost) -> bool:
    """Whether this node leads the catalog. Only the leader reports the layout, because other copies may be stale."""
    replica = host.replicas.get(CATALOG_PARTITION)
    return replica is not None and replica.group.is_ready_leader


def read_layout(catalog: catalog_pb2.Catalog) -> Families:
    states = GaugeMetricFamily(
        "trizone_cluster_node_state",
        "1 for the current state of each node (catalog leader only)",
        labels=("node", "state"),
    )
    for labels in node_states(catalog).items():
        states.add_metric(labels, 1)
    moves = sum(bool(partition.target_replicas) for partition in catalog.partitions)
    data = data_partitions(catalog)
    split, planned = sum(bool(one.parent) for one in data), sum(bool(one.split.child) for one in data)
    return [
        states,
        GaugeMetricFamily("trizone_cluster_partitions", "Data partitions (catalog leader only)", value=len(data)),
        CounterMetricFamily("trizone_cluster_splits", "Finished splits (catalog leader only)", value=split),
        GaugeMetricFamily("trizone_cluster_splits_planned", "Splits in progress (catalog leader only)", value=planned),
        GaugeMetricFamily("trizone_cluster_moves", "Partitions being moved (catalog leader only)", value=moves),
    ]


_VOTES = {data_pb2.VOTE_YES: "yes", data_pb2.VOTE_NO: "no", data_pb2.VOTE_APPLIED: "applied"}


def _transactions(host: NodeHost) -> Families:
    """Return the transaction metrics of the partitions led here. A transaction counts once per participant."""
    known, held = host.transactions, open_votes(host)
    votes = CounterMetricFamily(
        "trizone_node_transaction_votes",
        "Transaction votes; `applied` counts single-partition transactions",
        labels=("vote",),
    )
    for vote, word in _VOTES.items():
        votes.add_metric((word,), known.votes[vote])
    totals = {
        "trizone_node_transactions_committed": (
            "Multi-partition transactions committed, counted once per partition",
            known.committed,
        ),
        "trizone_node_transactions_cancelled": (
            "Multi-partition transactions cancelled after a yes vote, counted once per partition",
            known.cancelled,
        ),
        "trizone_node_transactions_recovered": (
            "Abandoned transactions finished by a leader on this node",
            known.recovered,
        ),
        "trizone_node_transaction_conflicts": (
            "Reads and writes that found an item locked by a transaction",
            known.conflicts,
        ),
    }
    oldest_ms = max((vote.locked_ms for vote in held), default=0)
    return [
        votes,
        *(CounterMetricFamily(name, text, value=value) for name, (text, value) in totals.items()),
        GaugeMetricFamily("trizone_node_transactions_open", "Transactions holding locks on this node", value=len(held)),
        GaugeMetricFamily(
            "trizone_node_transaction_oldest_open_ms",
            "Age of the oldest transaction lock on this node",
            value=oldest_ms,
        ),
    ]


def _faults_in_force(faults: Iterable[str]) -> GaugeMetricFamily:
    # The description is the label, so that a chart can show it. Few faults are active, and only for minutes.
    family = GaugeMetricFamily("trizone_node_faults", "Active injected faults, by effect", labels=("fault",))
    for fault, number in Counter(faults).items():
        family.add_metric((fault,), number)
    return family


class HostCollector(Collector):
    """A Prometheus collector that reads a node's gauges on its event loop."""

    def __init__(
        self, read: Callable[[], Families], call_soon_threadsafe: Callable[[Callable[[], None]], object]
    ) -> None:
        self._read = read
        self._call_soon_threadsafe = call_soon_threadsafe

    def collect(self) -> Iterable[CounterMetricFamily | GaugeMetricFamily]:
        """Collect the gauges in the scrape's thread. The result is empty if the event loop is too slow."""
        found: concurrent.futures.Future[Families] = concurrent.futures.Future()

        def read() -> None:
            try:
                found.set_result(self._read())
            except Exception as error:
                found.set_exception(error)

        self._call_soon_threadsafe(read)
        try:
            return found.result(READ_TIMEOUT_S)
        except TimeoutError:
            return ()
