"""Validates fault rules, tracks the active ones and computes their combined effects. Pure.

Invariants: every rule expires, so a chaos run that is killed leaves no lasting fault. An invalid rule changes nothing,
and the error explains how to fix it.
"""

import math
from collections.abc import Iterable, Iterator
from dataclasses import dataclass

from replication.transport.shaping import NO_EFFECTS, Direction, LinkEffects
from wire import faults_pb2 as pb

RULES_MAX = 256
ID_CHARACTERS_MAX = 64
TTL_MS_MAX = 600_000
LATENCY_MS_MAX = 30_000
# Longer than node.hosting.syncs.SYNC_STUCK_S, so that a hung disk can be tested too.
SYNC_DELAY_MS_MAX = 60_000
STALL_MS_MAX = 60_000
PAUSE_MS_MAX = 60_000
CLOCK_OFFSET_MS_MAX = 7 * 24 * 3600 * 1000
CLOCK_DRIFT_PPM_MAX = 500_000
FILE_BYTES_MAX = 1 << 62

ANY = "*"


class InvalidRule(ValueError):
    """A fault rule is invalid. The message explains how to fix it."""


@dataclass(frozen=True, slots=True)
class LinkEnd:
    """One direction of the link between this node and a peer or router."""

    is_router: bool
    name: str
    direction: Direction


@dataclass(frozen=True, slots=True)
class MachineEffects:
    """The combined effect of all active rules on the disk and clocks."""

    sync_delay_s: float = 0.0
    sync_fails: bool = False
    disk_full: bool = False
    reads_hang: bool = False
    # 0: no rule limits the size of files.
    file_bytes_max: int = 0
    clock_offset_ms: int = 0
    clock_rate: float = 1.0


NO_MACHINE_EFFECTS = MachineEffects()


@dataclass(frozen=True, slots=True)
class ActiveRule:
    rule: pb.FaultRule
    ends_at: float


class FaultPlan:
    def __init__(self) -> None:
        self._active: dict[str, ActiveRule] = {}

    def set(self, rules: Iterable[pb.FaultRule], *, keep: bool, now: float) -> list[pb.FaultRule]:
        """Activate `rules`, replacing the others unless `keep` is set, and return the rules whose id is new.

        Raises InvalidRule without changing anything.
        """
        wanted = list(rules)
        for rule in wanted:
            check_rule(rule)
        ids = {rule.id for rule in wanted}
        if len(ids) != len(wanted):
            raise InvalidRule("two rules have the same id; rule ids must be unique")
        kept = {name: active for name, active in self._active.items() if keep and name not in ids}
        if len(kept) + len(wanted) > RULES_MAX:
            raise InvalidRule(f"a node accepts at most {RULES_MAX} rules; clear some first")
        new = [rule for rule in wanted if rule.id not in self._active]
        self._active = kept | {rule.id: ActiveRule(rule, now + rule.ttl_ms / 1000) for rule in wanted}
        return new

    def clear(self, ids: Iterable[str] = ()) -> None:
        """Remove the rules with the given ids, or all rules if there are no ids."""
        cleared = set(ids) or set(self._active)
        self._active = {name: active for name, active in self._active.items() if name not in cleared}

    def expire(self, now: float) -> list[str]:
        over = [name for name, active in self._active.items() if active.ends_at <= now]
        self.clear(over) if over else None
        return over

    def next_end(self) -> float:
        """Return the time at which the next rule expires, or infinity if there are no rules."""
        return min((active.ends_at for active in self._active.values()), default=math.inf)

    def active(self) -> list[ActiveRule]:
        """Return the active rules in the order in which they were set."""
        return list(self._active.values())

    def link_effects(self, end: LinkEnd) -> LinkEffects:
        """Return the combined effect of the active rules on one direction of one link."""
        effects = NO_EFFECTS
        for fault in self._links():
            if matches(fault, end):
                effects = effects.combined_with(
                    LinkEffects(
                        cut=fault.cut,
                        latency_s=fault.latency_ms / 1000,
                        jitter_s=fault.jitter_ms / 1000,
                        loss=fault.loss_percent / 100,
                        bytes_per_s=fault.bytes_per_s,
                    )
                )
        return effects

    def _links(self) -> Iterator[pb.LinkFault]:
        return (active.rule.link for active in self._active.values() if active.rule.HasField("link"))

    def machine_effects(self) -> MachineEffects:
        faults = [active.rule.machine for active in self._active.values() if active.rule.HasField("machine")]
        if not faults:
            return NO_MACHINE_EFFECTS
        drift_ppm = sum(fault.clock_drift_ppm for fault in faults)
        return MachineEffects(
            sync_delay_s=sum(fault.sync_delay_ms for fault in faults) / 1000,
            sync_fails=any(fault.sync_fails for fault in faults),
            disk_full=any(fault.disk_full for fault in faults),
            reads_hang=any(fault.reads_hang for fault in faults),
            file_bytes_max=min((fault.file_bytes_max for fault in faults if fault.file_bytes_max), default=0),
            clock_offset_ms=sum(fault.clock_offset_ms for fault in faults),
            clock_rate=1 + max(-CLOCK_DRIFT_PPM_MAX, min(CLOCK_DRIFT_PPM_MAX, drift_ppm)) / 1_000_000,
        )


def matches(fault: pb.LinkFault, end: LinkEnd) -> bool:
    wanted = fault.router if end.is_router else fault.peer
    return wanted in (ANY, end.name) and fault.direction in (pb.FAULT_DIRECTION_BOTH, end.direction)


def check_rule(rule: pb.FaultRule) -> None:
    """Raise InvalidRule if the rule is incomplete, out of range or without effect."""
    if not 1 <= len(rule.id) <= ID_CHARACTERS_MAX:
        raise InvalidRule(f"a rule needs an id of 1 to {ID_CHARACTERS_MAX} characters")
    _within(rule.id, "ttl_ms", rule.ttl_ms, 1, TTL_MS_MAX)
    if rule.HasField("link"):
        _check_link(rule.id, rule.link)
    elif rule.HasField("machine"):
        _check_machine(rule.id, rule.machine)
    else:
        raise InvalidRule(f"rule {rule.id!r} has neither `link` nor `machine`; set one of them")


def _check_link(name: str, fault: pb.LinkFault) -> None:
    if not fault.peer and not fault.router:
        raise InvalidRule(f"rule {name!r} has no remote end; set `peer` or `router` to an id or to {ANY!r}")
    if fault.direction not in pb.FaultDirection.values():
        raise InvalidRule(f"rule {name!r}: unknown direction {fault.direction}")
    _within(name, "latency_ms", fault.latency_ms, 0, LATENCY_MS_MAX)
    _within(name, "jitter_ms", fault.jitter_ms, 0, LATENCY_MS_MAX)
    # This form of the comparison also rejects NaN.
    if not 0 <= fault.loss_percent <= 100:
        raise InvalidRule(f"rule {name!r}: loss_percent must be from 0 to 100, not {fault.loss_percent:g}")
    shaped = (fault.latency_ms, fault.jitter_ms, fault.loss_percent, fault.bytes_per_s)
    if not fault.cut and not fault.reset and not any(shaped):
        raise InvalidRule(
            f"rule {name!r} has no effect on the link; set cut, latency_ms, loss_percent or another effect"
        )


def _check_machine(name: str, fault: pb.MachineFault) -> None:
    _within(name, "sync_delay_ms", fault.sync_delay_ms, 0, SYNC_DELAY_MS_MAX)
    _within(name, "stall_ms", fault.stall_ms, 0, STALL_MS_MAX)
    _within(name, "pause_ms", fault.pause_ms, 0, PAUSE_MS_MAX)
    _within(name, "file_bytes_max", fault.file_bytes_max, 0, FILE_BYTES_MAX)
    _within(name, "clock_offset_ms", fault.clock_offset_ms, -CLOCK_OFFSET_MS_MAX, CLOCK_OFFSET_MS_MAX)
    _within(name, "clock_drift_ppm", fault.clock_drift_ppm, -CLOCK_DRIFT_PPM_MAX, CLOCK_DRIFT_PPM_MAX)
    if fault == pb.MachineFault():
        raise InvalidRule(
            f"rule {name!r} has no effect on the machine; set sync_delay_ms, sync_fails or another effect"
        )


def _within(rule: str, field: str, value: int, least: int, most: int) -> None:
    if not least <= value <= most:
        raise InvalidRule(f"rule {rule!r}: {field} must be from {least} to {most}, not {value}")


def describe(rule: pb.FaultRule) -> str:
    """Describe a rule for users, for example `to node n2: silence` or `every sync takes 100 ms longer`."""
    return _describe_machine(rule.machine) if rule.HasField("machine") else _describe_link(rule.link)


def _describe_link(fault: pb.LinkFault) -> str:
    ends = []
    if fault.peer:
        ends.append("every node" if fault.peer == ANY else f"node {fault.peer}")
    if fault.router:
        ends.append("every router" if fault.router == ANY else f"router {fault.router}")
    preposition = {pb.FAULT_DIRECTION_IN: "from", pb.FAULT_DIRECTION_OUT: "to"}.get(fault.direction, "to and from")
    effects = []
    if fault.cut:
        effects.append("silence")
    if fault.reset:
        effects.append("streams reset")
    if fault.latency_ms or fault.jitter_ms:
        jitter = f" and up to {fault.jitter_ms} ms more" if fault.jitter_ms else ""
        effects.append(f"{fault.latency_ms} ms later{jitter}")
    if fault.loss_percent:
        effects.append(f"{fault.loss_percent:g} % of frames lost")
    if fault.bytes_per_s:
        effects.append(f"at most {fault.bytes_per_s} bytes/s")
    return f"{preposition} {' and '.join(ends)}: {', '.join(effects)}"


def _describe_machine(fault: pb.MachineFault) -> str:
    effects = []
    if fault.sync_delay_ms:
        effects.append(f"every sync takes {fault.sync_delay_ms} ms longer")
    if fault.sync_fails:
        effects.append("the next sync fails")
    if fault.disk_full:
        effects.append("the disk is full")
    if fault.reads_hang:
        effects.append("disk reads hang")
    if fault.file_bytes_max:
        effects.append(f"files cannot grow beyond {fault.file_bytes_max} bytes")
    if fault.clock_offset_ms:
        effects.append(f"the wall clock is {fault.clock_offset_ms:+} ms off")
    if fault.clock_drift_ppm:
        effects.append(f"the clock for time-outs runs {fault.clock_drift_ppm:+} ppm off")
    if fault.stall_ms:
        effects.append(f"the event loop stood still for {fault.stall_ms} ms")
    if fault.pause_ms:
        effects.append(f"the process was stopped for {fault.pause_ms} ms")
    if fault.kill:
        effects.append("the process kills itself")
    return ", ".join(effects)
