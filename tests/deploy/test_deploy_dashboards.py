"""The dashboards are up to date and valid for Grafana, and each of their queries finds data in a real cluster."""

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
from operator import itemgetter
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
from testbed.harness.settings import HOST, free_http_port
from testbed.harness.waiting import wait_until
from topology.settings.loader import load_settings

pytestmark = [
    pytest.mark.cluster,
    pytest.mark.timeout(120),
    pytest.mark.rotating("deploy", "node/base/counters.py", "router/metrics.py"),
]

SCRAPES = yaml.safe_load((FOLDER / "prometheus.yml").read_text())["scrape_configs"]
DASHBOARDS: dict[str, Any] = {path.name: json.loads(path.read_text()) for path in sorted(OUTPUT.glob("*.json"))}
# These fields of an annotation belong to the data source, and are not part of Grafana's own schema.
DATA_SOURCE_FIELDS = {"step", "titleFormat", "textFormat", "tagKeys", "useValueForTime"}


def test_generated_dashboards_are_up_to_date() -> None:
    files = {path.name: path.read_text() for path in OUTPUT.glob("*.json")}
    assert files == render_all(), "run python -m scripts.generate_dashboards"


@pytest.mark.parametrize("name", DASHBOARDS)
def test_dashboard_matches_grafanas_schema_and_has_no_overlapping_panels(name: str) -> None:
    from grafana_foundation_sdk.cog.encoder import JSONEncoder
    from grafana_foundation_sdk.models.dashboard import Dashboard

    written = DASHBOARDS[name]
    parsed = json.loads(JSONEncoder().encode(Dashboard.from_json(written)))
    assert list(lost_fields(written, parsed)) == []
    places = [panel["gridPos"] for panel in written["panels"]]
    cells = [
        (x, y) for at in places for x in range(at["x"], at["x"] + at["w"]) for y in range(at["y"], at["y"] + at["h"])
    ]
    assert len(cells) == len(set(cells)), "panels overlap"


def lost_fields(written: Any, parsed: Any, path: str = "") -> Iterator[str]:
    """The paths of the values in `written` that are missing or different in `parsed`."""
    if isinstance(written, dict) and isinstance(parsed, dict):
        for key in written.keys() - DATA_SOURCE_FIELDS:
            yield from lost_fields(written[key], parsed.get(key), f"{path}.{key}")
    elif isinstance(written, list) and isinstance(parsed, list) and len(written) == len(parsed):
        for number, pair in enumerate(zip(written, parsed, strict=True)):
            yield from lost_fields(*pair, f"{path}[{number}]")
    elif written != parsed:
        yield f"{path}: {written!r}"


def test_prometheus_scrapes_every_node_and_router_and_labels_it_with_its_id() -> None:
    settings = load_settings(SETTINGS_FILE.read_text(), "cluster.yaml")
    wanted = {("nodes", node.id): (f"{node.host}:{node.metrics_port}", node.az) for node in settings.nodes} | {
        ("routers", router.id): (f"{router.http_host}:{router.metrics_port}", router.az) for router in settings.routers
    }
    found = {
        (job["job_name"], group["labels"]["process"]): (group["targets"][0], group["labels"].get("az", ""))
        for job in SCRAPES
        for group in job.get("static_configs", ())
        if job["job_name"] != "balancer"
    }
    assert found == wanted


def test_grafana_is_configured_with_the_data_source_of_the_dashboards() -> None:
    [source] = yaml.safe_load((FOLDER / "grafana/datasources/prometheus.yaml").read_text())["datasources"]
    assert {"type": source["type"], "uid": source["uid"]} == DATA_SOURCE


class Prometheus:
    """A Prometheus process that scrapes a local cluster, with the jobs and labels of the containers' prometheus.yml."""

    def __init__(self, directory: Path, cluster: LocalCluster) -> None:
        self._port = free_http_port(directory, 1)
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
        (directory / "prometheus.yml").write_text(yaml.safe_dump({"global": timing, "scrape_configs": scrapes}))
        program = shutil.which("prometheus")
        assert program is not None
        self._log = (directory / "prometheus.log").open("wb")
        self.process = subprocess.Popen(
            [
                program,
                f"--config.file={directory / 'prometheus.yml'}",
                f"--storage.tsdb.path={directory / 'series'}",
                f"--web.listen-address={HOST}:{self._port}",
            ],
            stdout=self._log,
            stderr=subprocess.STDOUT,
        )

    def call_api(self, path: str, **arguments: str) -> Any:
        """The `data` of the response, or None while Prometheus is starting. An invalid query raises AssertionError."""
        url = f"http://{HOST}:{self._port}/api/v1/{path}?{urllib.parse.urlencode(arguments)}"
        try:
            with urllib.request.urlopen(url, timeout=10) as response:
                return json.load(response)["data"]
        except urllib.error.HTTPError as error:
            if error.code == 503:  # it is still reading its log
                return None
            raise AssertionError(f"{arguments}: {error.read().decode()}") from error
        except OSError:
            return None

    def close(self) -> None:
        self.process.terminate()
        self.process.wait(20)
        self._log.close()


@pytest.fixture(scope="module")
def prometheus(
    make_cluster: Callable[..., LocalCluster], tmp_path_factory: pytest.TempPathFactory
) -> Iterator[Prometheus]:
    """Scrapes a cluster that has had a fault, a split and a node failure, and that keeps receiving traffic."""
    if shutil.which("prometheus") is None:
        pytest.skip("needs Prometheus (Debian: apt-get install prometheus)")
    cluster = make_cluster(routers=2, dax=1, overrides={"fault_injection": {"enabled": True}})
    server = Prometheus(tmp_path_factory.mktemp("prometheus"), cluster)
    try:
        wait_until(lambda: targets_up(server) == 6, timeout_s=20, what="Prometheus has found every process")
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
        load = threading.Thread(target=send_traffic, args=(cluster, stop))
        load.start()
        try:
            wait_until(
                lambda: value_of(server, "sum(trizone_node_faults)") == 1, timeout_s=10, what="the fault is seen"
            )
            wait_until(lambda: value_of(server, MEDIAN) > 0, timeout_s=20, what="the traffic is seen")
            cluster.split(1)
            wait_until(lambda: value_of(server, SPLIT_PAUSES) > 0, timeout_s=10, what="the split is seen")
            with dax_client(cluster) as dax:

                def hits_are_seen() -> bool:
                    dax.get_item(TableName="things", Key={"pk": {"S": "0"}})
                    return value_of(server, DAX_MEDIAN) > 0

                wait_until(hits_are_seen, timeout_s=20, what="the cache's traffic is seen")
            cluster.kill("n3")
            wait_until(lambda: targets_up(server) == 5, timeout_s=10, what="the dead node is seen")
            wait_until(
                lambda: value_of(server, PARTITIONS_WITH_LEADER) == 8,
                timeout_s=20,
                what="every partition has a leader again",
            )
            yield server
        finally:
            stop.set()
            load.join()
    finally:
        server.close()


# Two scrapes of a busy machine may be further apart than the configured interval.
RATE_INTERVAL = "5s"
MEDIAN = f"histogram_quantile(0.5, sum by (le) (rate(trizone_router_request_seconds_bucket[{RATE_INTERVAL}])))"
DAX_MEDIAN = MEDIAN.replace("trizone_router", "trizone_dax")
SPLIT_PAUSES = "sum(trizone_node_split_pause_seconds_count)"
PARTITIONS_WITH_LEADER = "count(max by (partition) (trizone_node_is_leader) == 1)"


def targets_up(prometheus: Prometheus) -> float:
    return value_of(prometheus, "sum(up)")


def value_of(prometheus: Prometheus, query: str) -> float:
    data = prometheus.call_api("query", query=query)
    return float(data["result"][0]["value"][1]) if data and data["result"] else -1


def send_traffic(cluster: LocalCluster, stop: threading.Event) -> None:
    """Send successful, failing and malformed requests to both routers until `stop` is set."""
    clients = [cluster.dynamodb(router=number) for number in (0, 1)]
    while not stop.wait(0.01):
        for number, client in enumerate(clients):
            with cluster.http(number) as http:
                http.send(b"no HTTP\r\n\r\n")
                http.read_answer()
            key = {"pk": {"S": str(number)}}
            try:
                client.get_item(TableName="things", Key=key)
                client.put_item(TableName="things", Item=key)
                client.put_item(TableName="things", Item=key, ConditionExpression="attribute_not_exists(pk)")
            except client.exceptions.ClientError:
                continue


QUERIES = [
    pytest.param(
        target["expr"], target["legendFormat"], id=f"{name.removesuffix('.json')}: {panel['title']} {target['refId']}"
    )
    for name, dashboard in DASHBOARDS.items()
    for panel in dashboard["panels"]
    for target in panel["targets"]
]


@pytest.mark.parametrize(("query", "legend"), QUERIES)
def test_every_panel_query_returns_data(prometheus: Prometheus, query: str, legend: str) -> None:
    def has_finite_value(found: Any) -> bool:
        return any(math.isfinite(float(value)) for series in found for _, value in series["values"])

    found = wait_for_series(prometheus, query, has_finite_value)
    # The series of a base table have no index label.
    for label in set(re.findall(r"{{(\w+)}}", legend)) - {"index"}:
        assert all(series["metric"].get(label) for series in found), f"{label} is not in every series"


def wait_for_series(prometheus: Prometheus, query: str, is_enough: Callable[[Any], bool]) -> Any:
    """Wait until the query's series since the start of Prometheus satisfy `is_enough`, and return them.

    A series starts at its first event and has a rate two scrapes later, so recent events take a while to appear.
    """
    text = query.replace("$__rate_interval", RATE_INTERVAL)

    def poll() -> Any:
        data = prometheus.call_api(
            "query_range", query=text, start=str(prometheus.started_s), end=str(time.time()), step="0.5"
        )
        return data and is_enough(data["result"]) and data["result"]

    return wait_until(poll, timeout_s=20, what=f"{text} has data")


@pytest.mark.parametrize("annotation", yaml.safe_load(SOURCE.read_text())["annotations"], ids=itemgetter("name"))
def test_faults_node_failures_and_elections_are_annotated(prometheus: Prometheus, annotation: dict[str, str]) -> None:
    wanted = {"Faults": {"n1"}, "Down": {"n3"}, "Elections": {"n1", "n2"}}[annotation["name"]]
    found = wait_for_series(
        prometheus, annotation["query"], lambda found: {series["metric"]["process"] for series in found} >= wanted
    )
    assert {value for series in found for _, value in series["values"]} == {"1"}, "Grafana draws spans of ones"


def test_no_query_names_a_metric_that_does_not_exist(prometheus: Prometheus) -> None:
    # A query that ends in `or vector(0)` returns data even if its metric does not exist.
    named = set(re.findall(r"\b(?:trizone|process)_[a-z_]+\b", SOURCE.read_text()))
    assert named - set(prometheus.call_api("label/__name__/values")) == set()
