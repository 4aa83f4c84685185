"""Chooses the next pod to replace after a StatefulSet's template has changed. Pure.

Each AZ has its own StatefulSets, and Kubernetes would roll them all at once. Invariant: a running pod is replaced only
while all other pods of its kind, and of the kinds that it depends on, are ready.
"""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import Final

from runtime.json_type import Json

NAME_LABEL: Final = "app.kubernetes.io/name"
COMPONENT_LABEL: Final = "app.kubernetes.io/component"
# The order of a rollout, as in `trizone upgrade`.
COMPONENTS: Final = ("node", "router", "dax")
ZONES: Final = 3


@dataclass(frozen=True, slots=True)
class Wait:
    reason: str


@dataclass(frozen=True, slots=True)
class Replace:
    pod: Json
    is_stuck: bool


def _sizes(stateful_sets: Sequence[Json], component: str) -> Iterator[tuple[Json, int]]:
    """Yield the StatefulSets of a component, each with the number of pods that it should have."""
    for owner in stateful_sets:
        labels = owner["spec"]["selector"].get("matchLabels", {})
        if (labels.get(NAME_LABEL), labels.get(COMPONENT_LABEL)) == ("trizone", component):
            # A zone that was scaled to zero nodes is down.
            yield owner, max(owner["spec"]["replicas"], int(component == "node"))


def nodes_needed(stateful_sets: Sequence[Json]) -> int:
    """The number of nodes that an eviction must leave ready. A zone without a StatefulSet counts as one node."""
    counts = [count for _, count in _sizes(stateful_sets, "node")]
    return sum(counts) + max(0, ZONES - len(counts)) - 1


def next_step(stateful_sets: Sequence[Json], pods: Sequence[Json]) -> Wait | Replace | None:
    """Return what to do next, or None if all pods are up to date and ready."""
    by_name = {pod["metadata"]["name"]: pod for pod in pods}
    problems: dict[str, str] = {}
    for component in COMPONENTS:
        outdated: list[str] = []
        for owner, count in _sizes(stateful_sets, component):
            name, status = owner["metadata"]["name"], owner.get("status", {})
            if status.get("observedGeneration") != owner["metadata"]["generation"]:
                return Wait(f"Kubernetes has not processed the change of {name} yet")
            wanted = [f"{name}-{ordinal}" for ordinal in range(count)]
            problems |= {one: problem for one in wanted if (problem := _problem(by_name.get(one)))}
            problems |= {one: "is leaving" for one in by_name if one.rpartition("-")[0] == name and one not in wanted}
            outdated += [one for one in wanted if _is_outdated(by_name.get(one), status["updateRevision"])]
        for name in sorted(outdated):
            # Replacing a pod that cannot start does no harm, and is how a broken image or setting is rolled back.
            is_stuck = _is_stuck(by_name[name], component)
            if is_stuck or problems.keys() <= {name}:
                return Replace(by_name[name], is_stuck)
    return Wait(", ".join(f"{name} {problem}" for name, problem in problems.items())) if problems else None


def _problem(pod: Json | None) -> str:
    if pod is None:
        return "does not exist"
    if "deletionTimestamp" in pod["metadata"]:
        return "is stopping"
    conditions = {one["type"]: one["status"] for one in pod["status"].get("conditions", ())}
    if conditions.get("PodScheduled") == "False":
        return "cannot be scheduled"
    return "" if conditions.get("Ready") == "True" else "is not ready"


def _is_outdated(pod: Json | None, revision: str) -> bool:
    if pod is None or "deletionTimestamp" in pod["metadata"]:
        return False
    return bool(pod["metadata"]["labels"].get("controller-revision-hash") != revision)


def _is_stuck(pod: Json, container: str) -> bool:
    """Whether the pod's process has never started or keeps failing, as opposed to running or restarting once."""
    for status in pod["status"].get("containerStatuses", ()):
        if status["name"] == container:
            waiting = status["state"].get("waiting")
            return waiting is not None and (not status.get("lastState") or "BackOff" in waiting.get("reason", ""))
    return True
