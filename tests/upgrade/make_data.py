"""Write `data-FORMAT.tar.xz`: the data, archive and root key of a stopped cluster, and its responses before it stopped.

Run by hand from the repository's root, with the commit that a storage format was released with:

    PYTHONPATH=.:tests/support python tests/upgrade/make_data.py FORMAT COMMIT

The commit's code runs with the current packages, and must have backups. Then add the format and the commit to
test_upgrade_data.py.
"""

import json
import os
import subprocess
import sys
import tarfile
import tempfile
import time
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Any

import upgrade_backups as backups
from upgrade_contents import REGIONS, client_of, fill, fill_after_kill, read_responses
from upgrade_directories import HERE

from runtime import root_key
from testbed.harness.waiting import wait_until
from topology.base.request_ids import REQUEST_MEMORY_MS

SPLITS_FORMAT = 14
UP = ("up", "--detach", "--config", str(HERE / "cluster.yaml"))


def run_release(scratch: Path, *arguments: str, shift_s: int = 0) -> str:
    """Run a command of the release in `scratch`, with a root key that protects nothing else."""
    source = scratch / "source"
    module = "cli.main" if (source / "cli").is_dir() else "tools.cli"
    variables = {"PYTHONPATH": source, "SHIFTED_CLOCK_S": str(shift_s), root_key.VARIABLE: scratch / "root.key"}
    return subprocess.run(
        [sys.executable, "-P", "-m", module, *arguments, "--data", scratch / "data"],
        cwd=source,
        env=os.environ | variables,
        stdout=subprocess.PIPE,
        text=True,
        # `status` fails while a replica is catching up.
        check=arguments[0] != "status",
    ).stdout


def move_partition(trizone: Callable[..., str]) -> None:
    """Leave a new replica of partition 1 on one node and a tombstone on another."""

    def holders() -> set[str]:
        return {replica["node"] for replica in json.loads(trizone("status", "--json"))["partitions"][1]["replicas"]}

    target = holders() ^ {"n1", "n4"}
    trizone("partition", "move", "1", "--to", ",".join(sorted(target)))
    wait_until(lambda: holders() == target, timeout_s=60, what="the move")


def fill_cluster(trizone: Callable[..., str], storage_format: int) -> dict[str, Any]:
    """Fill the cluster, kill one node and write more. Return what the test expects, by the name of its file."""
    tables = backups.recorded_tables(storage_format)
    fill(client_of)
    archived = {"backups": backups.start_recording(storage_format)}
    move_partition(trizone)
    if storage_format >= SPLITS_FORMAT:
        trizone("partition", "split", "3")
    archived["restore point"] = backups.mark_restore_point(tables)
    if storage_format >= backups.ENCRYPTION_FORMAT:
        # Encrypted records do not compress. To keep the file small, let the stored responses to the jobs' writes expire
        # before the stores are compacted.
        trizone("down")
        trizone(*UP, shift_s=2 * REQUEST_MEMORY_MS // 1000)
        backups.encrypt_existing_table()
    trizone("kill", "n2")
    fill_after_kill(client_of)
    backups.write_step(client_of(REGIONS[0]), tables, backups.LAST_STEP)
    return {
        "answers.json": read_responses(client_of) | backups.read_recorded(tables),
        "archived.json": archived | {"expiring": backups.read_expiring(tables), "stopped_s": int(time.time())},
    }


def without_logs(entry: tarfile.TarInfo) -> tarfile.TarInfo | None:
    """RocksDB's info logs contain no data, and they reveal paths of the machine."""
    return None if Path(entry.name).name.startswith("LOG") else entry


def main(storage_format: int, commit: str) -> None:
    with tempfile.TemporaryDirectory() as directory:
        scratch = Path(directory)
        data, trizone = scratch / "data", partial(run_release, scratch)
        source = subprocess.check_output(["git", "archive", "--prefix=source/", commit], cwd=HERE.parents[1])
        subprocess.run(["tar", "-x", "-C", scratch], input=source, check=True)
        clock = (HERE / "shifted_clock.py").read_text()
        # Early releases ask a name server for the name of each address that they listen on.
        (scratch / "source/sitecustomize.py").write_text(clock + "import socket\nsocket.getfqdn = str\n")
        trizone(*UP)
        try:
            files = fill_cluster(trizone, storage_format)
        finally:
            trizone("down")
        for name, expected in files.items():
            (data / name).write_text(json.dumps(expected, sort_keys=True))
        with tarfile.open(HERE / f"data-{storage_format}.tar.xz", "w:xz", preset=9) as packed:
            for name in (*files, "cluster-id", "nodes", "archive"):
                packed.add(data / name, name, filter=without_logs)
            if storage_format >= backups.ENCRYPTION_FORMAT:
                packed.add(scratch / "root.key", "root.key")


if __name__ == "__main__":
    main(int(sys.argv[1]), sys.argv[2])
