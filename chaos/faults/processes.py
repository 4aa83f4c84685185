"""Faults that kill, pause, stop or restart processes. For an AZ failure, use `kill` with the AZ as victim."""

from typing import ClassVar, Literal

from chaos.faults.base import Arena, ChaosFault, FaultState, Steps, Victim, on_each, running_only
from chaos.targets.health import has_caught_up

CATCH_UP_TIMEOUT_S = 60.0


class Kill(ChaosFault):
    """Send SIGKILL to the victims. They are restarted when the fault is healed."""

    victim: Victim

    def inject(self, arena: Arena, state: FaultState) -> None:
        state.victims = running_only(arena, arena.pick(self.victim), "kill")
        arena.target.kill(state.victims)

    def heal(self, arena: Arena, state: FaultState) -> None:
        arena.ensure_running(state.victims)


class Pause(ChaosFault):
    """Send SIGSTOP to the victims. They stop responding, but their connections stay open."""

    victim: Victim

    def inject(self, arena: Arena, state: FaultState) -> None:
        state.victims = running_only(arena, arena.pick(self.victim), "pause")
        state.saved["paused"] = []
        for name in state.victims:
            state.saved["paused"].append(name)
            arena.target.pause(name)

    def heal(self, arena: Arena, state: FaultState) -> None:
        """Send SIGCONT to the victims that still exist."""
        paused: list[str] = state.saved.get("paused", [])

        def resume(name: str) -> None:
            if arena.target.is_running(name):
                arena.target.resume(name)
            paused.remove(name)

        on_each(paused, resume)


class Stop(Kill):
    """Send SIGTERM to the victims, which drain (nodes transfer leadership) and exit. Healing restarts them."""

    def inject(self, arena: Arena, state: FaultState) -> None:
        state.victims = running_only(arena, arena.pick(self.victim), "stop")
        for name in state.victims:
            arena.target.terminate(name)


class RollingRestart(ChaosFault):
    """Gracefully restart all nodes, or all processes, one at a time, and wait for each to catch up."""

    needs_duration: ClassVar[bool] = False

    # `all` includes the routers.
    of: Literal["nodes", "all"] = "nodes"

    def inject(self, arena: Arena, state: FaultState) -> Steps:
        """Restart the processes one by one, as a deployment does. Other faults can be injected between the steps."""
        members = [member for member in arena.target.members if self.of == "all" or not member.is_router]
        state.display_name = f"all {len(members)} {'nodes' if self.of == 'nodes' else 'processes'}, one at a time"
        for member in members:
            if not arena.target.is_running(member.name):
                arena.note(f"rolling restart: {member.name} is already down")
                continue
            state.victims.append(member.name)
            state.saved["away"] = [member.name]
            arena.target.terminate(member.name)
            yield
            arena.ensure_running([member.name])
            yield from arena.wait(
                lambda name=member.name: _caught_up(arena, name),  # type: ignore[misc]
                f"{member.name} has caught up after its restart",
                CATCH_UP_TIMEOUT_S,
            )

    def heal(self, arena: Arena, state: FaultState) -> None:
        """Start only the latest victim. If an earlier victim is down, another fault stopped it and will start it."""
        arena.ensure_running(state.saved.get("away", []))


class RestartAll(ChaosFault):
    """Simulate a power outage by killing all processes at once and then restarting them."""

    needs_duration: ClassVar[bool] = False

    def inject(self, arena: Arena, state: FaultState) -> Steps:
        state.victims = [member.name for member in arena.target.members]
        state.display_name = "every process"
        arena.target.kill(state.victims)
        yield
        arena.ensure_running(state.victims)

    def heal(self, arena: Arena, state: FaultState) -> None:
        arena.ensure_running(state.victims)


def _caught_up(arena: Arena, name: str) -> bool:
    """Whether a restarted process has caught up. This is always true for routers and former nodes."""
    return name not in arena.view().nodes or has_caught_up(arena.target, name)
