"""`python -m benchmarks SUBCOMMAND [options]`: runs the module of that name in benchmarks/commands."""

import argparse
import sys
from collections.abc import Sequence
from importlib import import_module

SUBCOMMANDS = {
    "throughput": "throughput, latency and CPU usage at 1 to 256 connections",
    "paired": "this tree against another commit, in alternating runs",
    "peers": "Trizone against etcd, dynalite, DynamoDB Local and moto",
    "sustained": "Trizone against etcd, with more data than their caches hold",
    "testing": "the cost of a test suite, against moto and DynamoDB Local",
    "tables": "the cost of a table beside many tables or deleted streams",
    "sdk": "the Python SDK against boto3",
    "reads": "how often an eventual read sees the client's last write",
    "streams": "the cost and delay of a stream, and a consumer's throughput",
    "functions": "the delay from a write to the call of a Python function",
    "regions": "the cost and replication delay of a global table",
    "backups": "the cost of backups, restores and point-in-time recovery",
    "membership": "the time to add or rebuild a node, and the cost of moving data",
    "splits": "how long requests wait when their partition splits",
    "dax": "a DAX cache node against a router, and its memory",
    "vectors": "vector search against NumPy",
    "checkers": "the speed of the history checkers",
    "page": "write the results of `peers --json` into the documentation",
}


def main(arguments: Sequence[str]) -> int:
    """Run a subcommand, and return its exit status."""
    listing = "".join(f"\n  {name:12}{summary}" for name, summary in SUBCOMMANDS.items())
    parser = argparse.ArgumentParser(
        prog="python -m benchmarks",
        usage="%(prog)s SUBCOMMAND [options]",
        description="Measure Trizone on this machine. docs/development/benchmarks.md has the methods.",
        epilog=f"subcommands:{listing}",
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    parser.add_argument(
        "subcommand", metavar="SUBCOMMAND", choices=SUBCOMMANDS, help="add --help after it to list its options"
    )
    subcommand = parser.parse_args(arguments[:1]).subcommand
    status: int = import_module(f"benchmarks.commands.{subcommand}").main(arguments[1:])
    return status


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
