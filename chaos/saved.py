"""Saves a run's files: result.json, report.html, the history, the stream's records and the logs of a failed run.

All files except the logs are written atomically.
"""

import json
from collections.abc import Mapping, Sequence
from pathlib import Path

from chaos.report import render
from chaos.result import RunResult, load, to_json
from chaos.targets.base import Target, TargetError
from chaos.targets.regions import logs_of
from runtime.files import write_atomically
from testbed.histories import files as histories
from testbed.histories.files import Header
from testbed.histories.records import Call
from testbed.reports.results import ResultUnreadable

LOG_BYTES_MAX = 8 * 1024 * 1024


class ResultNotSaved(Exception):
    """A run has ended, but its files could not be written."""

    def __init__(self, result: RunResult, error: OSError) -> None:
        super().__init__(str(error))
        self.result = result
        self.error = error


class RunFolder:
    RESULT = "result.json"
    HISTORY = "history.jsonl"
    STREAM = "stream.jsonl"
    REPORT = "report.html"

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.log_names: list[str] = []
        self._logs: dict[str, str] = {}
        folder.mkdir(parents=True, exist_ok=True)

    def drop_old_logs(self) -> None:
        """Remove the logs of an earlier run in this directory, so that they are not mistaken for this run's."""
        try:
            names = load(self.folder / self.RESULT).logs
        except OSError, ResultUnreadable:
            return
        for name in names:
            # Use only the file name, because a result file could contain any path.
            (self.folder / "logs" / Path(name).name).unlink(missing_ok=True)

    def read_logs(self, target: Target) -> None:
        """Read the processes' logs into memory. This must happen before the cluster is removed."""
        try:
            self._logs = {name: text[-LOG_BYTES_MAX:] for name, text in logs_of(target).items()}
        except TargetError, RuntimeError:
            # The cluster never started.
            self._logs = {}

    def keep_logs(self) -> None:
        """Write the logs that `read_logs` collected."""
        folder = self.folder / "logs"
        for name, text in self._logs.items():
            folder.mkdir(exist_ok=True)
            (folder / f"{name}.log").write_text(text, encoding="utf-8")
            self.log_names.append(f"logs/{name}.log")

    def write(self, result: RunResult, calls: Sequence[Call], totals: Mapping[str, int]) -> None:
        header = Header(seed=result.seed, scenario=result.scenario, command=result.command, totals=totals)
        part = self.folder / f"{self.HISTORY}.part"
        try:
            histories.save(part, header, calls)
            part.replace(self.folder / self.HISTORY)
        finally:
            part.unlink(missing_ok=True)
        write_atomically(self.folder / self.RESULT, to_json(result).decode())
        self.write_report(result)

    def write_stream(self, records: Sequence[Mapping[str, object]]) -> None:
        """Write the records that the stream consumer read. If there are none, remove an earlier run's file."""
        if records:
            write_atomically(self.folder / self.STREAM, "".join(f"{json.dumps(record)}\n" for record in records))
        else:
            (self.folder / self.STREAM).unlink(missing_ok=True)

    def write_report(self, result: RunResult) -> None:
        write_atomically(self.folder / self.REPORT, render(result))
