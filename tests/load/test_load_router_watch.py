"""The routers are watched for outages during a load test."""

import os
import signal
import subprocess
import threading
from contextlib import closing
from pathlib import Path

import pytest

from local.base.processes import ProcessTable, identify
from local.data_dir.folder import ClusterFolder
from testbed.harness.cluster import LocalCluster
from testbed.harness.router_watch import RouterWatch

pytestmark = pytest.mark.integration


class StopAfterOnePoll(threading.Event):
    def wait(self, timeout: float | None = None) -> bool:
        self.set()
        return True


def test_paused_router_is_noticed_without_waiting_for_a_timeout(tmp_path: Path) -> None:
    # The cluster is not started, so a query would find both routers down.
    with closing(LocalCluster(tmp_path, routers=2)) as cluster, subprocess.Popen(["sleep", "60"]) as process:
        try:
            cluster.resolve()
            folder, record = ClusterFolder(cluster.data), identify("r1", process.pid)
            assert record is not None
            ProcessTable(folder.run_path).add(record)
            process.send_signal(signal.SIGSTOP)
            os.waitpid(process.pid, os.WUNTRACED)
            spans = RouterWatch(folder, 0, StopAfterOnePoll()).spans()
        finally:
            process.kill()
    assert {(span.name, span.victim) for span in spans} == {("unresponsive", "r1"), ("down", "r2")}
