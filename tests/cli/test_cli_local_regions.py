"""`trizone up --regions` with two real regions: ports, the loss of a region, and a restart."""

import json
import signal
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest
from in_process_cli import run_trizone
from refusals import refused
from table_builder import create_table

from local.data_dir.folder import ClusterFolder
from local.scaling.resize import _free_ports
from local.settings.ports import PortClaims, is_free, spare_ports
from local.start.plans import resolve_regions
from testbed.harness.clients import client_of
from testbed.harness.cluster import processes_below
from testbed.harness.settings import HOST, free_http_port
from testbed.harness.waiting import wait_until
from topology.settings.loader import load_settings

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(400)]

EAST, WEST = "us-east-1", "us-west-1"
TIMEOUT_S = 120


def command(data: Path, *arguments: str) -> list[str]:
    return [sys.executable, "-P", "-m", "trizone_server", *arguments, "--data", str(data)]


@contextmanager
def foreground(data: Path, *arguments: str) -> Iterator[tuple[subprocess.Popen[bytes], str]]:
    """Yield `up` and its output once it is serving. The caller must stop it before the block ends."""
    output = data.with_name("output")
    # If the tests run in the background, SIGINT is ignored and the child would inherit that.
    before = signal.signal(signal.SIGINT, signal.default_int_handler)
    with output.open("wb") as file:
        up = subprocess.Popen(command(data, "up", *arguments), stdout=file, stderr=file, cwd=data.parent)
    signal.signal(signal.SIGINT, before)
    try:
        wait_until(
            lambda: up.poll() is not None or "Ctrl-C" in output.read_text(), timeout_s=TIMEOUT_S, what="the cluster"
        )
        assert up.poll() is None, output.read_text()
        yield up, output.read_text()
        assert up.wait(TIMEOUT_S) == 0, output.read_text()
        assert processes_below(data) == []
    finally:
        up.kill()
        up.wait()
        run_trizone("down", "--data", data)


def wait_for_items(client: Any, count: int) -> None:
    def has_items() -> bool:
        try:
            return bool(client.scan(TableName="things")["Count"] == count)
        except client.exceptions.ResourceNotFoundException:
            return False

    wait_until(has_items, timeout_s=TIMEOUT_S, what=f"{count} items in the replica")


@pytest.mark.fast
@pytest.mark.parametrize("is_added_later", [False, True])
def test_port_allocation_for_one_region_skips_the_http_port_of_the_next_region(
    tmp_path: Path, is_added_later: bool
) -> None:
    roots = (ClusterFolder(tmp_path / str(number)) for number in range(100))
    # The first port that the first region would choose for itself follows its HTTP port.
    firsts = ((root, spare_ports(root.region(EAST).path)[0] - 1) for root in roots)
    root, port = next((root, port) for root, port in firsts if is_free(HOST, port) and is_free(HOST, port + 1))
    wanted = dict.fromkeys((EAST, WEST), load_settings("", "cluster.yaml"))
    with PortClaims() as claims:
        if is_added_later:
            (east,) = resolve_regions(root, {EAST: wanted[EAST]}, port, root.commands, None, claims).values()
            root.region(EAST).create()
            root.region(EAST).remember(east)
            root.remember_regions([EAST])
            assert next(_free_ports(root.region(EAST), HOST, ())) != port + 1, "an added node must not take it either"
        resolved = resolve_regions(root, wanted, port, root.commands, None, claims)
    assert [region.settings.routers[0].http_port for region in resolved.values()] == [port, port + 1]


@pytest.mark.rotating("cli", "local")
def test_regions_keep_their_data_across_a_region_failure_and_a_restart(tmp_path: Path) -> None:
    data, port = tmp_path / "world", free_http_port(tmp_path, 3)
    east_url, west_url = (f"http://127.0.0.1:{port + number}" for number in range(2))
    east, west = client_of(east_url, region=EAST, retries=True), client_of(west_url, region=WEST, retries=True)
    with foreground(data, "--regions", f"{EAST},{WEST}", "--http-port", str(port)) as (up, output):
        settings = ClusterFolder(data / WEST).settings()
        assert f"{WEST}  endpoint {west_url}  console {settings.routers[0].console}" in output
        with refused("InvalidSignatureException", f"{WEST} is served by {west_url}"):
            client_of(east_url, region=WEST).list_tables()
        create_table(east, "things", "id")
        east.update_table(TableName="things", ReplicaUpdates=[{"Create": {"RegionName": WEST}}])
        wait_for_items(west, 0)

        assert run_trizone("kill", WEST, "--data", data).code == 0
        assert processes_below(data / WEST) == []
        east.put_item(TableName="things", Item={"id": {"S": "meanwhile"}})
        status = run_trizone("status", "--json", "--data", data)
        assert (status.code, json.loads(status.out)["regions"][WEST]["healthy"]) == (1, False)
        subprocess.run(command(data, "start", WEST), check=True, timeout=TIMEOUT_S)
        wait_for_items(west, 1)
        up.send_signal(signal.SIGINT)

    with foreground(data):
        wait_for_items(west, 1)
        assert ClusterFolder(data / WEST).settings().regions.token == settings.regions.token
        assert run_trizone("down", "--data", data).code == 0

    logs = [run_trizone("logs", f"{name}/r1", "-n", 10_000, "--data", data).out for name in (EAST, WEST)]
    assert "region_router_connected" in logs[0]
    assert settings.regions.token not in "".join([output, status.out, *logs])
    assert (data / WEST / "cluster.yaml").stat().st_mode & 0o077 == 0
