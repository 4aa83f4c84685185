"""Write `data-FORMAT.tar.xz`: the data directory of a stopped cluster, and its responses before it stopped.

Run by hand, with the commit that a storage format was released with, before the format changes:

    python tests/upgrade/make_data.py CHECKOUT OUT.tar.xz

CHECKOUT has that commit and its `.venv`. Then add the format to the list in test_upgrade_data.py.
"""

import json
import subprocess
import sys
import tarfile
import tempfile
import time
from pathlib import Path
from typing import Any

from upgrade_contents import client_of, fill, fill_after_kill, read_responses

HERE = Path(__file__).parent


def replicas(checkout: Path, data: Path) -> set[str]:
    """The nodes with a replica of partition 1. During a move, there are more than three."""
    status = subprocess.run(
        [checkout / ".venv/bin/trizone", "status", "--json", "--data", str(data)], capture_output=True, check=False
    )
    return {replica["node"] for replica in json.loads(status.stdout)["partitions"][1]["replicas"]}


def without_logs(entry: tarfile.TarInfo) -> tarfile.TarInfo | None:
    """RocksDB's info logs contain no data, and they reveal paths of the machine."""
    return None if Path(entry.name).name.startswith("LOG") else entry


def main(checkout: Path, packed_path: Path) -> None:
    """Start a cluster, fill it, kill one node, write more, stop the cluster and pack its data."""
    with tempfile.TemporaryDirectory() as scratch:
        data = Path(scratch) / "data"

        def trizone(*arguments: str) -> None:
            subprocess.run([checkout / ".venv/bin/trizone", *arguments, "--data", str(data)], cwd=checkout, check=True)

        trizone("up", "--detach", "--config", str(HERE / "cluster.yaml"))
        try:
            fill(client_of)
            # The move leaves a new replica on one node and a tombstone on another.
            holders = replicas(checkout, data)
            target = {"n1", "n4"} - holders | (holders - {"n1", "n4"})
            trizone("partition", "move", "1", "--to", ",".join(sorted(target)))
            while replicas(checkout, data) != target:
                time.sleep(0.2)
            trizone("kill", "n2")
            fill_after_kill(client_of)
            responses: Any = read_responses(client_of)
        finally:
            trizone("down")
        with tarfile.open(packed_path, "w:xz", preset=9) as packed:
            (data / "answers.json").write_text(json.dumps(responses, sort_keys=True))
            for name in ("answers.json", "cluster-id", "nodes"):
                packed.add(data / name, name, filter=without_logs)


if __name__ == "__main__":
    main(Path(sys.argv[1]).resolve(), Path(sys.argv[2]).resolve())
