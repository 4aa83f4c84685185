"""Write `data-FORMAT.tar.xz`: the data folder of a stopped cluster, and what it answered before it was stopped.

Run by hand, with the commit that a storage format was released with, before the format changes:

    python tests/upgrade/make_data.py CHECKOUT OUT.tar.xz

CHECKOUT has that commit and its `.venv`. Then add the format to the list in test_upgrade_data.py.
"""

from __future__ import annotations

import json
import subprocess
import sys
import tarfile
import tempfile
import time
from pathlib import Path
from typing import Any

from upgrade_contents import answers_of, client_of, fill, fill_after_kill

HERE = Path(__file__).parent


def replicas(checkout: Path, data: Path) -> set[str]:
    """Who holds partition 1; during a move, more than three."""
    said = subprocess.run(
        [checkout / ".venv/bin/trizone", "status", "--json", "--data", str(data)], capture_output=True, check=False
    )
    return {replica["node"] for replica in json.loads(said.stdout)["partitions"][1]["replicas"]}


def without_logs(entry: tarfile.TarInfo) -> tarfile.TarInfo | None:
    """RocksDB's own log files say nothing about the data, and name folders of the machine."""
    return None if Path(entry.name).name.startswith("LOG") else entry


def main(checkout: Path, packed_path: Path) -> None:
    """Start, fill, kill one node, fill on, stop, pack."""
    with tempfile.TemporaryDirectory() as scratch:
        data = Path(scratch) / "data"

        def trizone(*words: str) -> None:
            subprocess.run([checkout / ".venv/bin/trizone", *words, "--data", str(data)], cwd=checkout, check=True)

        trizone("up", "--detach", "--config", str(HERE / "cluster.yaml"))
        try:
            fill(client_of)
            # One node gets a replica, and its predecessor a mark that it had one.
            held = replicas(checkout, data)
            target = {"n1", "n4"} - held | (held - {"n1", "n4"})
            trizone("partition", "move", "1", "--to", ",".join(sorted(target)))
            while replicas(checkout, data) != target:
                time.sleep(0.2)
            trizone("kill", "n2")
            fill_after_kill(client_of)
            answers: Any = answers_of(client_of)
        finally:
            trizone("down")
        with tarfile.open(packed_path, "w:xz", preset=9) as packed:
            (data / "answers.json").write_text(json.dumps(answers, sort_keys=True))
            for name in ("answers.json", "cluster-id", "nodes"):
                packed.add(data / name, name, filter=without_logs)


if __name__ == "__main__":
    main(Path(sys.argv[1]).resolve(), Path(sys.argv[2]).resolve())
