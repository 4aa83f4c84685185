"""Data in every released storage format opens without loss.

Except for the oldest format, its backups and recovery data must also restore, and it must give the same responses after
its partitions have split. These tests are in one file because the data contains the cluster's addresses, so on separate
workers they would wait for each other.
"""

import json
import os
import sys
import time
from functools import partial
from pathlib import Path

import pytest
from in_process_cli import run_trizone
from table_builder import wait_active
from upgrade_backups import (
    ENCRYPTION_FORMAT,
    KEYS,
    LAST_STEP,
    SYSTEM_BACKUP,
    Json,
    available_backups,
    contents,
    read_expiring,
    read_recorded,
    recorded_tables,
    write_step,
)
from upgrade_contents import REGIONS, client_of, read_responses
from upgrade_directories import HERE, exclusive_addresses, run_in_process, run_in_subprocess, unpack

from runtime import root_key
from testbed.harness.waiting import wait_until

pytestmark = [
    pytest.mark.cluster,
    pytest.mark.timeout(300),
    pytest.mark.skipif(sys.platform != "linux", reason="only Linux has all of 127.0.0.0/8"),
]

# Each format, and the commit whose code wrote its data (make_data.py).
RELEASED_FORMATS = {5: "469a5f8", 11: "df8d258", 14: "28ef1b08", 16: "cb13f61f", 17: "7d871606", 18: "2b5cd3b2"}
HOUR_S = 3600
# Stream records, recovery data and system backups expire. So that the result does not depend on the date, a cluster
# that has them runs with a clock that is a fixed time after its data was written.
CASES = {str(number): (number, HOUR_S) for number in RELEASED_FORMATS} | {"14-after-years": (14, 1000 * 24 * HOUR_S)}
# Addresses next to those in the data, so that the test never takes the ports of a user's cluster.
CACHE_NODES = """
dax:
  nodes:
    - {id: d1, az: az-a, host: 127.83.19.1, port: 8111, peer_port: 7301, metrics_port: 7401}
    - {id: d2, az: az-b, host: 127.83.19.1, port: 8112, peer_port: 7302, metrics_port: 7402}
"""


def check_restores(archived: Json, tables: tuple[str, ...], *, is_recent: bool) -> None:
    """Restore every backup and every table with recovery, check the new tables and delete them."""
    client, point = client_of(REGIONS[0]), archived["restore point"]
    expected: dict[str, tuple[str, list[Json]]] = {}

    def target(source: str, kind: str, items: list[Json]) -> str:
        expected[f"{source}-{kind}"] = source, items
        return f"{source}-{kind}"

    backups = {name: items for name, items in archived["backups"].items() if is_recent or name != SYSTEM_BACKUP}
    listed = available_backups(client)
    assert listed.keys() == backups.keys()
    for name, items in backups.items():
        source = listed[name].split("/")[1]
        client.restore_table_from_backup(BackupArn=listed[name], TargetTableName=target(source, "backup", items))
    write_step(client, tables, LAST_STEP + 1)
    for table in tables:
        restore = partial(client.restore_table_to_point_in_time, SourceTableName=table)
        restore(TargetTableName=target(table, "latest", contents(client, table)), UseLatestRestorableTime=True)
        if is_recent:
            restore(TargetTableName=target(table, "earlier", point["tables"][table]), RestoreDateTime=point["time_s"])
    for name, (source, items) in expected.items():
        restored = wait_active(client, name)
        assert contents(client, name) == items, name
        if source in KEYS:
            assert restored["SSEDescription"] == wait_active(client, source)["SSEDescription"], name
        client.delete_table(TableName=name)
    wait_until(lambda: expected.keys().isdisjoint(client.list_tables()["TableNames"]), timeout_s=60, what="deletions")


@pytest.mark.parametrize(("storage_format", "age_s"), CASES.values(), ids=CASES)
def test_data_of_an_earlier_version_gives_the_same_responses(
    storage_format: int, age_s: int, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    data, tables = tmp_path / "data", recorded_tables(storage_format)
    expected = unpack(HERE / f"data-{storage_format}.tar.xz", data)
    if tables:
        archived = json.loads((data / "archived.json").read_text())
        monkeypatch.setenv("SHIFTED_CLOCK_S", str(archived["stopped_s"] + age_s - int(time.time())))
        (HERE / "shifted_clock.py").copy(tmp_path / "sitecustomize.py")
        monkeypatch.setenv("PYTHONPATH", str(tmp_path), prepend=os.pathsep)
    if storage_format >= ENCRYPTION_FORMAT:
        monkeypatch.setenv(root_key.VARIABLE, str((data / "root.key").move_into(tmp_path)))

    def responses() -> Json:
        return json.loads(json.dumps(read_responses(client_of) | read_recorded(tables)))

    with exclusive_addresses():
        run_in_subprocess(data, "up", "--detach", "--config", str(HERE / "cluster.yaml"))
        try:
            found = responses()
            for query, response in expected.items():
                assert found[query] == response, query
            if tables:
                if age_s == HOUR_S:
                    assert read_expiring(tables) == archived["expiring"]
                check_restores(archived, tables, is_recent=age_s == HOUR_S)
                found |= read_recorded(tables)
                for partition in ("1", "2"):
                    run_in_process(data, "partition", "split", partition)
            # A node also recovers from a crash after this version has written to its old data.
            run_in_process(data, "kill", "n1")
            run_in_subprocess(data, "start", "n1")
            assert responses() == found
        finally:
            run_in_process(data, "down")


def test_dax_nodes_can_be_added_to_a_cluster_created_by_an_older_version(tmp_path: Path) -> None:
    data, config = tmp_path / "data", tmp_path / "cluster.yaml"
    unpack(HERE / "data-5.tar.xz", data)
    config.write_text((HERE / "cluster.yaml").read_text() + CACHE_NODES)

    def run(*arguments: object, code: int = 0) -> str:
        result = run_trizone(*arguments, "--data", data)
        assert result.code == code, result.out + result.err
        return result.out + result.err

    with exclusive_addresses():
        try:
            assert "DAX       dax://127.83.19.1:8111\n" in run("up", "--detach", "--dax", "--config", config)
            assert json.loads(run("env", "--json"))["TRIZONE_DAX_ENDPOINT"] == "dax://127.83.19.1:8111"
            assert "while the cluster is running" in run("up", "--detach", "--no-dax", "--config", config, code=2)
            assert run("kill", "d2") == "cache node d2 killed\n"
            assert [node["up"] for node in json.loads(run("status", "--json"))["cache_nodes"]] == [True, False]
            assert "d2 is unhealthy" in run("health", "d2", code=1)
            assert "cache node d2 is not running" in run("upgrade", code=1)
            assert "cache node d2 is serving dax://127.83.19.1:8112" in run("start", "d2")
            assert run("health", "d2") == "d2 is healthy\n"
            assert "cache_node_started" in run("logs", "d2")
        finally:
            stopped = run("down")
    assert "killed" not in stopped
    assert stopped.rindex("cache node") < stopped.index("node n")
