"""Every command of `trizone`, whoever wrote it: help with an example that can be typed, --json, completion.

New commands are found by themselves. What is missing is said with the name of the command and what to add.
"""

from __future__ import annotations

import ast
import os
import shlex
import shutil
import subprocess
import sys
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest
from in_process_cli import EXAMPLE, Leaf, groups, leaves, run_trizone, tree
from syntax_trees import parse_source

from cli import main
from testbed.harness.cluster import LocalCluster

ROOT = Path(__file__).parents[2]
LINE_COLUMNS_MAX = 78
# Commands that do something and say so in a line or two; every other one shows something, and needs --json.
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
JSON_BY_ITSELF = {"logs", "policy record", "test-cluster"}
# What can be called on any running cluster and does no harm.
HARMLESS = {
    "encryption status",
    "status",
    "health",
    "start",
    "ttl sweep",
    "index lag",
    "version",
    "doctor",
    "inspect nodes",
    "node list",
}


@pytest.mark.unit
def test_the_list_of_commands_quotes_the_help_of_each_command() -> None:
    listed = {command.name: command.summary for panel in main.COMMANDS.values() for command in panel}
    own = {name: " ".join(command.help.split("\n\n")[0].split()) for name, command in tree().commands.items()}
    assert listed == own, "copy the first paragraph of the command's help into COMMANDS in cli/main.py"


def example_faults(leaf: Leaf) -> Iterator[str]:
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
            yield f"its example cannot be typed: {example}: {getattr(error, 'message', error)}"


def help_faults(leaf: Leaf) -> Iterator[str]:
    for parameter in leaf.command.params:
        if not getattr(parameter, "help", ""):
            yield f"give {parameter.name} a help text"
    for line in (leaf.command.help or "").splitlines():
        if EXAMPLE in line and len(line) > LINE_COLUMNS_MAX:
            yield f"this example is longer than {LINE_COLUMNS_MAX} columns and would be torn apart: {line}"
    options = {option for parameter in leaf.command.params for option in parameter.opts}
    if "--json" not in options and leaf.path not in ACTIONS | JSON_BY_ITSELF:
        yield (
            "it shows something: add an option --json that prints it for programs "
            "(a command that only does something belongs into ACTIONS of this test)"
        )


@pytest.mark.unit
@pytest.mark.parametrize("faults_of", [example_faults, help_faults])
def test_every_command_can_be_learnt_from_its_help(faults_of: Callable[[Leaf], Iterator[str]]) -> None:
    found = [f"`trizone {leaf.path}`: {fault}" for leaf in leaves(tree()) for fault in faults_of(leaf)]
    assert not found, "\n" + "\n".join(found)


@pytest.mark.unit
@pytest.mark.parametrize("path", ["", "up", "stream tail", "backup create"])
def test_a_flag_is_shown_without_a_value(path: str) -> None:
    shown = run_trizone(*path.split(), "--help").out
    assert "--help" in shown
    assert "bool" not in shown.lower()


@pytest.mark.unit
@pytest.mark.parametrize("path", ["", "run", "backup", "chaos run"])
def test_h_is_short_for_help(path: str) -> None:
    assert run_trizone(*path.split(), "-h") == run_trizone(*path.split(), "--help")


@pytest.mark.unit
def test_version_option_prints_the_same_as_the_command() -> None:
    assert run_trizone("--version") == run_trizone("version")


@pytest.mark.unit
def test_the_help_of_upgrade_explains_how_to_roll_back() -> None:
    shown = " ".join(run_trizone("upgrade", "--help").out.split())
    assert "you can roll back" in shown
    assert "Example: trizone upgrade finish" in shown


@pytest.mark.unit
def test_groups_say_what_they_are_for() -> None:
    found = [
        f"`trizone {path}`: give its typer.Typer a help text and no_args_is_help=True"
        for path, group in groups(tree())
        # One that is a command itself has no need of it.
        if not group.help or not (group.no_args_is_help or group.invoke_without_command)
    ]
    assert not found, "\n".join(found)


@pytest.mark.unit
def test_every_refusal_says_what_to_do_next() -> None:
    found = []
    listed = subprocess.run(["git", "ls-files", "*.py"], cwd=ROOT, capture_output=True, text=True, check=False).stdout
    for name in listed.splitlines():
        if name.startswith("tests/") or not (ROOT / name).exists():
            continue
        text = (ROOT / name).read_text(encoding="utf-8")
        if "CommandError(" not in text:
            continue
        for node in ast.walk(parse_source(text)):
            is_error = isinstance(node, ast.Call) and isinstance(node.func, ast.Name) and node.func.id == "CommandError"
            if is_error and not any(keyword.arg == "hint" for keyword in node.keywords):
                found.append(f"{name}:{node.lineno}: CommandError without hint=")
    assert not found, "say what the user can do next:\n" + "\n".join(found)


def complete(line: str, folder: Path) -> list[str]:
    """What bash is offered for the end of this line."""
    asked = {"COMP_WORDS": line, "COMP_CWORD": str(line.count(" ")), "_TRIZONE_COMPLETE": "complete_bash"}
    program = Path(sys.executable).with_name("trizone")
    ended = subprocess.run(
        [program], cwd=folder, env={**os.environ, **asked}, capture_output=True, text=True, check=True, timeout=60
    )
    assert ended.stderr == ""
    return ended.stdout.split()


@pytest.mark.rotating("cli")
@pytest.mark.slow
@pytest.mark.integration
def test_a_shell_completes_commands_and_values(tmp_path: Path) -> None:
    assert {"start", "status", "stop"} <= set(complete("trizone st", tmp_path))
    # Nothing is known here, and no error gets into the line.
    assert complete("trizone start ", tmp_path) == []
    data = tmp_path / "other"
    data.mkdir()
    shutil.copy(ROOT / "cluster.yaml", data)
    assert complete("trizone start --data other ", tmp_path) == ["n1", "n2", "n3", "r1"]
    assert complete("trizone partition move 3 --data other --to n1,", tmp_path) == ["n1,n2", "n1,n3"]
    assert complete("trizone chaos run kill-l", tmp_path) == ["kill-leader"]


def first_line_of(*words: object) -> str:
    """Run an endless command as `| head -1` would. It must notice that its reader has gone."""
    with subprocess.Popen([Path(sys.executable).with_name("trizone"), *words], stdout=subprocess.PIPE) as process:
        try:
            line = process.stdout.readline().decode()
            process.stdout.close()
            process.wait(30)
        finally:
            process.kill()
    return line


@pytest.mark.cluster
@pytest.mark.fast
def test_examples_work_on_a_running_cluster(shared_cluster: LocalCluster) -> None:
    done = set()
    for leaf in leaves(tree()):
        for example in leaf.examples if leaf.path in HARMLESS else ():
            words = shlex.split(example)[1:]
            if "--watch" in words:
                assert "partition 1: " in first_line_of(*words, "--data", shared_cluster.data)
                continue
            has_folder = any("--data" in parameter.opts for parameter in leaf.command.params)
            ended = run_trizone(*words, *(["--data", shared_cluster.data] if has_folder else []))
            assert (ended.code, ended.err) == (0, ""), example
            assert ended.out
            done.add(leaf.path)
    assert done == HARMLESS
