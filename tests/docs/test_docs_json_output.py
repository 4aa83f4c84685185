"""docs/reference/json.md lists the members that the commands print with `--json`.

The page's headings and notes are written by hand. `make json-reference` rewrites the table below each heading, from
the output of a real cluster and from the types in DECLARED.
"""

import json
import os
import re
import shlex
from collections import defaultdict
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest
from in_process_cli import leaves, run_trizone, tree
from json_members import Opaque, members_of, table_of, unknown_in
from table_builder import create_table

from chaos.result import RunResult
from cli.members.listing import NodeList
from cli.streams.view import StreamRow
from load.compare import Comparison
from load.result import LoadResult
from load.workload import Workload
from local.status.cluster_status import CacheNodeRow, NodeRow, PartitionRow, RouterRow
from local.status.encryption import EncryptedTable
from testbed.harness.cluster import LocalCluster
from testbed.harness.waiting import wait_until
from testbed.histories.files import Header, save
from testbed.histories.staleness import SessionReport
from topology.placement.partition_tree import PartitionRange
from topology.status.node_progress import Move
from topology.status.raft_events import EventLine
from topology.status.transaction_view import TransactionsView
from topology.status.waiting import WaitingJob

ROOT = Path(__file__).parents[2]
PAGE = ROOT / "docs" / "reference" / "json.md"
RECORD = "TRIZONE_RECORD_JSON"
# A section's heading, which names its commands, and its table.
SECTION = re.compile(r"^(?P<heading>## `.+`\n\n)(?:(?:(?:\||Members: ).*\n)+\n?)?", re.MULTILINE)
# The commands whose members another page explains.
EXPLAINED_IN = {"requests": "docs/testing/requests.md", "keys": "docs/chaos/hot_keys.md"}
# Those, and the commands whose format is defined by AWS, by a .proto file or on the page about exploration.
WITHOUT_TABLE = {*EXPLAINED_IN, "trigger add", "stream tail", "inspect catalog", "explore"}

NUMBER, STRING, STRINGS = int | None, str | None, list[str]
# What samples cannot show: the product's own types where it has them, maps, nullable members, and the members that
# appear only after a failure. Each key is the first command of a heading.
DECLARED: dict[str, dict[str, Any]] = {
    "env": {"": dict[str, str]},
    "status": {
        ".nodes[]": NodeRow,
        ".routers[]": RouterRow,
        ".cache_nodes[]": CacheNodeRow,
        ".partitions[]": PartitionRow,
        ".ranges[]": PartitionRange,
        ".moves[]": Move,
        ".waiting_jobs[]": WaitingJob,
        ".waiting_jobs[].text": str,
        ".active_faults[].ms_left": NUMBER,
        ".encryption": Opaque,
        **{f".private_links[].{name}": str for name in ("name", "router", "endpoint", "grpc_address")},
        **dict.fromkeys((".zones_in_need", ".warnings", ".advice", ".backup_warnings"), STRINGS),
    },
    "status --watch": {"": EventLine},
    "transactions": {"": TransactionsView, ".open[].is_stalled": bool},
    "inspect raft": {
        ".replicas[].problem": str,
        ".log[].cells.*": None,
        ".log[].cells.*.term": NUMBER,
        ".incidents[][]": EventLine,
    },
    "inspect nodes": {"[].findings": STRINGS, "[].groups": dict[str, STRINGS]},
    "inspect partitions": {"[].learners": STRINGS, "[].damage": STRINGS, "[].applied_time": STRING},
    "inspect log": {".time": STRING, ".actions[]": Opaque},
    "inspect items": {".item": Opaque},
    "inspect transactions": {".time": STRING, ".closed": STRING, ".locks[].table": str, ".locks[].key": Opaque | str},
    "inspect compare": {
        ".reference": STRING,
        ".replicas[].different_entries": list[int],
        ".replicas[].not_compared": STRINGS,
        ".replicas[].different_rows[].row": str,
        ".replicas[].different_rows[].reference": str,
        ".replicas[].different_rows[].reference_bytes": NUMBER,
        ".replicas[].different_rows[].bytes": NUMBER,
    },
    "import": {".errors": STRINGS},
    "reset": {".seed": STRINGS},
    "backup list": dict.fromkeys((".backups", ".recoveries", ".jobs", ".schedules"), list[Opaque]),
    "backup schedule": {".last_ms": NUMBER},
    "backup recovery": dict.fromkeys((".missing", ".activity"), list[list[int]]),
    "stream list": {".streams[]": StreamRow},
    "trigger list": {
        ".triggers[].lag_ms": NUMBER,
        ".triggers[].last_error_age_ms": NUMBER,
        ".triggers[].settings": Opaque,
    },
    "trigger show": {".lag_ms": NUMBER, ".last_error_age_ms": NUMBER, ".settings": Opaque, ".env": STRINGS},
    "index lag": {"[].backlog_records": NUMBER, "[].lag_ms": NUMBER},
    "dax status": {
        ".leader": STRING,
        ".nodes[].role": STRING,
        **{
            f"{owner}.{cache}.{name}": NUMBER
            for owner in (".nodes[]", ".total")
            for cache in ("item_cache", "query_cache")
            for name in ("hit_rate", "ttl_ms")
        },
    },
    "fault list": {"[].heals_in_ms": NUMBER, "[].region": str},
    "throttle": {".tables[].left": NUMBER, ".tables[].index": STRING, ".unconfirmed": STRINGS},
    "chaos list": {".faults": dict[str, str]},
    "chaos run": {"": RunResult},
    "history check": {".seed": NUMBER, ".sessions": SessionReport},
    "load list": {"": list[Workload]},
    "load run": {"": LoadResult},
    "load compare": {"": Comparison},
    "node list": {"": NodeList},
    "partition split": {".parent": Opaque, ".child": Opaque},
    "region list": {
        ".tables[].members": dict[str, str],
        ".tables[].pairs[].lag_ms": NUMBER,
        ".pairs[].lag_ms": NUMBER,
        **{f".failed_replicas[].{name}": str for name in ("table", "region", "reason")},
    },
    "region delay": {".missed": dict[str, str]},
    "certs show": {".certificates[].expires": STRING},
    "encryption status": {".root_key_files": dict[str, str], ".tables[]": EncryptedTable, ".problems": STRINGS},
    "policy test": {".message": STRING, ".absent_keys": STRINGS},
}


def commands_in(heading: str) -> list[str]:
    return re.findall(r"`(.+?)`", heading)


class Recorder:
    """Runs commands with `--json`, and keeps the documents that each of them prints."""

    def __init__(self, data: Path) -> None:
        self.samples: dict[str, list[Any]] = defaultdict(list)
        self._data = data

    def run(self, command: str, arguments: str = "") -> list[Any]:
        leaf = next(leaf for leaf in leaves(tree()) if leaf.path == command)
        data = ["--data", self._data] if any("--data" in option.opts for option in leaf.command.params) else []
        result = run_trizone(*command.split(), *shlex.split(arguments), "--json", *data)
        assert "error:" not in result.err, result.err
        # Each document starts in the first column, whether or not it is indented.
        documents = [json.loads(text) for text in re.split(r"(?<=[}\]]\n)(?=[{\[])", result.out) if text]
        self.samples[command] += documents
        return documents


def write_in_transaction(cluster: LocalCluster) -> None:
    put = {"TableName": "Orders", "Item": {"id": {"S": "1"}}}
    cluster.dynamodb(retries=True).transact_write_items(TransactItems=[{"Put": put}])


def record_features(cluster: LocalCluster, recorder: Recorder, directory: Path) -> None:
    """Use every feature that has something to list."""
    client = cluster.dynamodb(retries=True)
    create_table(client, "Orders", "id")
    (directory / "audit.py").write_text("def handler(event, context):\n    print('called')\n")
    recorder.run("trigger add", f"Orders {directory}/audit.py:handler")
    client.update_table(TableName="Orders", ReplicaUpdates=[{"Create": {"RegionName": "us-west-1"}}])
    recorder.run("backup recovery", "Orders on")
    write_in_transaction(cluster)
    recorder.run("backup create", "Orders --name first")
    recorder.run("backup restore", "first Restored")
    recorder.run("backup schedule", "Orders '0 3 * * *' --keep 2")
    recorder.run("backup list")
    recorder.run("backup delete", "first")
    recorder.run("export", f"Orders {directory}/orders.json")
    recorder.run("import", f"Imported {directory}/orders.json --key id")
    recorder.run("throttle", "Orders --left 1000")
    recorder.run("region delay", "us-east-1 us-west-1 1ms")
    recorder.run("keys", "Orders")
    recorder.run("trigger show", "audit")
    wait_until(lambda: recorder.run("trigger logs", "audit") or None, timeout_s=60, what="the function was called")
    (directory / "records.jsonl").write_text(
        json.dumps(recorder.run("stream tail", "Orders --from-start --no-follow")[0])
    )
    recorder.run("history check", f"{directory}/records.jsonl")
    save(directory / "calls.jsonl", Header(), [])
    recorder.run("history check", f"{directory}/calls.jsonl")
    recorder.run("policy test", "GetItem Orders --root")


def record_samples(cluster: LocalCluster, directory: Path) -> dict[str, list[Any]]:
    recorder = Recorder(cluster.data)
    record_features(cluster, recorder, directory)
    assert run_trizone("fault", "delay", "n1", "n2", "--ms", 1, "--for", 600, "--data", cluster.data).code == 0
    for command in (
        *("env", "version", "status", "requests", "transactions", "doctor", "inspect nodes", "stream list"),
        *("trigger list", "index lag", "dax status", "fault list", "chaos list", "load list", "node list"),
        *("region list", "certs show", "encryption status"),
    ):
        recorder.run(command)
    recorder.run("inspect raft", "1")
    # Nodes keep the record of a transaction for a minute.
    write_in_transaction(cluster)
    cluster.wait_whole()
    cluster.terminate("n3")
    recorder.run("inspect nodes")
    recorder.run("inspect partitions", "n3")
    for command in ("inspect log", "inspect items", "inspect transactions"):
        recorder.run(command, "n3 1")
    cluster.start_process("n3")
    cluster.wait_whole()
    recorder.run("inspect compare", "1")
    recorder.run("partition split", "1")
    recorder.run("reset", "--empty --force")
    return recorder.samples


def page_with_tables(samples: dict[str, list[Any]]) -> str:
    def section(found: re.Match[str]) -> str:
        commands = commands_in(found["heading"])
        if commands[0] in WITHOUT_TABLE:
            return found["heading"]
        documents = [document for command in commands for document in samples.get(command, ())]
        members = members_of(documents, DECLARED.get(commands[0], {}))
        assert members, f"run `{commands[0]}` in record_samples, or add its type to DECLARED"
        assert unknown_in(members) == [], f"`{commands[0]}` needs a fuller sample, or these paths in DECLARED"
        table = table_of(members)
        return found["heading"] + (f"{table}\n" if table else "")

    return SECTION.sub(section, PAGE.read_text(encoding="utf-8")).rstrip() + "\n"


@pytest.mark.cluster
@pytest.mark.timeout(300)
@pytest.mark.rotating(
    "cli",
    "services",
    "local/status",
    "topology/status",
    "console",
    "chaos/result.py",
    "load",
    "docs/reference/json.md",
    "tests/docs/json_members.py",
)
def test_json_reference_matches_the_output_of_a_real_cluster(
    make_cluster: Callable[..., LocalCluster], tmp_path: Path
) -> None:
    overrides = {"fault_injection": {"enabled": True}, "partitions": {"count": 1}}
    samples = record_samples(make_cluster(secure=True, dax=1, overrides=overrides), tmp_path)
    page = page_with_tables(samples)
    if os.environ.get(RECORD):
        PAGE.write_text(page, encoding="utf-8")
    assert PAGE.read_text(encoding="utf-8") == page, "run `make json-reference`"
    for command, other_page in EXPLAINED_IN.items():
        explained = set(re.findall(r"\w+", " ".join(re.findall(r"`.+?`", (ROOT / other_page).read_text()))))
        assert {name for document in samples[command] for name in document} <= explained, other_page


@pytest.mark.unit
def test_json_reference_has_every_command_with_a_json_option() -> None:
    headings = [found["heading"] for found in SECTION.finditer(PAGE.read_text(encoding="utf-8"))]
    listed = {command.partition(" --")[0] for heading in headings for command in commands_in(heading)}
    assert listed == {
        leaf.path for leaf in leaves(tree()) if any("--json" in option.opts for option in leaf.command.params)
    }


@pytest.mark.unit
def test_notes_of_the_json_reference_name_only_members_of_their_table() -> None:
    for section in PAGE.read_text(encoding="utf-8").split("\n## ")[1:]:
        heading, *lines = section.splitlines()
        table = set(re.findall(r"\w+", " ".join(line for line in lines if line.startswith(("|", "Members: ")))))
        notes = " ".join(line for line in lines if not line.startswith(("|", "Members: ")))
        assert not table or set(re.findall(r"(?<!\[)`(\w+)`", notes)) <= table, heading


@pytest.mark.unit
def test_members_that_are_declared_by_name_are_in_the_source() -> None:
    packages = ("cli", "local", "services", "topology")
    source = "".join(path.read_text() for package in packages for path in (ROOT / package).rglob("*.py"))
    names = {name for declared in DECLARED.values() for path in declared for name in re.findall(r"\w+", path)}
    assert names - set(re.findall(r'(?:"|^    )(\w+)[":]', source, re.MULTILINE)) == set()
