"""How busy the machine was during a run, and whether that makes its timing unreliable. Pure.

Measured by testbed.harness.machine_watch, and saved in the results of chaos runs and load tests.
"""

from __future__ import annotations

from dataclasses import dataclass

from pydantic import computed_field

# From this CPU utilization on, processes spend a noticeable part of their time waiting for a CPU.
BUSY_PERCENT_MIN = 90
STALL_MS_MIN = 500


@dataclass(frozen=True, slots=True, kw_only=True)
class MachineLoad:
    """Percentages are of all the CPUs that the run was allowed to use."""

    cpu_percent: int
    # The part of it that was used by other programs. None if the cluster is not a child of the measuring process.
    other_cpu_percent: int | None
    # The longest time for which the measuring process did not run, as under a CPU quota or while the machine swaps.
    longest_stall_ms: int

    @computed_field  # type: ignore[prop-decorator]
    @property
    def overloaded(self) -> bool:
        """Whether the times that were measured include much waiting for the machine."""
        return self.cpu_percent >= BUSY_PERCENT_MIN or self.longest_stall_ms >= STALL_MS_MIN

    def __str__(self) -> str:
        text = f"the CPUs were {self.cpu_percent}% busy"
        if self.other_cpu_percent is not None:
            text += f" (other programs used {self.other_cpu_percent}%)"
        if self.longest_stall_ms >= STALL_MS_MIN:
            text += f", and this command was stalled for up to {self.longest_stall_ms:,} ms"
        return text
