"""`python tests/bench/function_delay.py`: how long after a write is sent a Python function is called with it.

Invariant: writes come at random moments, so that they do not fall into step with the worker's polling.
"""

from __future__ import annotations

import argparse
import random
import statistics
import tempfile
import time
from pathlib import Path

from testbed.harness.clients import make_table
from testbed.harness.cluster import LocalCluster
from testbed.harness.waiting import wait_until

FUNCTION = """
import time

def handler(event, context):
    now = time.time()
    with open("delays", "a") as file:
        file.writelines(f"{now - float(one['dynamodb']['Keys']['pk']['S'])}\\n" for one in event["Records"])
"""


def delays_ms(cluster: LocalCluster, folder: Path, writes: int, per_s: float) -> list[float]:
    """Of each write but a first one, which waits for the worker to start."""
    client, seen, rng = cluster.dynamodb(), folder / "delays", random.Random(1)
    make_table(client, "timed")
    (folder / "timed.py").write_text(FUNCTION)
    cluster.command("trigger", "add", "timed", str(folder / "timed.py")).check_returncode()
    for _ in range(1 + writes):
        client.put_item(TableName="timed", Item={"pk": {"S": repr(time.time())}})
        wait_until(seen.exists, timeout_s=60, what="the function is called")
        time.sleep(rng.expovariate(per_s))
    wait_until(lambda: seen.read_text().count("\n") > writes, timeout_s=60, what="all writes have arrived")
    return [1000 * float(line) for line in seen.read_text().split()[1:]]


def main() -> None:
    """Measure on a new cluster."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--writes", type=int, default=500)
    parser.add_argument("--per-s", type=float, default=50, help="the pause after a write is 1 / this on average")
    options = parser.parse_args()
    with tempfile.TemporaryDirectory() as folder:
        cluster = LocalCluster(Path(folder))
        try:
            cluster.start()
            delays = delays_ms(cluster, Path(folder), options.writes, options.per_s)
        finally:
            cluster.close()
    cuts = statistics.quantiles(delays, n=100, method="inclusive")
    print(f"{len(delays)} writes: p50 {cuts[49]:.0f} ms, p99 {cuts[98]:.0f} ms, longest {max(delays):.0f} ms")


if __name__ == "__main__":
    main()
