"""In a program that forks, as multiprocessing does on Linux, each child gets a working client or an immediate error."""

import subprocess
import sys

import pytest

from testbed.harness.cluster import LocalCluster

pytestmark = pytest.mark.cluster

PROGRAM = """
import multiprocessing
import sys
import trizone

ROUTER = sys.argv[1]

def list_tables(client):
    try:
        if client is None:
            with trizone.Client(ROUTER) as own:
                own.list_tables()
        else:
            client.list_tables()
    except trizone.errors.ForkedProcess:
        sys.exit(7)

def child(start_method, client=None):
    process = multiprocessing.get_context(start_method).Process(target=list_tables, args=(client,))
    process.start()
    process.join(60)
    print(process.exitcode, flush=True)
    process.kill()

if __name__ == "__main__":
    child("fork")
    with trizone.Client(ROUTER) as db:
        db.list_tables()
        child("fork", db)
        child("fork")
        child("spawn")
        print(isinstance(db.list_tables(), list))
"""


def test_client_works_in_a_forked_child_unless_the_parent_has_already_used_grpc(
    shared_cluster: LocalCluster, tmp_path
) -> None:
    program = tmp_path / "program.py"
    program.write_text(PROGRAM, encoding="utf-8")
    router = shared_cluster.settings.routers[0].grpc_address
    ended = subprocess.run([sys.executable, program, router], capture_output=True, text=True, timeout=110, check=True)
    forked_first, inherited, forked_later, spawned, parent = ended.stdout.split()
    assert (forked_first, spawned, parent) == ("0", "0", "True")
    assert (inherited, forked_later) == ("7", "7"), "gRPC does not survive a fork, so ForkedProcess is raised"
