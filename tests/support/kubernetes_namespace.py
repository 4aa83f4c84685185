"""One namespace of the cluster of `make test-kubernetes`, and clients that keep writing to Trizone in it."""

import json
import secrets
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from itertools import count

from scripts.generate_kustomize import CHART
from testbed.harness.waiting import wait_until

TABLE = "writes"
# Each restart of a node takes two minutes, because that is how long this cluster's DNS caches its old address.
TIMEOUT_S = 900
WRITE_INTERVAL_S = 0.02


class Namespace:
    def __init__(self, cluster):
        self.cluster = cluster
        self.name = f"test-{secrets.token_hex(3)}"
        self.host = f"trizone.{self.name}.svc.cluster.local"
        # Where `trizone` commands run.
        self.shell = "router-a-0"
        self.acknowledged = set()

    def kubectl(self, *arguments, **options):
        return self.cluster.kubectl("--namespace", self.name, *arguments, timeout_s=TIMEOUT_S, **options)

    def helm(self, *arguments, timeout_s=TIMEOUT_S):
        options = ("--namespace", self.name, f"--timeout={timeout_s}s")
        return self.cluster.helm(*arguments, *options, timeout_s=timeout_s + 60)

    def install(self, *values):
        return self.helm("install", "trizone", str(CHART), "--set", ",".join(("image.tag=dev", *values)))

    def upgrade(self, *values, **options):
        return self.helm("upgrade", "trizone", str(CHART), "--reuse-values", "--set", ",".join(values), **options)

    def wait_for_rollout(self):
        self.kubectl("rollout", "status", "deployment/rollout")
        self.kubectl("exec", "deployment/rollout", "--", "python", "-m", "deploy.kube.rollout", "wait")

    def trizone(self, *arguments):
        return json.loads(self.kubectl("exec", self.shell, "--", "trizone", *arguments, "--json"))

    def pods(self):
        """The pods of nodes, routers and cache nodes, by name."""
        found = json.loads(self.kubectl("get", "pods", "--selector=trizone.org/az", "--output=json"))
        return {pod["metadata"]["name"]: pod for pod in found["items"]}

    def pod_ids(self):
        return {pod["metadata"]["uid"] for pod in self.pods().values()}

    @contextmanager
    def writing(self, dynamodb, report, *more_writers):
        """Write new keys throughout the block. No request may fail, and no write of this namespace may be lost.

        Each of `more_writers` writes one key with another kind of client.
        """

        def put(key):
            dynamodb.put_item(TableName=TABLE, Item={"pk": {"S": key}})

        stop, failures, durations = threading.Event(), [], []

        def run(write):
            prefix = secrets.token_hex(4)
            for number in count():
                key, began = f"{prefix}-{number}", time.monotonic()
                try:
                    write(key)
                except Exception as error:
                    failures.append(f"{time.strftime('%X')}, after {time.monotonic() - began:.2f} s: {error!r}")
                else:
                    self.acknowledged.add(key)
                durations.append(time.monotonic() - began)
                if stop.wait(WRITE_INTERVAL_S):
                    return

        with ThreadPoolExecutor(2 + len(more_writers)) as pool:
            try:
                for write in (put, put, *more_writers):
                    pool.submit(run, write)
                self.wait_for_writes()
                yield
                self.wait_for_writes()
            finally:
                stop.set()
        lost = self.acknowledged - stored_keys(dynamodb)
        report(f"{len(durations)} writes, {len(failures)} failed, {len(lost)} lost, slowest {max(durations):.2f} s")
        assert not lost
        assert not failures, "\n".join(failures[:20])

    def wait_for_writes(self):
        goal = len(self.acknowledged) + 100
        wait_until(lambda: len(self.acknowledged) >= goal, timeout_s=60, what="100 more writes")


def stored_keys(dynamodb, table=TABLE):
    pages = dynamodb.get_paginator("scan").paginate(TableName=table, ConsistentRead=True)
    return {item["pk"]["S"] for page in pages for item in page["Items"]}
