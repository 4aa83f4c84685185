"""`python -m benchmarks` finds its subcommands, and the make targets call them."""

import re
from pathlib import Path

import pytest

from benchmarks.__main__ import SUBCOMMANDS, main

pytestmark = pytest.mark.unit

ROOT = Path(__file__).parents[2]


def exit_status(*arguments: str) -> object:
    with pytest.raises(SystemExit) as exited:
        main(arguments)
    return exited.value.code


def test_help_lists_every_module_of_the_commands_package(capsys):
    assert exit_status("--help") == 0
    listed = [line.split()[0] for line in capsys.readouterr().out.partition("subcommands:\n")[2].splitlines()]
    assert sorted(listed) == sorted(path.stem for path in ROOT.glob("benchmarks/commands/[a-z]*.py"))


@pytest.mark.parametrize("subcommand", SUBCOMMANDS)
def test_help_of_a_subcommand_shows_its_full_name(subcommand, capsys):
    assert exit_status(subcommand, "--help") == 0
    assert capsys.readouterr().out.startswith(f"usage: python -m benchmarks {subcommand} ")


@pytest.mark.parametrize(
    ("arguments", "message"),
    [([], "required: SUBCOMMAND"), (["fast"], "invalid choice: 'fast'"), (["page", "absent"], "cannot read absent")],
    ids=["no subcommand", "unknown subcommand", "missing report"],
)
def test_invalid_arguments_are_a_usage_error(arguments, message, capsys):
    assert exit_status(*arguments) == 2
    assert message in capsys.readouterr().err


def test_every_subcommand_has_a_make_target():
    targets = re.findall(r"^bench-([a-z]+):", (ROOT / "Makefile").read_text(), re.MULTILINE)
    # `make bench` runs `throughput`, and `make bench-goals` runs `peers`.
    assert set(targets) - {"goals"} == SUBCOMMANDS.keys() - {"throughput"}
