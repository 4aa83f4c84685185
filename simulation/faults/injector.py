"""Injects the kinds of fault that the seed chose, at random times.

Every fault except the loss of a machine ends automatically or with `stop`. No fault reorders the messages of a stream.
"""

from collections.abc import Callable

from simulation.base.knobs import ROUTERS, ZONES, Fault
from simulation.base.situations import MINORITY_BROKEN
from simulation.base.world import World
from simulation.cluster.assembly import Cluster
from simulation.cluster.machine import Machine
from simulation.cluster.router import RouterMachine
from simulation.faults.aimed import AimedFaults
from simulation.faults.emptied_disks import empty_founders
from simulation.faults.forgetting_disks import ForgetfulDisks
from simulation.faults.key_changes import KeyChanges
from simulation.faults.lost_disks import LostDisks
from simulation.faults.moves import Operator
from simulation.faults.node_changes import NodeChanges
from simulation.faults.power_cuts import PowerCuts
from simulation.faults.splitter import Splitter
from simulation.faults.torn import TornTransactions
from simulation.liveness.majority import choose_faulty_minority, draw_delay_s, keep_faulty

AFTER_TRANSFER_S = (0.0, 0.02)
# The jumps range from a time server's correction to an operator setting the wrong hour.
CLOCK_JUMPS_MS = (2_000, 60_000, 4 * 3_600_000)
ROLLING_INTERVAL_S = (0.3, 2.0)
# Half of the slow faults last long enough to be detected.
SLOW_FAULT_S = (0.2, 3.0)
# 1 MiB is below every job's reserve, 20 MiB suffices only to copy a replica, and 300 MiB is too little to start a move.
LOW_SPACE_BYTES = (1 << 20, 1 << 20, 20 << 20, 300 << 20)
LASTING_FAULT_PROBABILITY = 0.3
# The faults that can be aimed at a specific machine.
_AIMABLE = (
    *(Fault.KILL, Fault.POWER_LOSS, Fault.PAUSE, Fault.ISOLATE, Fault.SILENCE, Fault.FAILED_SYNC, Fault.FULL_DISK),
    *(Fault.LOST_DISK, Fault.FORGETFUL_DISKS, Fault.LOST_MACHINE, Fault.POWER_CUT, Fault.SILENT_LOSS),
)


class Faults:
    def __init__(self, cluster: Cluster) -> None:
        self.counts: dict[str, int] = {}
        self._cluster = cluster
        self._world = cluster.world
        self._machines = cluster.machines
        self._routers = cluster.routers
        self._network = cluster.network
        self._pipes = cluster.pipes
        self._knobs = cluster.knobs
        self._randomness = cluster.world.random_stream("faults")
        self._is_stopped = False
        self._lost_disks = LostDisks(cluster.world, cluster.machines, cluster.network, self._randomness, cluster.knobs)
        self._forgetful_disks = ForgetfulDisks(cluster, cluster.world.random_stream("forgetting"))
        self._power_cuts = PowerCuts(cluster, cluster.world.random_stream("power cuts"))
        self._aimed = AimedFaults(cluster, cluster.world.random_stream("aimed"), self._inject_aimed)
        # The victim of the aimed fault that is being injected.
        self._target: Machine | None = None
        self._torn = TornTransactions(
            cluster.world,
            cluster.machines,
            cluster.routers,
            cluster.checks.transactions,
            cluster.world.random_stream("torn"),
            cluster.knobs.pace,
        )
        self.operator = Operator(cluster, cluster.world.random_stream("operator"))
        self.node_changes = NodeChanges(cluster, self.operator, self._lost_disks.can_survive_loss)
        self.key_changes = KeyChanges(cluster, self.operator)
        self._splitter = Splitter(cluster, self.operator)
        self._actions: dict[Fault, Callable[[], None]] = {
            Fault.KILL: lambda: self._victim().crash(power_loss=False),
            Fault.POWER_LOSS: lambda: self._victim().crash(power_loss=True),
            Fault.BLACKOUT: self._blackout,
            Fault.PAUSE: self._pause,
            Fault.RESET: lambda: self._network.reset(*self._pair()),
            Fault.CUT: lambda: self._network.cut(*self._pair(), self._seconds(0.1, 3.0)),
            Fault.ISOLATE: self._isolate,
            Fault.SLOW_LINK: self._slow_link,
            Fault.SLOW_SYNC: self._slow_sync,
            Fault.FAILED_SYNC: self._fail_sync,
            Fault.HUNG_READS: self._hang_reads,
            Fault.TRANSFER: self._transfer,
            Fault.SILENCE: self._silence,
            Fault.LOSSY_LINK: self._lossy_link,
            Fault.FULL_DISK: self._fill_disk,
            Fault.CLOCK_JUMP: self._jump_clock,
            Fault.CLOCK_RATE: self._change_rates,
            Fault.RESTART_ALL: self._restart_all,
            Fault.ROLLING_RESTART: lambda: self._restart_next(self._randomness.sample(self._nodes, len(self._nodes))),
            Fault.LOST_DISK: self._lose_disk,
            Fault.FORGETFUL_DISKS: self._roll_back_disks,
            Fault.POWER_CUT: lambda: self._power_cuts.cut(self._victim()),
            Fault.SILENT_LOSS: lambda: self._power_cuts.lose_silently(self._victim()),
            Fault.LOST_MACHINE: lambda: self._lost_disks.lose_machine(self._victim()),
            Fault.EMPTIED_FOUNDERS: self._empty_founders,
            Fault.LOW_SPACE: self._take_space,
            Fault.MOVE: self.operator.move,
            Fault.TORN: self._torn.arm,
            Fault.ROUTER_KILL: lambda: self._router().crash(),
            Fault.ROUTER_PAUSE: self._pause_router,
            Fault.ROUTER_RESET: lambda: self._pipes.reset(*self._router_pair()),
            Fault.ROUTER_CUT: self._cut_router,
        }

    @property
    def _nodes(self) -> list[str]:
        return list(self._machines)

    def _zone(self, node_id: str) -> str:
        return self._machines[node_id].az

    def _seconds(self, least: float, most: float) -> float:
        """Sample the duration of a fault, scaled by the cluster's pace."""
        return self._randomness.uniform(least, most) * self._knobs.pace

    def begin(self) -> None:
        """Start the faults, node changes, key changes and splits. They continue until `stop`."""
        self.node_changes.begin()
        self.key_changes.begin()
        self._splitter.begin()
        self.begin_faults()

    def begin_faults(self) -> None:
        """Start only the faults, without node changes, key changes or splits."""
        self._forgetful_disks.earliest_s = self._power_cuts.earliest_s = self._world.now
        if self._knobs.faults:
            self._aimed.begin()
            self._schedule_fault()

    def _schedule_fault(self) -> None:
        self._world.at(self._randomness.expovariate(1 / self._knobs.fault_interval_s), self._inject_random)

    def _inject_random(self) -> None:
        if self._is_stopped:
            return
        self._inject(self._randomness.choice(self._knobs.faults))
        self._schedule_fault()

    def _inject(self, fault: Fault) -> None:
        self._world.trace_event(f"fault injected: {fault.value}")
        self.counts[fault.value] = self.counts.get(fault.value, 0) + 1
        self._cluster.progress.note_fault()
        self._actions[fault]()

    def _inject_aimed(self, victim: Machine) -> None:
        faults = [fault for fault in self._knobs.faults if fault in _AIMABLE]
        if faults and not self._is_stopped and victim.node_id in self._machines:
            self._world.trace_event(f"the next fault is aimed at the event {self._knobs.aimed_at}")
            self.counts["aimed"] = self.counts.get("aimed", 0) + 1
            self._target = victim
            self._inject(self._randomness.choice(faults))
            self._target = None

    def finish(self, world: World) -> None:
        """After `stop`: run the world until node changes, splits and key changes are complete. Raises Violation."""
        self.node_changes.finish(world)
        self._splitter.finish(world)
        self.key_changes.finish(world)

    def heal_majority(self) -> list[Machine] | None:
        """Stop injecting faults, and heal all machines except a minority that no group needs for its quorum.

        Returns that minority, or None, without healing anything, if none can be chosen.
        """
        minority = choose_faulty_minority(self._cluster, self._randomness)
        if minority is None:
            return None
        self._world.trace_event(f"faults end, except on {[machine.node_id for machine in minority]}")
        self._heal(minority)
        self.node_changes.may_restart_all = False
        for machine in minority:
            keep_faulty(self._cluster, machine, self._randomness)
            self._cluster.checks.situations.add(MINORITY_BROKEN)
        self._add_lasting_faults(minority)
        return minority

    def _add_lasting_faults(self, minority: list[Machine]) -> None:
        """Until `stop`, some seeds also lose a router with its worker, and the free space of the faulty machines."""
        rng = self._world.random_stream("lasting faults")
        if self._routers and rng.random() < LASTING_FAULT_PROBABILITY:
            router = self._routers[rng.choice(ROUTERS)]
            self._world.trace_event(f"{router.router_id} stays down")
            router.is_kept_down = True
            router.crash()
        for machine in minority if rng.random() < LASTING_FAULT_PROBABILITY else ():
            self._world.trace_event(f"{machine.node_id} stays short of disk space")
            machine.space_taken_at, machine.free_bytes = self._world.now, min(LOW_SPACE_BYTES)
            machine.store.is_full |= rng.random() < 0.5

    def stop(self) -> None:
        """Inject no more faults, and heal everything."""
        self._world.trace_event("faults end")
        self._heal([])
        self.node_changes.may_restart_all = True

    def _heal(self, minority: list[Machine]) -> None:
        """Stop the faults, and heal all machines except `minority`. Links are healed before processes restart."""
        self._is_stopped = True
        self._cluster.is_growing = False
        self._lost_disks.stop()
        self._torn.stop()
        self.node_changes.stop()
        self.key_changes.stop()
        self._splitter.stop()
        self._network.heal_all()
        for machine in self._machines.values():
            machine.restore_directory()
            if machine in minority:
                continue
            machine.is_kept_down = False
            machine.free_bytes = machine.disk_bytes
            machine.slow_syncs_until = 0.0
            machine.next_sync_fails = False
            machine.resume_reads()
            machine.store.is_full = False
            if machine.process is not None:
                machine.process.end_pause()
            machine.start()
        self._pipes.heal_all()
        for router in self._routers.values():
            if router.process is not None:
                router.process.end_pause()
            router.is_kept_down = False
            router.start()

    # ------------------------------------------------------------------ victims
    def _victim(self) -> Machine:
        """Return `_target` if it is set. Otherwise pick a random machine, preferring those that lead a group."""
        if self._target is not None:
            return self._target
        leaders = [
            machine
            for machine in self._machines.values()
            if machine.process is not None and machine.process.host.led_groups()
        ]
        if leaders and self._randomness.random() < 0.6:
            return self._randomness.choice(leaders)
        return self._machines[self._randomness.choice(self._nodes)]

    def _pair(self) -> tuple[str, str]:
        source, target = self._randomness.sample(self._nodes, 2)
        return source, target

    def _router(self) -> RouterMachine:
        return self._routers[self._randomness.choice(ROUTERS)]

    def _router_pair(self) -> tuple[str, str]:
        return self._randomness.choice(ROUTERS), self._victim().node_id

    # ------------------------------------------------------------------ individual faults
    def _pause_router(self) -> None:
        process = self._router().process
        if process is not None:
            process.pause(self._seconds(0.05, 2.0))

    def _cut_router(self) -> None:
        pair = self._router_pair()
        directions = self._randomness.choice(((pair,), (pair[::-1],), (pair, pair[::-1])))
        seconds = self._seconds(0.1, 3.0)
        for source, target in directions:
            self._pipes.cut(source, target, seconds)

    def _blackout(self) -> None:
        everyone = len(self._nodes)
        victims = self._randomness.sample(self._nodes, self._randomness.choice((2, everyone, everyone)))
        for node_id in victims:
            self._machines[node_id].crash(power_loss=True, restart_after_s=self._randomness.uniform(0.01, 1.0))

    def _pause(self) -> None:
        process = self._victim().process
        if process is not None:
            process.pause(self._seconds(0.05, 2.0))

    def _isolate(self) -> None:
        self._isolate_node(self._victim().node_id)

    def _isolate_node(self, victim: str) -> None:
        if self._is_stopped or victim not in self._machines:
            return
        seconds = self._seconds(0.3, 3.0)
        for inside, outside in self._cross_zone_pairs(victim):
            self._network.cut(inside, outside, seconds)
            self._network.cut(outside, inside, seconds)
        for router_id, node_id in self._cross_zone_router_pairs(victim):
            self._pipes.cut(router_id, node_id, seconds)
            self._pipes.cut(node_id, router_id, seconds)

    def _cross_zone_pairs(self, victim: str) -> list[tuple[str, str]]:
        """Pair each node in the zone of `victim` with each node outside that zone."""
        zone = self._zone(victim)
        outside = [node_id for node_id in self._nodes if self._zone(node_id) != zone]
        return [(node_id, peer) for peer in outside for node_id in self._nodes if self._zone(node_id) == zone]

    def _cross_zone_router_pairs(self, victim: str) -> list[tuple[str, str]]:
        """Return the (router, node) pairs in which exactly one of the two is in the zone of `victim`."""
        zone = self._zone(victim)
        pairs = [(router_id, node_id) for router_id in self._routers for node_id in self._nodes]
        return [(router, node) for router, node in pairs if (ZONES[router] == zone) != (self._zone(node) == zone)]

    def _silence(self) -> None:
        victim, seconds = self._victim().node_id, self._seconds(0.3, 3.0)
        cuts_inbound = self._randomness.random() < 0.5
        for inside, outside in self._cross_zone_pairs(victim):
            self._network.cut(*((outside, inside) if cuts_inbound else (inside, outside)), seconds)
        for router_id, node_id in self._cross_zone_router_pairs(victim):
            inside, outside = (
                (node_id, router_id) if self._zone(node_id) == self._zone(victim) else (router_id, node_id)
            )
            self._pipes.cut(*((outside, inside) if cuts_inbound else (inside, outside)), seconds)

    def _lossy_link(self) -> None:
        self._network.lossy(*self._pair(), self._seconds(0.5, 3.0), self._randomness.uniform(0.02, 0.3))

    def _slow_link(self) -> None:
        """Delay one direction of one link, or all links into and out of a zone."""
        seconds, delay_s, victim = self._seconds(*SLOW_FAULT_S), draw_delay_s(self._randomness), self._victim().node_id
        links = [*self._cross_zone_pairs(victim), *self._cross_zone_router_pairs(victim)]
        links += [(target, source) for source, target in links]
        for link in self._randomness.choice(([self._pair()], [self._randomness.choice(links)], links)):
            self._network.slow(*link, seconds, delay_s)

    def _slow_sync(self) -> None:
        self._victim().slow_down_syncs(self._seconds(*SLOW_FAULT_S), draw_delay_s(self._randomness))

    def _fail_sync(self) -> None:
        victim = self._victim()
        victim.next_sync_fails = victim.process is not None

    def _hang_reads(self) -> None:
        machine = self._victim()
        machine.hang_reads()

        def resume() -> None:
            # Once the faults have stopped, only a machine of the faulty minority still hangs, and it must stay so.
            if not self._is_stopped:
                machine.resume_reads()

        self._world.at(self._seconds(0.5, 5.0), resume)

    def _fill_disk(self) -> None:
        machine = self._victim()
        machine.store.is_full = True

        def space_is_back() -> None:
            machine.store.is_full = False

        self._world.at(self._seconds(0.1, 2.0), space_is_back)

    def _jump_clock(self) -> None:
        clock = self._victim().clock
        if self._randomness.random() < 0.2:
            clock.correct()
        else:
            milliseconds = self._randomness.choice(CLOCK_JUMPS_MS)
            clock.jump(int(self._randomness.choice((-1, 1)) * milliseconds * self._randomness.uniform(0.1, 1.0)))

    def _change_rates(self) -> None:
        for machine in self._machines.values():
            machine.clock.change_rate()
        for router in self._routers.values():
            router.clock.change_rate()

    def _restart_all(self) -> None:
        for machine in self._machines.values():
            machine.crash(power_loss=False)

    def _restart_next(self, nodes: list[str]) -> None:
        """Drain and stop the next node of a rolling restart, whether or not the previous node is back."""
        if self._is_stopped or not nodes:
            return
        machine = self._machines.get(nodes[0])
        if machine is not None and machine.process is not None:
            machine.process.restart_gracefully()
        self._world.at(self._seconds(*ROLLING_INTERVAL_S), lambda: self._restart_next(nodes[1:]))

    def _lose_disk(self) -> None:
        if self._target is not None or self._randomness.random() < 0.5:
            self._lost_disks.lose(self._victim())
        else:
            self._lost_disks.lose_voter()

    def _roll_back_disks(self) -> None:
        if all(machine.stand_in is None for machine in self._machines.values()):
            self._forgetful_disks.strike(self._victim())

    def _empty_founders(self) -> None:
        # A node that lost its disk during this fault could not tell which of the two clusters it belongs to.
        if not self._knobs.may_lose and not self._knobs.node_changes and self._lost_disks.can_survive_loss():
            empty_founders(self._cluster, self._randomness, self._seconds(0.3, 1.5))

    def _take_space(self) -> None:
        free_bytes = self._randomness.choice(LOW_SPACE_BYTES)
        victims = self._randomness.choice(([self._victim()], list(self._machines.values())))
        for machine in victims:
            if free_bytes < machine.free_bytes:
                machine.space_taken_at = self._world.now
            machine.free_bytes = free_bytes

        def space_is_back() -> None:
            for machine in victims:
                machine.free_bytes = machine.disk_bytes

        self._world.at(self._seconds(0.5, 4.0), space_is_back)

    def _transfer(self) -> None:
        machine = self._victim()
        process = machine.process
        # A machine may hold no replicas.
        if process is None or not process.host.replicas:
            return
        group_id = self._randomness.choice(list(process.host.replicas))
        peers = process.host.group(group_id).members.peers
        target = self._randomness.choice((None, *(peer for peer in self._nodes if peer in peers)))

        def start() -> None:
            # A paused process runs this later, and may have deleted the replica by then.
            if group_id in process.host.replicas:
                process.host.start_transfer(group_id, target)

        process.post(start)
        if self._randomness.random() < 0.5:
            # Isolate the old leader, so that it does not learn who took over.
            self._world.at(self._randomness.uniform(*AFTER_TRANSFER_S), lambda: self._isolate_node(machine.node_id))
