"""Measure the time from sending a write until a Python function is called with its stream record.

Invariant: writes are sent at random times, so that they do not fall into step with the worker's polling.
"""

import random
import statistics
import tempfile
import time
from collections.abc import Sequence
from pathlib import Path

from benchmarks.harness.program import argument_parser
from testbed.harness.clients import make_table
from testbed.harness.cluster import LocalCluster
from testbed.harness.waiting import wait_until

FUNCTION = """
import time

def handler(event, context):
    now = time.time()
    with open("delays", "a") as file:
        file.writelines(f"{now - float(record['dynamodb']['Keys']['pk']['S'])}\\n" for record in event["Records"])
"""


def delays_ms(cluster: LocalCluster, folder: Path, writes: int, per_s: float) -> list[float]:
    """The delay of each write. An extra first write, which waits for the worker to start, is left out."""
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


def main(arguments: Sequence[str]) -> int:
    """Measure on a new cluster."""
    parser = argument_parser(__name__, __doc__)
    parser.add_argument("--writes", type=int, default=500, help="number of writes (default %(default)s)")
    parser.add_argument("--per-s", type=float, default=50, help="average writes per second (default %(default)s)")
    options = parser.parse_args(arguments)
    with tempfile.TemporaryDirectory() as folder:
        cluster = LocalCluster(Path(folder))
        try:
            cluster.start()
            delays = delays_ms(cluster, Path(folder), options.writes, options.per_s)
        finally:
            cluster.close()
    cuts = statistics.quantiles(delays, n=100, method="inclusive")
    print(f"{len(delays)} writes: p50 {cuts[49]:.0f} ms, p99 {cuts[98]:.0f} ms, longest {max(delays):.0f} ms")
    return 0
