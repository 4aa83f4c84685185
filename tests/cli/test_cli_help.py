"""Every `trizone` command has help with a valid example, --json and completion. Commands are found automatically."""

import os
import shlex
import shutil
import subprocess
import sys
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest
from in_process_cli import EXAMPLE, Leaf, groups, leaves, run_trizone, tree

from cli import main
from testbed.harness.cluster import LocalCluster

ROOT = Path(__file__).parents[2]
LINE_COLUMNS_MAX = 78
# Commands that perform an action and confirm it in a line or two. All others display data and need --json.
ACTIONS = {
    "up", "init", "down", "health", "start", "stop", "kill", "ttl sweep", "index delay", "index wait",
    "replica delay", "partition move", "upgrade finish", "stream delay", "stream retention", "stream rollover",
    "fault cut", "fault delay", "fault loss", "fault reset", "fault isolate", "fault slow-disk", "fault fail-sync",
    "fault hang-reads", "fault bandwidth",
    "fault full-disk", "fault clock", "fault stall", "fault pause", "fault kill", "fault clear", "load report",
    "node add", "node drain", "node remove", "node replace", "router add", "router remove", "encryption rotate",
    "console", "certs create", "certs renew", "certs client", "dax flush", "dax ttl", "run", "compile",
    "fault request",
}  # fmt: skip
# Their output is JSON already.
ALWAYS_JSON = {"logs", "policy record", "test-cluster"}
# Commands that are safe to run on any running cluster.
HARMLESS = {
    "encryption status", "status", "health", "start", "ttl sweep", "index lag", "version", "doctor", "inspect nodes",
    "node list",
}  # fmt: skip


@pytest.mark.unit
def test_command_list_summaries_match_the_help_of_each_command() -> None:
    listed = {command.name: command.summary for panel in main.COMMANDS.values() for command in panel}
    own = {name: " ".join(command.help.split("\n\n")[0].split()) for name, command in tree().commands.items()}
    assert listed == own, "copy the first paragraph of the command's help into COMMANDS in cli/main.py"


def example_problems(leaf: Leaf) -> Iterator[str]:
    if not leaf.examples:
        yield f"add a line `Example: trizone {leaf.path} ...` to the docstring of its function"
    for example in leaf.examples:
        if not f"{example} ".startswith(f"trizone {leaf.path} "):
            yield f"its example calls something else: {example}"
            continue
        try:
            # As in a real call: unknown options, missing arguments and values out of range are errors.
            leaf.command.make_context(leaf.path, shlex.split(example)[1 + len(leaf.path.split()) :])
        except Exception as error:
            yield f"its example is invalid: {example}: {getattr(error, 'message', error)}"


def help_problems(leaf: Leaf) -> Iterator[str]:
    for parameter in leaf.command.params:
        if not getattr(parameter, "help", ""):
            yield f"give {parameter.name} a help text"
    for line in (leaf.command.help or "").splitlines():
        if EXAMPLE in line and len(line) > LINE_COLUMNS_MAX:
            yield f"this example is longer than {LINE_COLUMNS_MAX} columns and would be wrapped: {line}"
    options = {option for parameter in leaf.command.params for option in parameter.opts}
    if "--json" not in options and leaf.path not in ACTIONS | ALWAYS_JSON:
        yield "add a --json option, or list the command in ACTIONS of this test if it displays no data"


@pytest.mark.unit
@pytest.mark.parametrize("problems_of", [example_problems, help_problems])
def test_every_command_has_complete_help_and_valid_examples(problems_of: Callable[[Leaf], Iterator[str]]) -> None:
    found = [f"`trizone {leaf.path}`: {problem}" for leaf in leaves(tree()) for problem in problems_of(leaf)]
    assert not found, "\n" + "\n".join(found)


@pytest.mark.unit
@pytest.mark.parametrize("path", ["", "up", "stream tail", "backup create"])
def test_help_shows_boolean_flags_without_a_value_placeholder(path: str) -> None:
    shown = run_trizone(*path.split(), "--help").out
    assert "--help" in shown
    assert "bool" not in shown.lower()


@pytest.mark.unit
@pytest.mark.parametrize("path", ["", "run", "backup", "chaos run"])
def test_short_help_option_prints_the_same_as_the_long_one(path: str) -> None:
    assert run_trizone(*path.split(), "-h") == run_trizone(*path.split(), "--help")


@pytest.mark.unit
def test_version_option_prints_the_same_as_the_version_command() -> None:
    assert run_trizone("--version") == run_trizone("version")


@pytest.mark.unit
def test_the_help_of_upgrade_explains_how_to_roll_back() -> None:
    shown = " ".join(run_trizone("upgrade", "--help").out.split())
    assert "you can roll back" in shown
    assert "Example: trizone upgrade finish" in shown


@pytest.mark.unit
def test_every_command_group_has_help() -> None:
    found = [
        f"`trizone {path}`: give its typer.Typer a help text and no_args_is_help=True"
        for path, group in groups(tree())
        # A group that is also a command does not need no_args_is_help.
        if not group.help or not (group.no_args_is_help or group.invoke_without_command)
    ]
    assert not found, "\n".join(found)


def complete(line: str, directory: Path) -> list[str]:
    """The completions that bash gets for this line."""
    variables = {"COMP_WORDS": line, "COMP_CWORD": str(line.count(" ")), "_TRIZONE_COMPLETE": "complete_bash"}
    program = Path(sys.executable).with_name("trizone")
    result = subprocess.run(
        [program],
        cwd=directory,
        env={**os.environ, **variables},
        capture_output=True,
        text=True,
        check=True,
        timeout=60,
    )
    assert result.stderr == ""
    return result.stdout.split()


@pytest.mark.rotating("cli")
@pytest.mark.slow
@pytest.mark.integration
def test_a_shell_completes_commands_and_values(tmp_path: Path) -> None:
    assert {"start", "status", "stop"} <= set(complete("trizone st", tmp_path))
    # Without a cluster there are no completions, and no error is printed.
    assert complete("trizone start ", tmp_path) == []
    data = tmp_path / "other"
    data.mkdir()
    shutil.copy(ROOT / "cluster.yaml", data)
    assert complete("trizone start --data other ", tmp_path) == ["n1", "n2", "n3", "r1"]
    assert complete("trizone partition move 3 --data other --to n1,", tmp_path) == ["n1,n2", "n1,n3"]
    assert complete("trizone chaos run kill-l", tmp_path) == ["kill-leader"]


def first_line_of(*arguments: object) -> str:
    """Run an endless command as `| head -1` would. It must notice that its reader has gone."""
    with subprocess.Popen([Path(sys.executable).with_name("trizone"), *arguments], stdout=subprocess.PIPE) as process:
        try:
            line = process.stdout.readline().decode()
            process.stdout.close()
            process.wait(30)
        finally:
            process.kill()
    return line


@pytest.mark.cluster
def test_examples_work_on_a_running_cluster(shared_cluster: LocalCluster) -> None:
    done = set()
    for leaf in leaves(tree()):
        for example in leaf.examples if leaf.path in HARMLESS else ():
            arguments = shlex.split(example)[1:]
            if "--watch" in arguments:
                assert "partition 1: " in first_line_of(*arguments, "--data", shared_cluster.data)
                continue
            has_data_option = any("--data" in parameter.opts for parameter in leaf.command.params)
            result = run_trizone(*arguments, *(["--data", shared_cluster.data] if has_data_option else []))
            assert (result.code, result.err) == (0, ""), example
            assert result.out
            done.add(leaf.path)
    assert done == HARMLESS
