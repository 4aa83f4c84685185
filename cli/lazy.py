"""A group of commands that imports a command only when it is called.

Used by cli.main. Listing commands in the help, completing their names and suggesting one for a typo import nothing.
"""

import gc
import pkgutil
from collections.abc import Mapping, Sequence
from typing import Any, ClassVar, NamedTuple

import typer
from typer.core import TyperCommand, TyperGroup
from typer.main import get_group

from cli import interrupts
from cli.data_check import CheckedContext

HELP_OPTIONS = ["--help", "-h"]


class Command(NamedTuple):
    """The description of a command that is available without importing its module."""

    name: str
    # `module:attribute` of a function, or of a typer application if the command has subcommands.
    target: str
    # The first paragraph of the command's own help. tests/cli/test_cli_help.py checks that they are equal.
    summary: str
    # Whether options end at the first argument, because the rest of the line belongs to another program.
    wraps_program: bool = False
    # Whether the command needs a running fork server in `context.obj`.
    starts_cluster: bool = False

    def load(self) -> Any:
        """Import the command and build its parser."""
        with interrupts.exiting_on_interrupt():
            target = pkgutil.resolve_name(self.target)
        if not gc.isenabled():
            # trizone_server.__main__ disabled the collector for the imports. Exempt their objects from later scans.
            gc.freeze()
            gc.enable()
        parent = typer.Typer(rich_markup_mode="rich")
        if isinstance(target, typer.Typer):
            parent.add_typer(target, name=self.name)
        else:
            parent.command(self.name, context_settings={"allow_interspersed_args": not self.wraps_program})(target)
        command = get_group(parent).commands[self.name]
        _check_data_option(command)
        return command


class LazyGroup(TyperGroup):
    """Holds a placeholder for each command, and replaces it once the command line names that command."""

    # Set by a subclass: the commands by the title of their panel in the help.
    panels: ClassVar[Mapping[str, Sequence[Command]]]

    def __init__(self, **settings: Any) -> None:
        super().__init__(**settings)
        self._unloaded: dict[str, Command] = {}
        for title, commands in self.panels.items():
            for command in commands:
                self._unloaded[command.name] = command
                self.add_command(TyperCommand(command.name, help=command.summary, rich_help_panel=title))

    def parse_args(self, ctx: Any, args: list[str]) -> list[str]:
        _hide_flag_values(self, ctx)
        return super().parse_args(ctx, args)

    def resolve_command(self, ctx: Any, args: list[str]) -> Any:
        if command := self._unloaded.pop(args[0], None):
            if command.starts_cluster and not ctx.resilient_parsing and set(args).isdisjoint(HELP_OPTIONS):
                with interrupts.exiting_on_interrupt():
                    from local.forking.early import early_fork_server
                ctx.obj = ctx.with_resource(early_fork_server())
            loaded = command.load()
            _hide_flag_values(loaded, ctx)
            self.add_command(loaded)
        return super().resolve_command(ctx, args)


def _check_data_option(command: Any) -> None:
    command.context_class = CheckedContext
    for subcommand in getattr(command, "commands", {}).values():
        _check_data_option(subcommand)


def _hide_flag_values(command: Any, ctx: Any) -> None:
    """Typer's help shows `<bool>` after every flag, as if it took a value. Remove it, also from subcommands."""
    for parameter in command.get_params(ctx):
        if getattr(parameter, "is_flag", False):
            parameter.metavar = ""
    for subcommand in getattr(command, "commands", {}).values():
        _hide_flag_values(subcommand, ctx)
