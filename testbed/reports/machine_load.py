"""How busy the machine was during a run, and whether that makes its timing unreliable. Pure.

Measured by testbed.harness.machine_watch, and saved in the results of chaos runs and load tests.
"""

from dataclasses import dataclass

from pydantic import computed_field

# From this CPU utilization on, processes spend a noticeable part of their time waiting for a CPU.
BUSY_PERCENT_MIN = 90
STALL_MS_MIN = 500


@dataclass(frozen=True, slots=True, kw_only=True)
class MachineLoad:
    """The machine's load during a run. Percentages are relative to all the CPUs that the run may use."""

    cpu_percent: int
    # The part of `cpu_percent` used by other programs. None unless the measuring process started the cluster.
    other_cpu_percent: int | None
    # The longest time for which the measuring process was not scheduled, for example due to a CPU quota or swapping.
    longest_stall_ms: int

    @computed_field  # type: ignore[prop-decorator]
    @property
    def overloaded(self) -> bool:
        """Whether the machine was so busy that the run's timings are unreliable."""
        return self.cpu_percent >= BUSY_PERCENT_MIN or self.longest_stall_ms >= STALL_MS_MIN

    def __str__(self) -> str:
        text = f"the CPUs were {self.cpu_percent}% busy"
        if self.other_cpu_percent is not None:
            text += f" (other programs used {self.other_cpu_percent}%)"
        if self.longest_stall_ms >= STALL_MS_MIN:
            text += f", and this command was stalled for up to {self.longest_stall_ms:,} ms"
        return text
