"""`trizone history`: check a saved history, or the records that a stream consumer saved.

The exit code is 0 if all checks pass and 1 if there is a violation. It is 2 if the file cannot be read or a check is
undecided, because an undecided history must not count as correct.
"""

from dataclasses import asdict
from pathlib import Path
from typing import Annotated, Any

import orjson
import typer
from rich.markup import escape
from rich.text import Text

from cli.console import out, say, show
from cli.options import JsonOption
from local.base.errors import EXIT_FAILED, EXIT_USAGE, CommandError
from runtime.plurals import counted
from testbed.histories.check import CheckerFinding, HistoryFindings, check_history
from testbed.histories.files import History, HistoryError
from testbed.histories.results import Verdict
from testbed.histories.staleness import to_text
from testbed.histories.stream_files import load_any
from testbed.histories.stream_records import Change
from testbed.histories.streams import check_saved_records

history = typer.Typer(no_args_is_help=True, help="Check recorded histories of client requests and responses.")

_STYLED_WORDS = {
    Verdict.LINEARIZABLE: "[green]holds[/green]",
    Verdict.VIOLATED: "[bold red]VIOLATED[/bold red]",
    Verdict.UNDECIDED: "[yellow]undecided[/yellow]",
}
_WORDS = {Verdict.LINEARIZABLE: "holds", Verdict.VIOLATED: "violated", Verdict.UNDECIDED: "undecided"}


@history.callback()
def _group() -> None:
    """Check recorded histories of client requests and responses."""


@history.command()
def check(
    file: Annotated[
        Path, typer.Argument(metavar="FILE", help="File with a history or stream records, optionally gzipped.")
    ],
    as_json: JsonOption = False,
) -> None:
    """Check a saved history for consistency violations.

    The command checks linearizability, the contents of sets, account totals and eventually consistent reads.

    For stream records (JSON lines, GetRecords responses or Lambda events), it checks the chain of item images.

    Example: trizone history check chaos-reports/kill-leader-7/history.jsonl
    """
    try:
        loaded = load_any(file)
    except OSError as error:
        hint = "specify the history.jsonl of a run; `trizone chaos run` prints where it is saved"
        raise CommandError(f"{file}: {error.strerror}", hint=hint, exit_code=EXIT_USAGE) from error
    except HistoryError as error:
        raise CommandError(
            str(error), hint="check that the file is a history and is not damaged", exit_code=EXIT_USAGE
        ) from error
    verdict = _check_calls(loaded, as_json) if isinstance(loaded, History) else _check_records(loaded, as_json)
    if verdict is not Verdict.LINEARIZABLE:
        raise typer.Exit(EXIT_FAILED if verdict is Verdict.VIOLATED else EXIT_USAGE)


def _check_calls(loaded: History, as_json: bool) -> Verdict:
    findings = check_history(loaded.calls, loaded.header.totals)
    if as_json:
        typer.echo(orjson.dumps(_document(loaded, findings)))
    else:
        _show(loaded, findings)
    return findings.verdict


def _check_records(changes: list[Change], as_json: bool) -> Verdict:
    finding = check_saved_records(changes)
    if as_json:
        document = {"verdict": _WORDS[finding.verdict], "records": len(changes), "checkers": [_checker(finding)]}
        typer.echo(orjson.dumps(document))
    else:
        _show_finding(finding)
    return finding.verdict


def _checker(finding: CheckerFinding) -> dict[str, str]:
    return asdict(finding) | {"verdict": _WORDS[finding.verdict]}


def _show_finding(finding: CheckerFinding) -> None:
    show(out, f"{_STYLED_WORDS[finding.verdict]}  {escape(finding.checker)}: {escape(finding.summary)}", soft_wrap=True)
    if finding.details:
        show(out, Text(finding.details), soft_wrap=True)


def _document(loaded: History, findings: HistoryFindings) -> dict[str, Any]:
    return {
        "verdict": _WORDS[findings.verdict],
        "calls": len(loaded.calls),
        "complete": loaded.is_complete,
        "seed": loaded.header.seed,
        "scenario": loaded.header.scenario,
        "command": loaded.header.command,
        "checkers": [_checker(finding) for finding in findings.findings],
        "sessions": asdict(findings.sessions),
    }


def _show(loaded: History, findings: HistoryFindings) -> None:
    header = loaded.header
    named = [counted(len(loaded.calls), "call"), header.scenario, "" if header.seed is None else f"seed {header.seed}"]
    say(", ".join(part for part in named if part))
    if header.command:
        say(f"recorded by: {header.command}")
    if not loaded.is_complete:
        show(
            out,
            "[yellow]the history is incomplete because its run was interrupted; checking the recorded part[/yellow]",
        )
    for finding in findings.findings:
        _show_finding(finding)
    if not findings.findings:
        show(out, "[yellow]there is nothing to check[/yellow]")
    if findings.sessions.total.reads:
        say(f"eventually consistent reads:\n{to_text(findings.sessions)}")
