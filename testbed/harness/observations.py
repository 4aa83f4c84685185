"""Derives leader changes and faults from polls of a cluster, however they were caused. Pure."""

from collections.abc import Iterable
from dataclasses import replace
from typing import NamedTuple

from local.status.cluster_status import NodeRow, PartitionRow
from testbed.reports.timeline import FaultSpan, LeaderChange
from wire.channels import TIMED_OUT

# One command reaches its nodes one after another. Symptoms that begin and end this close together are one fault.
SAME_FAULT_S = 0.6
REQUEST_FAULT = "request fault"
OUTAGES = {"down": "stopped, killed or unreachable", "unresponsive": "paused, overloaded or unreachable"}


class LeaderLog:
    def __init__(self) -> None:
        self.terms: dict[int, int] = {}
        self.leaders: dict[int, str] = {}
        self.changes: list[LeaderChange] = []

    def note_leaders(self, partitions: Iterable[PartitionRow], at_s: float) -> None:
        for row in partitions:
            known = self.terms.get(row.id, -1)
            # A leader that resumes after a pause may briefly report its old term. Without a response, the term is 0.
            if row.term < known and row.leader:
                continue
            term = self.terms[row.id] = max(known, row.term)
            if self.leaders.get(row.id) != row.leader or (row.leader and term > known):
                self.leaders[row.id] = row.leader
                self.changes.append(LeaderChange(at_s=at_s, partition=row.id, leader=row.leader, term=term))


class Symptom(NamedTuple):
    name: str
    process: str
    detail: str


def outage(process: str, reason: str) -> Symptom:
    name = "unresponsive" if reason == TIMED_OUT else "down"
    return Symptom(name, process, OUTAGES[name])


class FaultLog:
    def __init__(self) -> None:
        # The start and end of each occurrence. An active one ends at the last poll.
        self._periods: dict[tuple[float, Symptom], float] = {}
        self.active: dict[Symptom, float] = {}

    def note_nodes(self, nodes: Iterable[NodeRow], at_s: float, ignored_ids: tuple[str, ...] = ()) -> None:
        """Record the nodes' outages and fault rules, except rules whose id starts with one of `ignored_ids`."""
        symptoms = []
        for node in nodes:
            if not node.up and not node.retired:
                symptoms.append(outage(node.id, node.reason))
            for text in (rule.partition(": ")[2] for rule in node.faults if not rule.startswith(ignored_ids)):
                symptoms.append(
                    Symptom("link fault" if text.startswith(("to ", "from ")) else "node fault", node.id, text)
                )
        self.note(symptoms, at_s)

    def note(self, symptoms: list[Symptom], at_s: float) -> None:
        """Record all the symptoms of one poll. An unresponsive process is assumed to keep its earlier ones."""
        silent = {symptom.process for symptom in symptoms if symptom.name == "unresponsive"}
        kept = [symptom for symptom in self.active if symptom.process in silent]
        active = {symptom: self.active.get(symptom, at_s) for symptom in symptoms + kept}
        self._periods |= {(began_s, symptom): at_s for symptom, began_s in (self.active | active).items()}
        self.active = active

    def spans(self) -> list[FaultSpan]:
        spans: list[FaultSpan] = []
        for (began_s, (name, process, detail)), ended_s in sorted(self._periods.items()):
            # A pause can be seen first as a rule, and then as silence.
            is_pause = spans and spans[-1].detail.startswith(f"{process}: the process was stopped")
            if is_pause and name == "unresponsive" and began_s <= spans[-1].ended_s:
                spans[-1] = replace(spans[-1], name=name)
                continue
            span = FaultSpan(name=name, victim="", began_s=began_s, ended_s=ended_s)
            last = spans[-1] if spans and spans[-1].name == name else None
            if last and max(began_s - last.began_s, abs(ended_s - last.ended_s)) <= SAME_FAULT_S:
                span = spans.pop()
            victims = tuple(sorted({*span.victims, process}))
            details = f"{span.detail}; {process}: {detail}".removeprefix("; ")
            spans.append(replace(span, victim=", ".join(victims), victims=victims, detail=details))
        return spans
