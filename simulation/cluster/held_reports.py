"""Delays the reports of splits to the catalog, so that routers, workers and nodes act on stale partition maps."""

from node.background.control_loop import ControlLoop
from simulation.base.world import World
from wire import data_pb2


class HeldReports:
    def __init__(self, world: World, delay_s_max: float) -> None:
        self._world = world
        self._delay_s_max = delay_s_max
        self._rng = world.random_stream("held reports")
        self._held_until: dict[int, float] = {}

    def stop(self) -> None:
        self._delay_s_max = 0.0

    def without_held(self, report: data_pb2.NodeReport) -> data_pb2.NodeReport:
        if not report.splits or not self._delay_s_max:
            return report
        passed = data_pb2.NodeReport()
        passed.CopyFrom(report)
        del passed.splits[:]
        passed.splits.extend(split for split in report.splits if not self._is_held(split.child))
        return passed

    def _is_held(self, child: int) -> bool:
        if child not in self._held_until:
            self._held_until[child] = self._world.now + self._rng.uniform(0.2, 1.0) * self._delay_s_max
        return self._world.now < self._held_until[child]


class LateControlLoop(ControlLoop):
    """The real ControlLoop, except that it sees the splits in node reports, including its own, only after a delay."""

    held_reports: HeldReports

    def take_report(self, report: data_pb2.NodeReport) -> data_pb2.NodeReportReply:
        return super().take_report(self.held_reports.without_held(report))
