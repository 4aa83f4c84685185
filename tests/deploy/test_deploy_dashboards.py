"""The dashboards: made of their tables, what Grafana takes, and every query of theirs finds data in a real cluster."""

from __future__ import annotations

import json
import math
import re
import shutil
import subprocess
import threading
import time
import urllib.error
import urllib.parse
import urllib.request
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest
import yaml
from dax_clients import dax_client

from deploy.project import SETTINGS_FILE
from local.clients.faults import FaultClient, link_rule
from local.data_dir.folder import ClusterFolder
from scripts.generate_dashboards import DATA_SOURCE, FOLDER, OUTPUT, SOURCE, render_all
from testbed.harness.clients import make_table
from testbed.harness.cluster import LocalCluster
from testbed.harness.http import HttpConnection
from testbed.harness.settings import HOST, free_http_port
from testbed.harness.waiting import wait_until
from topology.settings.cluster import load_settings

pytestmark = [
    pytest.mark.cluster,
    pytest.mark.timeout(120),
    pytest.mark.rotating("deploy", "node/base/counters.py", "router/metrics.py"),
]

SCRAPES = yaml.safe_load((FOLDER / "prometheus.yml").read_text())["scrape_configs"]
DASHBOARDS: dict[str, Any] = {path.name: json.loads(path.read_text()) for path in sorted(OUTPUT.glob("*.json"))}


def test_the_files_are_made_of_the_tables() -> None:
    made = render_all()
    assert {path.name: path.read_text() for path in OUTPUT.glob("*.json")} == made, (
        "run python -m scripts.generate_dashboards"
    )


@pytest.mark.parametrize("name", DASHBOARDS)
def test_grafana_knows_every_field(name: str) -> None:
    from grafana_foundation_sdk.cog.encoder import JSONEncoder
    from grafana_foundation_sdk.models.dashboard import Dashboard

    written = DASHBOARDS[name]
    taken = json.loads(JSONEncoder().encode(Dashboard.from_json(written)))
    # What belongs to the data source in an annotation is not part of Grafana's own schema.
    own = ("step", "titleFormat", "textFormat", "tagKeys", "useValueForTime")
    assert list(lost(written, taken, own)) == []
    places = [panel["gridPos"] for panel in written["panels"]]
    cells = [
        (x, y) for at in places for x in range(at["x"], at["x"] + at["w"]) for y in range(at["y"], at["y"] + at["h"])
    ]
    assert len(cells) == len(set(cells)), "panels lie on each other"


def lost(written: Any, taken: Any, own: tuple[str, ...], path: str = "") -> Iterator[str]:
    """Paths of what is in `written` and not the same in `taken`."""
    if isinstance(written, dict) and isinstance(taken, dict):
        for key, value in written.items():
            if key not in own:
                yield from lost(value, taken.get(key), own, f"{path}.{key}")
    elif isinstance(written, list) and isinstance(taken, list) and len(written) == len(taken):
        for number, (one, other) in enumerate(zip(written, taken, strict=True)):
            yield from lost(one, other, own, f"{path}[{number}]")
    elif written != taken:
        yield f"{path}: {written!r}"


def test_prometheus_asks_every_process_by_its_name() -> None:
    settings = load_settings(SETTINGS_FILE.read_text(), "cluster.yaml")
    wanted = {("nodes", node.id): (f"{node.host}:{node.metrics_port}", node.az) for node in settings.nodes} | {
        ("routers", one.id): (f"{one.http_host}:{one.metrics_port}", one.az) for one in settings.routers
    }
    found = {
        (job["job_name"], group["labels"]["process"]): (group["targets"][0], group["labels"].get("az", ""))
        for job in SCRAPES
        for group in job.get("static_configs", ())
        if job["job_name"] != "balancer"
    }
    assert found == wanted


def test_grafana_is_told_of_the_data_source_that_the_dashboards_name() -> None:
    [source] = yaml.safe_load((FOLDER / "grafana/datasources/prometheus.yaml").read_text())["datasources"]
    assert {"type": source["type"], "uid": source["uid"]} == DATA_SOURCE


class Prometheus:
    """Debian's Prometheus, scraping a local cluster as prometheus.yml has it for the containers."""

    def __init__(self, folder: Path, cluster: LocalCluster) -> None:
        self._port = free_http_port(folder, 1)
        self.started_s = time.time()
        settings = cluster.settings
        processes = {
            "nodes": [(node.id, node.az, node.metrics_port) for node in settings.nodes],
            "routers": [(router.id, router.az, router.metrics_port) for router in settings.routers],
            "dax": [(node.id, node.az, node.metrics_port) for node in settings.dax.nodes],
        }
        scrapes = [
            {
                "job_name": job,
                "static_configs": [
                    {"targets": [f"{HOST}:{port}"], "labels": {"process": name, "az": az}} for name, az, port in members
                ],
            }
            for job, members in processes.items()
        ]
        timing = {"scrape_interval": "1s", "scrape_timeout": "1s"}
        (folder / "prometheus.yml").write_text(yaml.safe_dump({"global": timing, "scrape_configs": scrapes}))
        program = shutil.which("prometheus")
        assert program is not None
        self._log = (folder / "prometheus.log").open("wb")
        self.process = subprocess.Popen(
            [
                program,
                f"--config.file={folder / 'prometheus.yml'}",
                f"--storage.tsdb.path={folder / 'series'}",
                f"--web.listen-address={HOST}:{self._port}",
            ],
            stdout=self._log,
            stderr=subprocess.STDOUT,
        )

    def ask(self, path: str, **arguments: str) -> Any:
        """The data of an answer; None while it does not answer. Raises AssertionError for a wrong query."""
        url = f"http://{HOST}:{self._port}/api/v1/{path}?{urllib.parse.urlencode(arguments)}"
        try:
            with urllib.request.urlopen(url, timeout=10) as answer:
                return json.load(answer)["data"]
        except urllib.error.HTTPError as error:
            if error.code == 503:  # it is still reading its log
                return None
            raise AssertionError(f"{arguments}: {error.read().decode()}") from error
        except OSError:
            return None

    def close(self) -> None:
        """End it."""
        self.process.terminate()
        self.process.wait(20)
        self._log.close()


@pytest.fixture(scope="module")
def prometheus(
    make_cluster: Callable[..., LocalCluster], tmp_path_factory: pytest.TempPathFactory
) -> Iterator[Prometheus]:
    """It watches a cluster that has had a fault and a split and lost a node, and that goes on serving and refusing."""
    if shutil.which("prometheus") is None:
        pytest.skip("needs Prometheus (Debian: apt-get install prometheus)")
    cluster = make_cluster(routers=2, dax=1, overrides={"fault_injection": {"enabled": True}})
    made = Prometheus(tmp_path_factory.mktemp("prometheus"), cluster)
    try:
        wait_until(lambda: up(made) == 6, timeout_s=20, what="Prometheus has found every process")
        client = cluster.dynamodb()
        make_table(client, "things")
        client.update_table(
            TableName="things", OnDemandThroughput={"MaxReadRequestUnits": 1000, "MaxWriteRequestUnits": 1000}
        )
        client.put_item(TableName="things", Item={"pk": {"S": "0"}})
        faults = FaultClient(cluster.settings.nodes[0].address, ClusterFolder(cluster.data).fault_token())
        faults.set([link_rule(id="slow", for_s=60, peer="n2", latency_ms=1)])
        faults.close()
        stop = threading.Event()
        load = threading.Thread(target=traffic, args=(cluster, stop))
        load.start()
        try:
            wait_until(lambda: value_of(made, "sum(trizone_node_faults)") == 1, timeout_s=10, what="the fault is seen")
            wait_until(lambda: value_of(made, MEDIAN) > 0, timeout_s=20, what="the traffic is seen")
            cluster.split(1)
            wait_until(lambda: value_of(made, SPLIT_PAUSES) > 0, timeout_s=10, what="the split is seen")
            with dax_client(cluster) as dax:

                def hits_are_seen() -> bool:
                    dax.get_item(TableName="things", Key={"pk": {"S": "0"}})
                    return value_of(made, DAX_MEDIAN) > 0

                wait_until(hits_are_seen, timeout_s=20, what="the cache's traffic is seen")
            cluster.kill("n3")
            wait_until(lambda: up(made) == 5, timeout_s=10, what="the dead node is seen")
            wait_until(lambda: value_of(made, LED) == 8, timeout_s=20, what="every partition is led again")
            yield made
        finally:
            stop.set()
            load.join()
    finally:
        made.close()


# Two scrapes of a busy machine may be further apart than it was told.
RATE_INTERVAL = "5s"
MEDIAN = f"histogram_quantile(0.5, sum by (le) (rate(trizone_router_request_seconds_bucket[{RATE_INTERVAL}])))"
DAX_MEDIAN = MEDIAN.replace("trizone_router", "trizone_dax")
SPLIT_PAUSES = "sum(trizone_node_split_pause_seconds_count)"
LED = "count(max by (partition) (trizone_node_is_leader) == 1)"


def up(prometheus: Prometheus) -> float:
    return value_of(prometheus, "sum(up)")


def value_of(prometheus: Prometheus, query: str) -> float:
    data = prometheus.ask("query", query=query)
    return float(data["result"][0]["value"][1]) if data and data["result"] else -1


def traffic(cluster: LocalCluster, stop: threading.Event) -> None:
    """Answers, errors and refusals, from both routers, until told to stop."""
    clients = [cluster.dynamodb(router=number) for number in (0, 1)]
    while not stop.wait(0.01):
        for number, client in enumerate(clients):
            with cluster.http(number) as http:
                refused(http)
            key = {"pk": {"S": str(number)}}
            try:
                client.get_item(TableName="things", Key=key)
                client.put_item(TableName="things", Item=key)
                client.put_item(TableName="things", Item=key, ConditionExpression="attribute_not_exists(pk)")
            except client.exceptions.ClientError:
                continue


def refused(http: HttpConnection) -> None:
    """A request that HTTP itself refuses."""
    http.send(b"no HTTP\r\n\r\n")
    http.read_answer()


QUERIES = [
    pytest.param(
        target["expr"], target["legendFormat"], id=f"{name.removesuffix('.json')}: {panel['title']} {target['refId']}"
    )
    for name, dashboard in DASHBOARDS.items()
    for panel in dashboard["panels"]
    for target in panel["targets"]
]


@pytest.mark.parametrize(("query", "legend"), QUERIES)
def test_a_panel_has_data(prometheus: Prometheus, query: str, legend: str) -> None:
    series = seen(
        prometheus, query, lambda found: any(math.isfinite(float(value)) for one in found for _, value in one["values"])
    )
    # The series of a table itself have no index.
    for label in set(re.findall(r"{{(\w+)}}", legend)) - {"index"}:
        assert all(one["metric"].get(label) for one in series), f"{label} is not in every series"


def seen(prometheus: Prometheus, query: str, enough: Callable[[Any], bool]) -> Any:
    """Every series that the query has had since Prometheus started, once they are enough.

    A series exists from its first event on and has a rate two scrapes later, so what happened last is not there yet.
    """
    text = query.replace("$__rate_interval", RATE_INTERVAL)

    def look() -> Any:
        data = prometheus.ask(
            "query_range", query=text, start=str(prometheus.started_s), end=str(time.time()), step="0.5"
        )
        return data and enough(data["result"]) and data["result"]

    return wait_until(look, timeout_s=20, what=f"{text} has data")


@pytest.mark.parametrize("annotation", yaml.safe_load(SOURCE.read_text())["annotations"], ids=lambda one: one["name"])
def test_a_fault_a_death_and_an_election_are_marked(prometheus: Prometheus, annotation: dict[str, str]) -> None:
    wanted = {"Faults": {"n1"}, "Down": {"n3"}, "Elections": {"n1", "n2"}}[annotation["name"]]
    series = seen(prometheus, annotation["query"], lambda found: {one["metric"]["process"] for one in found} >= wanted)
    assert {value for one in series for _, value in one["values"]} == {"1"}, "Grafana draws spans of ones"


def test_no_query_names_a_metric_that_does_not_exist(prometheus: Prometheus) -> None:
    # A query that ends in `or vector(0)` has data whatever it is about.
    named = set(re.findall(r"\b(?:trizone|process)_[a-z_]+\b", SOURCE.read_text()))
    assert named - set(prometheus.ask("label/__name__/values")) == set()
