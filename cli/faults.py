"""`trizone fault`: inject and clear link, disk, clock and request faults in a running cluster.

Invariants: every fault except a kill expires automatically (`--for`). A link is cut at both ends, so a restarted node
stays cut off. If a request to one node fails, the error is printed and the other nodes still get theirs.
"""

from __future__ import annotations

import json
import math
from collections.abc import Callable, Iterable
from contextlib import closing
from pathlib import Path
from typing import Annotated, Any

import typer
from rich.markup import escape
from rich.table import Table

from cli.completion import complete_az, complete_node, complete_process
from cli.console import note, out, say, show
from cli.options import DataOption, JsonOption
from local.base.errors import EXIT_USAGE, CommandError, unknown_name
from local.base.invocation import TRIZONE
from local.clients.faults import IN, OUT, FaultClient, FaultError, link_rule, machine_rule
from local.clients.request_faults import RequestFaults
from local.data_dir.folder import DEFAULT_FOLDER, ClusterFolder
from local.status.member_discovery import current_settings
from runtime.listening import reachable_host
from topology.base.addresses import join_address
from topology.settings.certificates import operator_certificates
from topology.settings.cluster import ClusterSettings
from wire import fault_rules
from wire import faults_pb2 as pb

DEFAULT_FOR_S = 60.0

fault = typer.Typer(no_args_is_help=True, help="Inject faults (requires `trizone up --fault-injection`).")

ForOption = Annotated[float, typer.Option("--for", min=0.001, max=600, help="Duration of the fault in seconds.")]
EndArgument = Annotated[
    str, typer.Argument(help="Node or router name, such as n1 or r1.", autocompletion=complete_process)
]
NodeArgument = Annotated[
    str, typer.Argument(metavar="NODE", help="Node name, such as n1.", autocompletion=complete_node)
]
OneWayOption = Annotated[bool, typer.Option("--one-way", help="Affect only traffic from FIRST to SECOND.")]

# Fault rules, keyed by node id.
Rules = dict[str, list[pb.FaultRule]]


class _Cluster:
    """Builds fault rules and sends them to the nodes of one data directory."""

    def __init__(self, data: Path) -> None:
        folder = ClusterFolder(data)
        self.settings: ClusterSettings = current_settings(folder)
        self.nodes = {node.id: join_address(reachable_host(node.host), node.port) for node in self.settings.nodes}
        self.routers = set(self.settings.routing_zones)
        self._option = folder.option
        self._token = folder.fault_token()
        self._certificates = operator_certificates(folder.settings())

    def require_node(self, name: str) -> str:
        if name not in self.nodes:
            raise unknown_name("node", name, self.nodes)
        return name

    def link_rules(self, first: str, second: str, *, one_way: bool, for_s: float, **effects: Any) -> Rules:
        """Build the rules for traffic from `first` to `second` and, unless `one_way` is set, for the reverse direction.

        A cut is installed at both ends. Effects that would add up (delay, loss) are installed only at the sender, or at
        the receiving node if the sender is a router.
        """
        for name in (first, second):
            if name not in self.settings.zones:
                raise unknown_name("node", name, self.settings.zones)
        if first == second or {first, second} <= self.routers:
            raise CommandError(
                f"there is no link between {first} and {second}",
                hint="specify two nodes, or a node and a router or cache node",
                exit_code=EXIT_USAGE,
            )
        rules: Rules = {}
        for sender, receiver in ((first, second),) if one_way else ((first, second), (second, first)):
            ends = [(sender, receiver, OUT), (receiver, sender, IN)]
            ends = [end for end in ends if end[0] in self.nodes][: 2 if effects.get("cut") else 1]
            for here, there, direction in ends:
                other = {"router": there} if there in self.routers else {"peer": there}
                rules.setdefault(here, []).append(link_rule(for_s=for_s, direction=direction, **other, **effects))
        return rules

    def apply(self, rules: Rules) -> None:
        """Add the rules to each node's active rules. Raises CommandError if no node accepted them."""

        def add(name: str, client: FaultClient) -> None:
            new = {rule.id for rule in rules[name]}
            for active in client.set(rules[name], keep=True).faults:
                if active.rule.id in new:
                    say(f"{name}: {active.text} (expires in {math.ceil(active.ms_left / 1000)} s)")

        self.each(rules, add)
        say(f"clear it with: {TRIZONE} fault clear{self._option}")

    def kill(self, node: str) -> None:
        """Make a node kill itself. This is the only fault that does not expire. Raises CommandError."""
        rule = machine_rule(for_s=1.0, kill=True)
        self.each([self.require_node(node)], lambda _, client: client.add(rule))
        say(f"{node} is killing itself; restart it with: {TRIZONE} start {node}{self._option}")

    def each(self, names: Iterable[str], act: Callable[[str, FaultClient], None]) -> None:
        """Call `act` for each node. Raises the last error if the call failed for every node."""
        failed: list[FaultError] = []
        wanted = list(names)
        for name in wanted:
            with FaultClient(self.nodes[name], self._token, self._certificates) as client:
                try:
                    act(name, client)
                except FaultError as error:
                    failed.append(error)
                    note(f"{name}: request failed: {error}")
        if failed and len(failed) == len(wanted):
            raise failed[-1]


@fault.command()
def cut(
    first: EndArgument,
    second: EndArgument,
    for_s: ForOption = DEFAULT_FOR_S,
    one_way: OneWayOption = False,
    data: DataOption = DEFAULT_FOLDER,
) -> None:
    """Block all traffic between two nodes, or between a node and a router.

    Example: trizone fault cut n1 n2 --for 5
    Example: trizone fault cut n1 r1 --one-way
    """
    cluster = _Cluster(data)
    cluster.apply(cluster.link_rules(first, second, one_way=one_way, for_s=for_s, cut=True))


@fault.command()
def delay(
    first: EndArgument,
    second: EndArgument,
    ms: Annotated[int, typer.Option("--ms", min=0, help="Added latency in milliseconds.")],
    jitter_ms: Annotated[
        int, typer.Option("--jitter-ms", min=0, help="Maximum random extra latency in milliseconds.")
    ] = 0,
    for_s: ForOption = DEFAULT_FOR_S,
    one_way: OneWayOption = False,
    data: DataOption = DEFAULT_FOLDER,
) -> None:
    """Delay all traffic on a link without reordering it.

    Example: trizone fault delay n1 n2 --ms 200 --jitter-ms 50
    """
    cluster = _Cluster(data)
    effects = {"latency_ms": ms, "jitter_ms": jitter_ms}
    cluster.apply(cluster.link_rules(first, second, one_way=one_way, for_s=for_s, **effects))


@fault.command()
def loss(
    first: EndArgument,
    second: EndArgument,
    percent: Annotated[float, typer.Option("--percent", min=0, max=100, help="Percentage of frames to drop.")],
    for_s: ForOption = DEFAULT_FOR_S,
    one_way: OneWayOption = False,
    data: DataOption = DEFAULT_FOLDER,
) -> None:
    """Simulate packet loss on a link.

    As with TCP, a dropped frame is retransmitted later and delays all frames behind it.

    Example: trizone fault loss n1 n2 --percent 5
    """
    cluster = _Cluster(data)
    cluster.apply(cluster.link_rules(first, second, one_way=one_way, for_s=for_s, loss_percent=percent))


@fault.command()
def reset(first: EndArgument, second: EndArgument, data: DataOption = DEFAULT_FOLDER) -> None:
    """Reset the connections of a link once. The processes then reconnect.

    Example: trizone fault reset n1 n2
    """
    cluster = _Cluster(data)
    cluster.apply(cluster.link_rules(first, second, one_way=False, for_s=1.0, reset=True))


@fault.command()
def az(
    name: Annotated[
        str, typer.Argument(metavar="AZ", help="Availability zone, such as az-b.", autocompletion=complete_az)
    ],
    for_s: ForOption = DEFAULT_FOR_S,
    data: DataOption = DEFAULT_FOLDER,
) -> None:
    """Isolate an availability zone, so that its nodes and routers can reach only each other.

    A router without an AZ, such as the one in the default cluster, loses only its links to the nodes in this AZ.

    Example: trizone fault az az-b --for 10
    """
    cluster = _Cluster(data)
    cluster.apply(az_rules(cluster.settings, name, for_s=for_s))


def az_rules(settings: ClusterSettings, name: str, *, for_s: float) -> Rules:
    """Build the rules that cut off the AZ `name`. Raises CommandError if there is no such AZ."""
    nodes = {node.id: node.az for node in settings.nodes}
    try:
        return fault_rules.az_rules(name, nodes=nodes, routers=settings.routing_zones, for_s=for_s)
    except KeyError as error:
        raise unknown_name("AZ", name, settings.azs) from error


@fault.command("slow-disk")
def slow_disk(
    node: NodeArgument,
    ms: Annotated[int, typer.Option("--ms", min=1, help="Added latency per sync in milliseconds.")],
    for_s: ForOption = DEFAULT_FOR_S,
    data: DataOption = DEFAULT_FOLDER,
) -> None:
    """Slow down every sync of a node's log.

    Example: trizone fault slow-disk n1 --ms 100
    """
    _inject_on_node(data, node, for_s, sync_delay_ms=ms)


@fault.command("hang-reads")
def hang_reads(node: NodeArgument, for_s: ForOption = DEFAULT_FOR_S, data: DataOption = DEFAULT_FOLDER) -> None:
    """Make a node's disk reads hang, with nothing cached. The node then gives up its leaderships.

    Example: trizone fault hang-reads n1
    """
    _inject_on_node(data, node, for_s, reads_hang=True)


@fault.command("fail-sync")
def fail_sync(node: NodeArgument, for_s: ForOption = DEFAULT_FOR_S, data: DataOption = DEFAULT_FOLDER) -> None:
    """Make a node's next disk sync fail. The node then stops, by design.

    Example: trizone fault fail-sync n1
    """
    _inject_on_node(data, node, for_s, sync_fails=True)


@fault.command("full-disk")
def full_disk(node: NodeArgument, for_s: ForOption = DEFAULT_FOR_S, data: DataOption = DEFAULT_FOLDER) -> None:
    """Make a node's next write fail as if the disk were full. The node then stops, by design.

    Example: trizone fault full-disk n1
    """
    _inject_on_node(data, node, for_s, disk_full=True)


@fault.command()
def clock(
    node: NodeArgument,
    offset_ms: Annotated[int, typer.Option("--offset-ms", help="Wall clock offset in milliseconds.")] = 0,
    drift_ppm: Annotated[
        int, typer.Option("--drift-ppm", help="Drift of the monotonic clock in parts per million; negative is slower.")
    ] = 0,
    for_s: ForOption = DEFAULT_FOR_S,
    data: DataOption = DEFAULT_FOLDER,
) -> None:
    """Skew a node's clocks.

    Example: trizone fault clock n1 --offset-ms=-30000
    Example: trizone fault clock n1 --drift-ppm 50000
    """
    _inject_on_node(data, node, for_s, clock_offset_ms=offset_ms, clock_drift_ppm=drift_ppm)


@fault.command()
def stall(
    node: NodeArgument,
    ms: Annotated[int, typer.Option("--ms", min=1, help="Duration of the stall in milliseconds.")],
    data: DataOption = DEFAULT_FOLDER,
) -> None:
    """Stall a node once, as if its process were swapping.

    Example: trizone fault stall n1 --ms 3000
    """
    _inject_on_node(data, node, ms / 1000, stall_ms=ms)


@fault.command()
def pause(
    node: NodeArgument,
    for_s: ForOption = 10.0,
    data: DataOption = DEFAULT_FOLDER,
) -> None:
    """Suspend a node's process temporarily, like `kill -STOP` followed by `kill -CONT`.

    Its connections stay open, but it sends nothing.

    Example: trizone fault pause n1 --for 10
    """
    _inject_on_node(data, node, for_s, pause_ms=round(for_s * 1000))


@fault.command()
def kill(node: NodeArgument, data: DataOption = DEFAULT_FOLDER) -> None:
    """Make a node kill itself, like `kill -9`, wherever it runs.

    The node is not restarted automatically.

    Example: trizone fault kill n1
    """
    _Cluster(data).kill(node)


def _inject_on_node(data: Path, node: str, for_s: float, **effects: Any) -> None:
    cluster = _Cluster(data)
    cluster.apply({cluster.require_node(node): [machine_rule(for_s=for_s, **effects)]})


@fault.command()
def request(
    kind: Annotated[
        str,
        typer.Argument(
            metavar="KIND",
            help="One of lost-response, stale-read, index-lag, short-page, unprocessed, reorder, conflict, throttle, "
            "error, delay and duplicate.",
        ),
    ],
    *,
    operation: Annotated[str | None, typer.Option(help="Select only this operation, such as PutItem.")] = None,
    table: Annotated[str | None, typer.Option(help="Select only requests that use this table.")] = None,
    index: Annotated[str | None, typer.Option(help="Select only reads of this index.")] = None,
    region: Annotated[str | None, typer.Option(help="Select only requests to this region.")] = None,
    skip: Annotated[int, typer.Option(min=0, help="Number of matching requests to let through first.")] = 0,
    count: Annotated[
        int | None, typer.Option(min=0, help="Number of faults; 0 is no limit (default: 1, or 0 with --probability).")
    ] = None,
    probability: Annotated[float | None, typer.Option(help="Chance that a matching request fails, up to 1.")] = None,
    seed: Annotated[int, typer.Option(help="Seed for --probability.")] = 0,
    spare_retries: Annotated[
        bool, typer.Option("--spare-retries", help="Let each retry or next page through.")
    ] = False,
    skip_writes: Annotated[int, typer.Option(min=0, help="stale-read, index-lag: writes that the read sees.")] = 0,
    entries: Annotated[int, typer.Option(min=1, help="unprocessed: number of entries to leave unprocessed.")] = 1,
    error: Annotated[str | None, typer.Option(help="error: its code (default: InternalServerError).")] = None,
    delay_ms: Annotated[int | None, typer.Option(min=1, help="delay: its length (default: 1000).")] = None,
    close: Annotated[bool, typer.Option("--close", help="lost-response: close the connection.")] = False,
    for_s: ForOption = 600.0,
    data: DataOption = DEFAULT_FOLDER,
) -> None:
    """Inject a fault into selected DynamoDB requests.

    Example: trizone fault request lost-response --operation UpdateItem
    Example: trizone fault request unprocessed --table orders --entries 15
    Example: trizone fault request throttle --probability 0.2 --seed 7
    """
    rule: dict[str, Any] = {"kind": kind, "operation": operation, "table": table, "index": index, "region": region}
    rule |= {"skip": skip, "count": count, "probability": probability, "seed": seed, "spare_retries": spare_retries}
    rule |= {"skip_writes": skip_writes, "entries": entries, "error": error, "delay_ms": delay_ms, "close": close}
    folder = ClusterFolder(data)
    with closing(RequestFaults(folder)) as faults:
        rule_id = faults.add(rule | {"seconds": for_s})
    say(f"{rule_id}: {kind} (expires in {math.ceil(for_s)} s)")
    regions = folder.regions()
    for one in [regions[region]] if region in regions else regions.values() or [folder]:
        say(f"clear it with: {TRIZONE} fault clear{one.option}")


def _on_routers(data: Path, act: Callable[[RequestFaults], object]) -> None:
    """Call `act` on the routers' request rules. Errors are only printed, so that node faults are still handled."""
    try:
        with closing(RequestFaults(ClusterFolder(data))) as faults:
            act(faults)
    except CommandError as error:
        note(f"rules for requests: {error}")


@fault.command("list")
def list_faults(
    data: DataOption = DEFAULT_FOLDER,
    as_json: JsonOption = False,
) -> None:
    """List the active faults and when they expire.

    Example: trizone fault list
    """
    cluster = _Cluster(data)
    found: list[dict[str, Any]] = []

    def add(name: str, client: FaultClient) -> None:
        for active in client.describe().faults:
            found.append({"node": name, "id": active.rule.id, "fault": active.text, "heals_in_ms": active.ms_left})

    def add_rules(faults: RequestFaults) -> None:
        for rule in faults.describe():
            text = f"{rule['text']} ({rule['injections']} injected)"
            found.append({"node": rule["router"], "id": rule["id"], "fault": text, "heals_in_ms": rule["ms_left"]})

    cluster.each(cluster.nodes, add)
    _on_routers(data, add_rules)
    if as_json:
        typer.echo(json.dumps(found, indent=2))
        return
    table = Table(title="active faults", title_justify="left", header_style="bold")
    for heading in ("node", "id", "fault", "expires in (s)"):
        table.add_column(heading, justify="right" if heading.startswith("expires") else "left")
    for one in found:
        table.add_row(one["node"], escape(one["id"]), escape(one["fault"]), f"{one['heals_in_ms'] / 1000:.1f}")
    show(out, table) if table.row_count else say("no active faults")


@fault.command()
def clear(
    nodes: Annotated[
        list[str] | None,
        typer.Argument(metavar="[NODE]...", help="Nodes to clear (default: all nodes).", autocompletion=complete_node),
    ] = None,
    data: DataOption = DEFAULT_FOLDER,
) -> None:
    """Clear all active faults. Without NODE, this includes the rules for requests.

    Example: trizone fault clear
    """
    cluster = _Cluster(data)
    names = [cluster.require_node(name) for name in nodes or cluster.nodes]
    healed: list[str] = []

    def heal(name: str, client: FaultClient) -> None:
        client.clear()
        healed.append(name)

    cluster.each(names, heal)
    if not nodes:
        _on_routers(data, RequestFaults.clear)
    say(f"cleared faults on: {', '.join(healed)}")
