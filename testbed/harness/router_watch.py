"""Polls a cluster's routers for outages and request faults, during a load test or a chaos run.

It has its own thread, because a router responds slowly while a leader is missing, which must not delay other polls.
"""

import threading
import time
from contextlib import closing, suppress

import psutil

from local.base.errors import CommandError
from local.base.processes import ProcessTable
from local.clients.request_faults import RequestFaults
from local.clients.status_probe import RouterResponse, query_routers
from local.data_dir.folder import ClusterFolder
from testbed.harness.observations import REQUEST_FAULT, FaultLog, Symptom, outage
from testbed.reports.timeline import FaultSpan
from topology.settings.certificates import operator_certificates
from wire.channels import TIMED_OUT
from wire.router_health import OWN_REASONS

POLL_INTERVAL_S = 1.0


class RouterWatch:
    """Polls from its creation until `stopping` is set. Times count from the monotonic time `zero_s`."""

    def __init__(self, folder: ClusterFolder, zero_s: float, stopping: threading.Event) -> None:
        self._faults = FaultLog()
        self.thread = threading.Thread(target=self._run, args=(folder, zero_s, stopping), name="routers", daemon=True)
        self.thread.start()

    def spans(self) -> list[FaultSpan]:
        """Wait for the polling to stop, and return the faults."""
        self.thread.join()
        return self._faults.spans()

    def _run(self, folder: ClusterFolder, zero_s: float, stopping: threading.Event) -> None:
        settings, cluster_id = folder.settings(), folder.cluster_id()
        certificates = operator_certificates(settings)
        listed: list[Symptom] = []
        with closing(RequestFaults(folder)) as rules:
            while not stopping.is_set():
                at_s = round(time.monotonic() - zero_s, 3)
                # A query would simply wait for the end of a short pause.
                paused = [router for router in settings.routers if _is_paused(folder, router.id)]
                running = [router for router in settings.routers if router not in paused]
                routers = query_routers(running, cluster_id, certificates=certificates)
                routers += [RouterResponse(router.id, ready=False, reason=TIMED_OUT) for router in paused]
                lost = [router for router in routers if not router.ready and router.reason not in OWN_REASONS]
                # Listing would wait long for a paused router, and fails if this user cannot read the fault token.
                if settings.fault_injection.enabled and all(router.reason != TIMED_OUT for router in lost):
                    with suppress(CommandError):
                        listed = [Symptom(REQUEST_FAULT, rule["router"], rule["text"]) for rule in rules.describe()]
                self._faults.note(listed + [outage(router.router_id, router.reason) for router in lost], at_s)
                stopping.wait(POLL_INTERVAL_S)


def _is_paused(folder: ClusterFolder, name: str) -> bool:
    """Whether a process is paused on this machine. `runtime.pauses.pause_of` is too slow, as it lists all processes."""
    with suppress(psutil.Error, OSError):
        record = ProcessTable(folder.run_path).find(name)
        return record is not None and psutil.Process(record.pid).status() == psutil.STATUS_STOPPED
    return False
