"""The one list of active faults, which `trizone status`, `trizone fault list` and the console show. Pure.

Invariant: each sentence describes what the processes report, whichever tool injected the fault. A process that is down
is listed whatever the cause, because a kill looks like a crash.
"""

import math
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Final, NamedTuple

from runtime.json_type import Json
from runtime.pauses import Pause
from runtime.plurals import listed
from topology.base.faults import FAULTS
from topology.base.tunables import HELD_MS
from topology.status.fault_links import Link, Network
from wire import catalog_pb2
from wire import faults_pb2 as pb
from wire.data_pb2 import NodeStatus

DOWN: Final = "down"
SILENT: Final = "silent"
REQUEST: Final = "request"
REGION_LINK: Final = "region-link"
FAILS_WRITES: Final = "fails every write because of a request fault"
# The kind of a rule that this version cannot describe.
OTHER: Final = "other"
# The kinds of the faults that keep a process from responding.
OUTAGES: Final = {DOWN: "is down", SILENT: "is not responding", "pause": "is paused", "stall": "is stalled"}


class Delay(NamedTuple):
    field: str
    what: str
    # None for the index delay, which has its own catalog command.
    tunable: catalog_pb2.Tunable | None


DELAYS: Final = {
    "replica-delay": Delay("replica_delay_ms", "eventually consistent reads", catalog_pb2.REPLICA_DELAY_MS),
    "index-delay": Delay("index_delay_ms", "global indexes", None),
    "stream-delay": Delay("stream_delay_ms", "stream records", catalog_pb2.STREAM_DELAY_MS),
}
# By field of a rule. If several faults set a field, the first one in the table names it.
_KINDS: Final = {field: fault.name for fault in reversed(FAULTS) for field in fault.fields}


class Part(NamedTuple):
    """One process's rule for a fault."""

    process: str
    id: str
    text: str
    ms_left: int | None


@dataclass(frozen=True, slots=True)
class ActiveFault:
    id: str
    kind: str
    text: str
    # None if the fault lasts until it is healed.
    ms_left: int | None = None
    # The victims, or the two regions of a region link.
    processes: tuple[str, ...] = ()
    links: tuple[Link, ...] = ()
    parts: tuple[Part, ...] = ()

    @property
    def line(self) -> str:
        if self.kind == SILENT:
            # The process may be paused for a limited time, but only on its own machine can that be seen.
            return self.text
        left = "until healed" if self.ms_left is None else f"{math.ceil(self.ms_left / 1000)} s left"
        return f"{self.text} ({left})"

    def to_json(self) -> Json:
        return {name: getattr(self, name) for name in ("id", "kind", "text", "ms_left", "processes", "links")}


def outage(role: str, name: str, pause: Pause | None, *, is_silent: bool) -> ActiveFault:
    """Describe a process that does not respond. `pause` is known only if it runs on this machine."""
    kind, ms_left = pause or (SILENT if is_silent else DOWN, None)
    return ActiveFault(f"{kind}-{name}", kind, f"{role} {name} {OUTAGES[kind]}", ms_left, (name,))


def injected_faults(
    network: Network, statuses: Sequence[NodeStatus], rules: Mapping[str, Sequence[Json]]
) -> list[ActiveFault]:
    """List all faults except outages. `rules` has the request rules of each router that responded."""
    delays = max((status.delays for status in statuses), key=lambda one: one.version, default=catalog_pb2.Catalog())
    # Until an upgrade is finished, nodes report only the text of their rules.
    undetailed = [
        ActiveFault(f"{status.node_id}-{text}", OTHER, f"node {status.node_id}: {text.partition(': ')[2]}")
        for status in statuses
        for text in (() if status.active_faults else status.faults)
    ]
    ruled = rule_faults(network, {status.node_id: status.active_faults for status in statuses})
    return sorted((*ruled, *undetailed, *request_faults(rules), *delay_faults(delays)), key=lambda fault: fault.text)


def rule_faults(network: Network, by_node: Mapping[str, Iterable[pb.ActiveFault]]) -> Iterator[ActiveFault]:
    """Describe the nodes' rules. Those that one command set on several links are one fault."""
    groups: dict[tuple[str, str, str], tuple[set[Link], list[Part]]] = {}
    for node, active in ((name, one) for name in sorted(by_node) for one in by_node[name]):
        rule, part = active.rule, Part(node, active.rule.id, active.text, active.ms_left)
        if affected := set(network.links_of(node, rule.link)):
            fault_id = rule.id.removesuffix(f"-{rule.link.peer or rule.link.router}")
            links, parts = groups.setdefault((fault_id, *_link_effect(rule.link)), (set(), []))
            links.update(affected)
            parts.append(part)
        # While a node responds, its pause, stall or kill has either not begun or is over.
        elif not (rule.machine.pause_ms or rule.machine.stall_ms or rule.machine.kill):
            kind = _KINDS.get(next((field.name for field, _ in rule.machine.ListFields()), ""), OTHER)
            text = _machine_text(node, rule.machine) or f"node {node}: {active.text}"
            yield ActiveFault(f"{rule.id}-{node}", kind, text, active.ms_left, (node,), parts=(part,))
    for (fault_id, kind, effect), (links, parts) in groups.items():
        # Fault.zone_rule_id puts the AZ that the user named into the id.
        sides = network.sides_of(links, preferred=fault_id.partition("-")[2])
        text = f"traffic {sides.where} {effect}"
        if sides.is_two_way and kind == "cut":
            is_single = len(links) == 2
            text = f"the link {sides.where} is cut" if is_single else f"{sides.near} is cut off from {sides.far}"
        ms_left = max(part.ms_left or 0 for part in parts)
        yield ActiveFault(fault_id, kind, text, ms_left, sides.victims, tuple(sorted(links)), tuple(parts))


def _link_effect(fault: pb.LinkFault) -> tuple[str, str]:
    """Return the kind of a link fault, and its effect in words that follow "traffic"."""
    if fault.cut:
        return "cut", "is dropped"
    jitter = f" to {fault.latency_ms + fault.jitter_ms:,}" if fault.jitter_ms else ""
    effects = {
        "delay": (fault.latency_ms or fault.jitter_ms) and f"is delayed by {fault.latency_ms:,}{jitter} ms",
        "loss": fault.loss_percent and f"loses {fault.loss_percent:g} % of its packets",
        "bandwidth": fault.bytes_per_s and f"is limited to {fault.bytes_per_s:,} bytes/s per link",
        "reset": fault.reset and "had its connections reset",
    }
    found = {kind: str(text) for kind, text in effects.items() if text}
    return next(iter(found), OTHER), listed(list(found.values())) or "is disturbed"


def _machine_text(node: str, fault: pb.MachineFault) -> str:
    offset_ms, drift_ppm = fault.clock_offset_ms, fault.clock_drift_ppm
    effects = (
        fault.sync_delay_ms and f"takes {fault.sync_delay_ms:,} ms longer for every disk sync",
        fault.sync_fails and "will fail its next disk sync",
        fault.disk_full and "has a full disk",
        fault.reads_hang and "has a disk whose reads hang",
        fault.file_bytes_max and f"cannot write files over {fault.file_bytes_max:,} bytes",
        offset_ms and f"has a clock that is {abs(offset_ms):,} ms {'ahead' if offset_ms > 0 else 'behind'}",
        drift_ppm and f"has a clock that runs {abs(drift_ppm) / 10_000:g} % {'fast' if drift_ppm > 0 else 'slow'}",
    )
    return f"node {node} {listed([str(text) for text in effects if text])}" if any(effects) else ""


def failing_routers(rules: Mapping[str, Sequence[Json]]) -> frozenset[str]:
    """Return the routers on which a request fault fails every write."""
    return frozenset(name for name, some in rules.items() if any(rule.get("fails_every_write") for rule in some))


def request_faults(rules: Mapping[str, Sequence[Json]]) -> Iterator[ActiveFault]:
    faults: dict[str, ActiveFault] = {}
    for router, rule in ((name, one) for name in sorted(rules) for one in rules[name]):
        new = ActiveFault(rule["id"], REQUEST, rule["sentence"], rule["ms_left"])
        part = Part(router, rule["id"], f"{rule['text']} ({rule['injections']} injected)", rule["ms_left"])
        known = faults.get(rule["id"], new)
        faults[rule["id"]] = replace(known, processes=(*known.processes, router), parts=(*known.parts, part))
    for fault in faults.values():
        is_partial = len(fault.processes) < len(rules)
        yield replace(fault, text=f"{fault.text}, only through {listed(fault.processes)}") if is_partial else fault


def delay_faults(delays: catalog_pb2.Catalog) -> Iterator[ActiveFault]:
    for kind, delay in DELAYS.items():
        delay_ms = getattr(delays, delay.field)
        # Followers that are held back belong to a request fault, and are released with it.
        if delay_ms and (delay.field, delay_ms) != ("replica_delay_ms", HELD_MS):
            yield ActiveFault(kind, kind, f"{delay.what} lag behind writes by at least {delay_ms:,} ms")
    for link in delays.region_links:
        effects = (link.is_paused and "paused", link.delay_ms and f"delayed by {link.delay_ms:,} ms")
        text = f"the link between {link.first} and {link.second} is {listed([str(one) for one in effects if one])}"
        yield ActiveFault(f"link-{link.first}-{link.second}", REGION_LINK, text, None, (link.first, link.second))


def link_repair(fault: ActiveFault) -> Json:
    """Return the request for /api/links that heals a region link."""
    return {"first": fault.processes[0], "second": fault.processes[1], "delay_ms": 0, "is_paused": False}
