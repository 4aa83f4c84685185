"""The `trizone` command: the table of its subcommands, and the translation of failures into messages.

Invariants: the exit code is 0 for success, 1 for failure and 2 for invalid usage. An expected failure is one message
with a next step, never a traceback. Every command pays for this module's imports, so it imports no command and nothing
slow.
"""

import sys
from collections.abc import Callable

import typer

from cli import interrupts
from cli.lazy import HELP_OPTIONS, Command, LazyGroup
from local.base.errors import EXIT_FAILED, EXIT_INTERRUPTED, CommandError, InterruptedByUser, explain

# To add a command, add it here. The help lists the panels and their commands in this order.
COMMANDS = {
    "Run a cluster": (
        Command(
            "run",
            "cli.run:run",
            "Run a command against a temporary cluster, and delete the cluster afterwards.",
            wraps_program=True,
            starts_cluster=True,
        ),
        Command(
            "up",
            "cli.up:up",
            "Start a cluster, or its stopped processes, and supervise it until Ctrl-C.",
            starts_cluster=True,
        ),
        Command(
            "test-cluster",
            "cli.owned_cluster:owned_cluster",
            "Run a temporary cluster for a test library, until standard input is closed.",
            starts_cluster=True,
        ),
        Command("down", "cli.up:down", "Stop a cluster, or all regions in a data directory."),
        Command(
            "init", "cli.init:init", "Create a commented cluster.yaml, or prepare a data directory for containers."
        ),
        Command("env", "cli.access:env", "Print the variables that connect the AWS CLI and SDKs to a cluster."),
        Command(
            "compile",
            "cli.compile:compile_command",
            "Compile the modules on the request path to C, which makes clusters faster.",
        ),
        Command("version", "cli.version:version", "Print the version."),
    ),
    "Monitor and diagnose": (
        Command(
            "status",
            "cli.status:status",
            "Show the status of all nodes, routers, cache nodes, partitions and replicas.",
        ),
        Command("console", "cli.access:console", "Print a link to the web console."),
        Command("logs", "cli.processes:logs", "Print the log of a process as JSON lines."),
        Command(
            "requests",
            "cli.requests:requests",
            "Print the requests that clients have sent recently (requires `trizone up --fault-injection`).",
        ),
        Command("health", "cli.status:health", "Check the health of a process on this machine or in this container."),
        Command(
            "keys", "cli.keys:keys", "Show whether a hot key or the capacity limits a table, and list its hottest keys."
        ),
        Command(
            "transactions",
            "cli.transactions:transactions",
            "Show open transactions, recently ended transactions and items in conflict.",
        ),
        Command(
            "doctor",
            "cli.inspection.doctor:doctor",
            "Check the installation, the machine and a data directory for problems.",
        ),
        Command(
            "inspect",
            "cli.inspection.commands:app",
            "Inspect Raft's logs and elections, compare replicas, and read stopped nodes' data.",
        ),
    ),
    "Work with data": (
        Command(
            "import",
            "cli.transfer.import_command:import_files",
            "Load CSV, DynamoDB JSON or Ion files into a table. Nothing is written if a record is invalid.",
        ),
        Command(
            "export",
            "cli.transfer.export_command:export_table",
            "Save the items of a table as CSV, DynamoDB JSON or Ion.",
        ),
        Command("reset", "cli.reset:reset", "Delete all tables of a running cluster, and load its seed again."),
        Command("backup", "cli.backups.commands:app", "Back up and restore tables. The default command is `list`."),
        Command(
            "stream", "cli.streams.commands:stream", "Read and manage table streams. The default command is `list`."
        ),
        Command(
            "trigger",
            "cli.triggers.commands:app",
            "Run a function on every change to a table. The default command is `list`.",
        ),
        Command("ttl", "cli.ttl:ttl", "Delete items whose time to live (TTL) has expired."),
        Command("index", "cli.staleness:index", "Show and control the lag of global indexes."),
        Command("dax", "cli.dax:app", "Show the DAX cache's hit rates and sizes, flush it, and change its TTLs."),
    ),
    "Test failures and load": (
        Command(
            "explore",
            "cli.explore:explore",
            "Rerun a test command with DynamoDB faults, and report the requests that cannot handle them.",
            wraps_program=True,
            starts_cluster=True,
        ),
        Command("kill", "cli.processes:kill", "Kill a process or a region with SIGKILL to simulate a crash."),
        Command("stop", "cli.processes:stop", "Stop a process or a region gracefully."),
        Command(
            "start",
            "cli.processes:start",
            "Start a stopped process, or a region created by `up --regions`, and wait until it responds.",
        ),
        Command("fault", "cli.faults:fault", "Inject, list and heal faults."),
        Command(
            "throttle",
            "cli.throttle:throttle",
            "Show or change which tables refuse requests that exceed their capacity.",
        ),
        Command("replica", "cli.staleness:replica", "Control the staleness of eventually consistent reads."),
        Command(
            "chaos",
            "cli.chaos.commands:app",
            "Inject faults into a cluster and check the results that clients get.",
        ),
        Command("history", "cli.history:history", "Check recorded histories of client requests and responses."),
        Command(
            "load",
            "cli.load.commands:app",
            "Load test a cluster or any DynamoDB endpoint, and measure throughput and latency.",
        ),
    ),
    "Operate a cluster": (
        Command("node", "cli.members.nodes:app", "Add, drain, remove and list the nodes of a running cluster."),
        Command("router", "cli.members.routers:app", "Add and remove the routers of a running cluster."),
        Command("partition", "cli.partitions:partition", "Split partitions, and move their replicas."),
        Command(
            "region",
            "cli.regions.commands:region",
            "Show and control replication between regions. The default command is `list`.",
        ),
        Command(
            "upgrade",
            "cli.upgrade:upgrade",
            "Upgrade all processes to this version, one at a time, while the cluster keeps serving.",
        ),
        Command("certs", "cli.certs:app", "Create, renew and list TLS certificates."),
        Command("encryption", "cli.encryption:app", "Show which tables are encrypted, and rotate the root key."),
        Command("policy", "cli.policy.commands:app", "Test IAM policies, and record the policy that a program needs."),
    ),
}


class _RootGroup(LazyGroup):
    panels = COMMANDS


app = typer.Typer(name="trizone", no_args_is_help=True, pretty_exceptions_enable=False, rich_markup_mode="rich")


@app.callback(cls=_RootGroup, context_settings={"help_option_names": HELP_OPTIONS})
def _root() -> None:
    """Run, inspect and break a self-hosted DynamoDB that is replicated across three availability zones."""


def main() -> None:
    """Run the `trizone` command with the process's arguments."""
    # An alias instead of an option, for which typer would import pydantic in every command.
    if sys.argv[1:2] == ["--version"]:
        sys.argv[1] = "version"
    if sys.argv[1:] == ["version"]:
        from cli.version import version

        # There is nothing to parse, and typer would import pydantic to build a parser for --json.
        run(version)
        sys.exit(0)
    run(app)


def run(command: Callable[[], object]) -> None:
    """Run a command, and translate its expected failures into messages and exit codes."""
    interrupts.raise_on_interrupt()
    try:
        command()
    except CommandError as error:
        sys.exit(_report(error))
    except InterruptedByUser, KeyboardInterrupt:
        # The user stopped the command before it finished, so this is not a success.
        sys.exit(EXIT_INTERRUPTED)
    except BrokenPipeError:
        from cli.console import discard_output, out

        # The reader closed the pipe, as in `trizone logs n1 | head`.
        discard_output(out)
        sys.exit(EXIT_FAILED)
    except OSError as error:
        sys.exit(_report(explain(error)))
    finally:
        interrupts.exit_on_interrupt()


def _report(error: CommandError) -> int:
    """Print an error and its hint, and return its exit code."""
    from rich.markup import escape

    from cli.console import err, show

    for number, line in enumerate(str(error).splitlines()):
        show(err, f"[red]error[/]: {escape(line)}" if number == 0 else escape(line))
    if error.hint:
        show(err, f"[bold]next[/]: {escape(error.hint)}")
    return error.exit_code


if __name__ == "__main__":
    main()
