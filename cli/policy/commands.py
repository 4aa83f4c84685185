"""The `trizone policy` command group."""

import typer

from cli.policy.record import record
from cli.policy.simulate import simulate

app = typer.Typer(no_args_is_help=True, help="Test IAM policies, and record the policy that a program needs.")
app.command("test")(simulate)
# Everything after the program's name belongs to the program, even without `--`.
app.command(context_settings={"allow_interspersed_args": False})(record)
