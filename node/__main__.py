"""A storage node process: `python -m node --config DIR/cluster.yaml --id n1`.

A new node is started with `--data DIR --join HOST:PORT --az AZ`. Exit status: 0 after SIGTERM or SIGINT or when the
node was removed from the cluster, 1 if it could not continue safely, 2 for invalid settings or a refused join.
"""

import sys
from contextlib import nullcontext

from node.process.configuration import read_options
from node.process.startup import run_or_rebuild
from replication.raft.engine import check_engine
from runtime import logs
from runtime.garbage import tune_allocator_for_tls
from runtime.open_files import allow_open_files
from runtime.stopping import exiting_without

# RocksDB keeps a few files open for every 64 MiB of data, and each router and peer needs a connection.
OPEN_FILES_WANTED = 8192


def main() -> None:
    start = read_options(sys.argv[1:])
    logs.configure(component=f"node:{start.node.id}", level=start.settings.logging.level)
    check_engine()
    allow_open_files(OPEN_FILES_WANTED)
    if start.certificates is not None:
        tune_allocator_for_tls()
    with exiting_without(start.id_file) if start.id_file else nullcontext():
        run_or_rebuild(start)


if __name__ == "__main__":
    main()
