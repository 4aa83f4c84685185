"""Saves the files of a load test: result.json, result.csv and report.html. Each is written atomically."""

from pathlib import Path

from load.report import render
from load.result import LoadResult, to_csv, to_json
from runtime.files import write_atomically

RESULT, SERIES, REPORT = "result.json", "result.csv", "report.html"


def save(folder: Path, result: LoadResult) -> None:
    folder.mkdir(parents=True, exist_ok=True)
    write_atomically(folder / RESULT, to_json(result).decode())
    write_atomically(folder / SERIES, to_csv(result))
    save_report(folder, result)


def save_report(folder: Path, result: LoadResult) -> None:
    write_atomically(folder / REPORT, render(result))
