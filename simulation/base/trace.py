"""The trace of a run: a list of its events, which is printed when a seed is replayed.

Each line concerns the whole cluster, one group or one key.
"""

from dataclasses import dataclass, field


@dataclass(frozen=True, slots=True)
class TraceLine:
    at_s: float
    text: str
    # None if the line is not specific to one group or one key.
    group: int | None
    key: str | None

    def __str__(self) -> str:
        return f"{self.at_s:.6f} {self.text}"


@dataclass(slots=True)
class Trace:
    lines: list[TraceLine] = field(default_factory=list)

    def add(self, at_s: float, text: str, *, group: int | None, key: str | None) -> None:
        self.lines.append(TraceLine(at_s, text, group, key))

    def filter(self, *, group: int | None = None, key: str | None = None) -> list[TraceLine]:
        """Return the lines about `key`, or else about `group` and its keys. Cluster-wide lines are always included."""
        if key is not None:
            return [line for line in self.lines if line.key == key or (line.key is None and line.group is None)]
        if group is not None:
            return [line for line in self.lines if line.group == group or (line.key is None and line.group is None)]
        return self.lines
