"""Heals the active faults of a data directory's clusters, for `trizone fault clear`.

Invariant: a fault counts as healed only once the cluster no longer reports it.
"""

from collections.abc import Collection, Iterator, Sequence
from contextlib import closing, contextmanager

from local.base.errors import CommandError
from local.base.processes import ProcessTable
from local.base.signals import StopRequests
from local.clients.console_api import NoResponse, Refused, best_api
from local.clients.request_faults import RequestFaults
from local.data_dir.folder import ClusterFolder
from local.status.faults import fault_client
from local.status.inspection import Inspection, inspect_cluster
from local.status.member_discovery import operator_for
from local.supervision.supervisor import Supervisor
from runtime.pauses import resume
from topology.status.faults import DELAYS, DOWN, OUTAGES, REGION_LINK, ActiveFault, link_repair

LINK_TIMEOUT_S = 30.0


class Healer:
    """Heals one cluster, or only the faults on the nodes in `only`. Call `heal_processes` before `heal_delays`."""

    def __init__(self, folder: ClusterFolder, seen: Inspection, only: Collection[str], stops: StopRequests) -> None:
        self._folder, self._seen, self._only, self._stops = folder, seen, only, stops
        # The nodes whose rules were cleared.
        self.cleared: list[str] = []
        # Why a process or a delay could not be healed, by its id.
        self._errors: dict[str, str] = {}
        # Region links that were healed only at this cluster's end.
        self._half_healed: list[ActiveFault] = []
        # Every fault that was seen, by id.
        self._found: dict[str, ActiveFault] = {}
        self._note_faults()

    @property
    def _remaining(self) -> list[ActiveFault]:
        return [one for one in (*self._seen.report.faults, *self._half_healed) if one.id in self._found]

    def _note_faults(self) -> None:
        for fault in self._seen.report.faults:
            if not self._only or set(_holders(fault)) & set(self._only):
                self._found.setdefault(fault.id, fault)

    def healed(self) -> list[str]:
        active = {fault.id for fault in self._remaining}
        return [fault.text for fault in self._found.values() if fault.id not in active]

    def failures(self) -> list[str]:
        """Describe what is still broken, with the reason if it is known, and what could not be checked."""
        lines = []
        for fault in self._remaining:
            errors = [self._errors[name] for name in (fault.id, *_holders(fault)) if name in self._errors]
            lines.append(": ".join((fault.text, *errors[:1])))
        return [*lines, *(() if self._only else self._seen.report.gaps)]

    def heal_processes(self) -> None:
        """Resume and start processes, and clear their rules."""
        absent, down = self._absent(OUTAGES), self._absent([DOWN])
        for record in ProcessTable(self._folder.run_path).live(absent):
            resume(record.pid)
        parts = [part for fault in self._remaining for part in fault.parts]
        for node in self._seen.status.nodes:
            is_wanted = node.id in self._only or not self._only
            # The other end of a wanted node's link has a rule too.
            ids = [] if is_wanted else [part.id for part in parts if part.process == node.id]
            was_paused = node.id in absent and node.id not in down and self._seen.settings.fault_injection.enabled
            if (is_wanted or ids) and (node.fault_injection or was_paused):
                with self._noting(node.id), fault_client(self._folder, node.address) as client:
                    client.clear(ids)
                    self.cleared += [node.id] if is_wanted else []
        self._start(down)
        if not self._only and self._seen.settings.fault_injection.enabled:
            routers = (router.id for router in self._seen.status.routers if router.responds)
            with self._noting(*routers), closing(RequestFaults(self._folder)) as rules:
                rules.clear()
        self._inspect()
        # A node with a failing disk may have exited just before its rules were cleared.
        if late := [name for name in self._absent([DOWN]) if name not in down]:
            self._start(late)
            self._inspect()

    def heal_delays(self) -> None:
        delays = [fault for fault in self._remaining if fault.kind in (*DELAYS, REGION_LINK)]
        for fault in delays:
            with self._noting(fault.id):
                if fault.kind == REGION_LINK:
                    api = best_api(self._seen.settings, self._seen.status.cluster_id, LINK_TIMEOUT_S)
                    for region, why in api.post("links", link_repair(fault))["missed"].items():
                        self._errors[fault.id] = f"{region} did not confirm the change: {why}"
                        self._half_healed.append(fault)
                    continue
                with operator_for(self._folder) as operator:
                    tunable = DELAYS[fault.kind].tunable
                    operator.set_index_delay(0) if tunable is None else operator.tune(tunable, None)
        if delays:
            self._inspect()

    def _absent(self, kinds: Collection[str]) -> list[str]:
        return [fault.processes[0] for fault in self._remaining if fault.kind in kinds]

    def _inspect(self) -> None:
        self._seen = inspect_cluster(self._folder)
        self._note_faults()

    def _start(self, names: Sequence[str]) -> None:
        # A process that has never run here belongs to a container or to another machine.
        local = [name for name in names if self._folder.log_path(name).exists()]
        self._errors |= {name: "start it where it runs" for name in names if name not in local}
        if not local:
            return
        settings = self._folder.settings()
        supervisor = Supervisor(self._folder, settings, self._stops, lambda _: None, die_with_parent=False)
        # Cache nodes are ready only once they have elected a leader, so they start together.
        caches = [name for name in local if name in supervisor.cache_node_names]
        for group in filter(None, (*([name] for name in local if name not in caches), caches)):
            with self._noting(*group):
                supervisor.start_some(group)

    @contextmanager
    def _noting(self, *names: str) -> Iterator[None]:
        try:
            yield
        except (CommandError, NoResponse, Refused) as error:
            self._errors |= dict.fromkeys(names, str(error))


def _holders(fault: ActiveFault) -> Sequence[str]:
    """Return the processes that have to act for the fault to end."""
    return [part.process for part in fault.parts] or fault.processes
