"""Cache nodes are killed while AWS's clients use them over daxs://, with their default retries."""

import json
import os
import shutil
import subprocess
import threading
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from functools import partial
from itertools import count
from pathlib import Path
from typing import Any

import pytest
from botocore.exceptions import ClientError
from dax_clients import dax_client
from table_builder import create_table

from testbed.harness.cluster import LocalCluster
from testbed.harness.waiting import wait_until

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(300)]

JAVASCRIPT = Path(__file__).parents[1] / "clients" / "javascript_dax"
TABLE = "versions"
PYTHON_KEYS, JAVASCRIPT_KEYS = ("py1", "py2"), ("js1", "js2")
SHAPES = 5
PAUSE_S = 0.02
TIMEOUT_S = 60
# The Python client does not retry when a connection is refused or reset.
FAILURES = (ClientError, OSError)


@pytest.fixture(scope="module")
def cluster(make_cluster: Callable[..., LocalCluster]) -> LocalCluster:
    return make_cluster(dax=3, secure=True, overrides={"partitions": {"count": 2}})


def item_of(key: str, version: int) -> dict[str, Any]:
    """Successive versions have different attribute names, so that a wrong attribute list shows."""
    return {"pk": {"S": key}, "v": {"N": str(version)}, f"shape{version % SHAPES}": {"S": f"{key} {version}"}}


class Versions:
    """Writes increasing versions of some items, and checks that no read misses an acknowledged write."""

    def __init__(self, dax: Any) -> None:
        self._dax = dax
        self._acknowledged = dict.fromkeys(PYTHON_KEYS, 0)
        self.ended = threading.Event()
        self.counts: dict[str, Any] = {"reads": 0, "failures": 0, "wrong": []}

    def run(self, own: str) -> None:
        for version in count(1):
            item = item_of(own, version)
            # The condition keeps a write that timed out from replacing a later one.
            guard = {"ConditionExpression": "v <= :v", "ExpressionAttributeValues": {":v": item["v"]}}
            if self._retry(self._dax.put_item, Item=item, **guard) is None:
                return
            self._acknowledged[own] = version
            for key in PYTHON_KEYS:
                self._check(key)

    def _check(self, key: str) -> None:
        oldest = self._acknowledged[key]
        if (response := self._retry(self._dax.get_item, Key={"pk": {"S": key}})) is not None:
            seen = int(response["Item"]["v"]["N"])
            if seen < oldest or response["Item"] != item_of(key, seen):
                self.counts["wrong"].append((oldest, response["Item"]))
            self.counts["reads"] += 1

    def _retry(self, operation: Callable[..., Any], **request: Any) -> Any:
        """Retry until there is a response, or return None when the test has ended."""
        while not self.ended.wait(PAUSE_S):
            with suppress(*FAILURES):
                return operation(TableName=TABLE, **request)
            self.counts["failures"] += 1
        return None


@contextmanager
def python_load(cluster: LocalCluster) -> Iterator[dict[str, Any]]:
    with dax_client(cluster, retries=True) as dax, ThreadPoolExecutor() as pool:
        versions = Versions(dax)
        runs = [pool.submit(versions.run, key) for key in PYTHON_KEYS]
        try:
            yield versions.counts
        finally:
            versions.ended.set()
            for run in runs:
                run.result()


@contextmanager
def javascript_load(cluster: LocalCluster, packages: Path, seed: str) -> Iterator[dict[str, Any]]:
    """The counts are filled in at the end. Over TLS, this client accepts only one seed."""
    script = shutil.copy(JAVASCRIPT / "versions.mjs", packages)
    environment = os.environ | cluster.environment() | {"NODE_EXTRA_CA_CERTS": str(cluster.ca_file)}
    command = ["node", script, cluster.dax_endpoint(seed), TABLE, *JAVASCRIPT_KEYS]
    counts: dict[str, Any] = {}
    with subprocess.Popen(command, env=environment, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as process:
        yield counts
        counts |= json.loads(process.communicate(timeout=TIMEOUT_S)[0].splitlines()[-1])


def wait_for_progress(http: Any, rounds: int) -> None:
    """Wait until every client has completed this many more rounds of writing and reading."""

    def version(key: str) -> int:
        return int(http.get_item(TableName=TABLE, Key={"pk": {"S": key}}, ConsistentRead=True)["Item"]["v"]["N"])

    wanted = {key: version(key) + rounds for key in PYTHON_KEYS + JAVASCRIPT_KEYS}
    for key, least in wanted.items():
        wait_until(lambda key=key, least=least: version(key) >= least, timeout_s=TIMEOUT_S, what=f"writes of {key}")


def test_killed_cache_nodes_cause_retries_but_no_wrong_result(
    cluster: LocalCluster, npm_packages: Callable[[Path], Path], measured: Callable[[str], None]
) -> None:
    packages, http = npm_packages(JAVASCRIPT), cluster.dynamodb(retries=True)
    create_table(http, TABLE)
    for key in PYTHON_KEYS + JAVASCRIPT_KEYS:
        http.put_item(TableName=TABLE, Item=item_of(key, 0))
    cluster.wait_whole()
    leader = cluster.dax_leader()
    replica, survivor = (name for name in cluster.cache_node_names if name != leader)
    with python_load(cluster) as python, javascript_load(cluster, packages, survivor) as javascript:
        wait_for_progress(http, 3 * SHAPES)
        for victim in (replica, leader):
            cluster.kill(victim)
            # Every shape once. These rounds are slow, because clients keep trying the dead node.
            wait_for_progress(http, SHAPES + 1)
            cluster.start_process(victim)
        wait_for_progress(http, SHAPES + 1)
    assert (python["wrong"], javascript["wrong"]) == ([], [])
    assert min(python["reads"], javascript["reads"]) >= 100
    measured(f"two DAX nodes killed: Python {python}, JavaScript {javascript}")


def retried(operation: Callable[..., Any], **request: Any) -> Any:
    def attempt() -> list[Any]:
        with suppress(*FAILURES):
            return [operation(TableName="lists", **request)]
        return []

    return wait_until(attempt, timeout_s=TIMEOUT_S, what="the request succeeds")[0]


def test_client_reads_correct_attribute_names_after_a_failover_and_a_restart(cluster: LocalCluster) -> None:
    http = cluster.dynamodb(retries=True)
    create_table(http, "lists")

    def exchange(name: str, writer: Any, reader: Any) -> None:
        key = {"pk": {"S": f"{name} {next(numbers)}"}}
        item = key | {name: {"S": f"the value of {name}"}}
        retried(writer.put_item, Item=item)
        assert http.get_item(TableName="lists", Key=key, ConsistentRead=True)["Item"] == item
        assert retried(reader.get_item, Key=key)["Item"] == item

    def kill_everything() -> None:
        for name in sorted(cluster.supervisor.running()):
            cluster.kill(name)
        cluster.start()

    numbers = count()
    leader = cluster.dax_leader()
    first, second = (name for name in cluster.cache_node_names if name != leader)
    # This client keeps the id of ["price"] throughout.
    with dax_client(cluster, node=first, retries=True) as old_client:
        exchange("price", old_client, old_client)
        for new_name, failure in (("stock", partial(cluster.kill, leader)), ("colour", kill_everything)):
            failure()
            with dax_client(cluster, node=second, retries=True) as new_client:
                # If numbering started again, this list would get an id that the first client already knows.
                exchange(new_name, new_client, old_client)
                exchange("price", old_client, new_client)
