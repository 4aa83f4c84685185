"""The results of an exploration as text, JSON and JUnit XML, and the list of accepted findings."""

from __future__ import annotations

import json
import re
from collections.abc import Iterable
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any, Final
from xml.etree.ElementTree import Element, SubElement, tostring

from ..errors import InvalidUsage
from .findings import Finding, Verdict
from .planning import KINDS

ACCEPTED_FILE: Final = "trizone-accepted.txt"
_BAR_WIDTH: Final = 30
# In the order of the report, which ends with what matters most. Each has a heading, and a noun for the summary.
_SECTIONS: Final = {
    Verdict.ASSUMED: (
        "The tests themselves assume fresh reads, ordered batches or single pages:",
        "{} assumed by tests",
    ),
    Verdict.FLAKY: ("Flaky tests, whose results vary between runs:", "{} flaky"),
    Verdict.NOT_HANDLED: ("Not handled (the injected error reached the test):", "{} not handled"),
    Verdict.ADVICE: ("Advice:", "advice on {}"),
    Verdict.ACCEPTED: ("Accepted findings:", "{} accepted"),
}


def read_accepted(path: Path, *, may_be_missing: bool) -> frozenset[str]:
    """Return the names (Finding.name) in the file of accepted findings. Raises InvalidUsage."""
    try:
        text = path.read_text(encoding="utf-8-sig")
    except (OSError, UnicodeError) as error:
        if may_be_missing and isinstance(error, FileNotFoundError):
            return frozenset()
        raise InvalidUsage(f"cannot read the accepted findings in {path}: {error}") from None
    names = set()
    for number, line in enumerate(text.splitlines(), start=1):
        if words := re.sub(r"(^|\s)#.*", "", line).split():
            if len(words) < 3 or words[0] not in KINDS:
                example = "lost-response UpdateItem src/app.py::top_up"
                raise InvalidUsage(f"{path}:{number}: expected a line such as {example!r}, not {line.strip()!r}")
            names.add(" ".join(words))
    return frozenset(names)


def require_writable(path: Path) -> None:
    """Raise InvalidUsage if the report cannot be written, so that the error comes before the exploration."""
    try:
        path.parent.mkdir(parents=True, exist_ok=True)
        path.open("w").close()
    except OSError as error:
        raise InvalidUsage(f"cannot write the report {path}: {error.strerror}") from None


@dataclass(slots=True)
class Report:
    accepted: frozenset[str] = frozenset()
    # None if a command is explored instead of a test suite.
    tests: int | None = None
    requests: int = 0
    reruns: int = 0
    seconds: float = 0.0
    # The number of things that were not explored, by a description that includes the reason.
    left_out: dict[str, int] = field(default_factory=dict)
    _results: dict[tuple[object, ...], Finding] = field(default_factory=dict)

    def add(self, result: Finding) -> None:
        if result.verdict is Verdict.FINDING and " ".join(result.name.split()) in self.accepted:
            result = replace(result, verdict=Verdict.ACCEPTED)
        is_about_test = result.verdict is Verdict.FLAKY and result.test
        self._results.setdefault((result.verdict, result.test if is_about_test else result.identity), result)

    def has(self, identity: tuple[str, ...], *verdicts: Verdict) -> bool:
        return any((verdict, identity) in self._results for verdict in verdicts)

    def leave_out(self, what: str, count: int = 1) -> None:
        if count:
            self.left_out[what] = self.left_out.get(what, 0) + count

    def of(self, verdict: Verdict) -> list[Finding]:
        results = [one for one in self._results.values() if one.verdict is verdict]
        if verdict is Verdict.ADVICE:
            reported = {one.identity[1:] for one in (*self.of(Verdict.FINDING), *self.of(Verdict.ACCEPTED))}
            results = [one for one in results if one.identity[1:] not in reported]
        return sorted(results, key=lambda one: (re.sub(r"\d+$", lambda n: n[0].zfill(9), one.line), one.kind))

    def progress(self, done: int, total: int) -> str:
        filled = _BAR_WIDTH * done // max(total, 1)
        findings = _counted(len(self.of(Verdict.FINDING)), "finding")
        return f"exploring [{'#' * filled}{'.' * (_BAR_WIDTH - filled)}] {done}/{total}, {findings}"

    def lines(self) -> list[str]:
        lines = []
        for verdict, (heading, _) in _SECTIONS.items():
            if results := self.of(verdict):
                lines += [heading, *(f"  {line}" for one in results for line in _brief(one)), ""]
        for finding in self.of(Verdict.FINDING):
            lines += [*_in_full(finding), ""]
        lines += [f"left out: {what} ({count})" for what, count in self.left_out.items()]
        found = {" ".join(one.name.split()) for one in self.of(Verdict.ACCEPTED)}
        lines += [f"accepted, but not found in this run: {name}" for name in sorted(self.accepted - found)]
        return [_printable(line) for line in (*lines, self._summary())]

    def _summary(self) -> str:
        done = [_counted(self.requests, "request"), _counted(self.reruns, "rerun")]
        others = [noun.format(count) for verdict, (_, noun) in _SECTIONS.items() if (count := len(self.of(verdict)))]
        tests = [] if self.tests is None else [_counted(self.tests, "test")]
        results = ", ".join([_counted(len(self.of(Verdict.FINDING)), "finding"), *others])
        return f"{', '.join(tests + done)} in {self.seconds:.1f} s: {results}"

    def write(self, json_file: Path | None, junit_file: Path | None) -> None:
        """Write the requested report files. Raises InvalidUsage."""
        for path, render in ((json_file, self._json), (junit_file, self._junit)):
            try:
                if path is not None:
                    path.write_bytes(render())
            except OSError as error:
                raise InvalidUsage(f"cannot write the report {path}: {error.strerror}") from None

    def _json(self) -> bytes:
        totals = {"tests": self.tests, "requests": self.requests, "reruns": self.reruns, "seconds": self.seconds}
        results = [_as_json(one) for verdict in Verdict for one in self.of(verdict)]
        return json.dumps({**totals, "left_out": self.left_out, "results": results}, indent=2).encode() + b"\n"

    def _junit(self) -> bytes:
        """Render JUnit XML, in which findings are failures and the other results are skipped cases."""
        root = Element("testsuites")
        suite = SubElement(root, "testsuite", name="trizone-explore", time=f"{self.seconds:.3f}")
        summary = SubElement(suite, "testcase", classname="trizone", name="exploration")
        SubElement(summary, "system-out").text = "\n".join(self.lines())
        for result in (one for verdict in Verdict for one in self.of(verdict)):
            name = _printable(f"{result.kind} {result.request.operation} {result.line or result.request.shape}")
            case = SubElement(suite, "testcase", classname=f"trizone.{result.verdict.value}", name=name)
            tag = "failure" if result.verdict is Verdict.FINDING else "skipped"
            detail = SubElement(case, tag, message=_printable(result.description))
            detail.text = "\n".join(map(_printable, _in_full(result)))
        failures = len(self.of(Verdict.FINDING))
        suite.attrib |= {"tests": str(len(suite)), "failures": str(failures), "skipped": str(len(suite) - failures - 1)}
        return bytes(tostring(root, encoding="utf-8", xml_declaration=True))


def _brief(result: Finding) -> Iterable[str]:
    if result.verdict is Verdict.FLAKY:
        return [f"{result.test or result.replay}: {result.symptom}"]
    return [result.headline, f"  fix: {result.fix}"] if result.verdict is Verdict.ADVICE else [result.headline]


def _in_full(result: Finding) -> list[str]:
    details = {
        "request": "" if result.line else result.request.text,
        "test": ": ".join(filter(None, (result.test, result.symptom or "passed without noticing"))),
        "fix": result.fix,
        "replay": result.replay,
        "accept": result.name,
    }
    shown = details if result.replay else {"fix": result.fix}
    return [result.headline, *(f"    {label + ':':8} {text}" for label, text in shown.items() if text)]


def _as_json(result: Finding) -> dict[str, Any]:
    request = result.request
    words = {name: getattr(result, name) for name in ("description", "test", "symptom", "fix", "replay", "name")}
    return {
        "verdict": result.verdict.value,
        "kind": result.kind,
        "problem": result.problem.value,
        "line": result.line,
        "operation": request.operation,
        "tables": list(request.tables),
        **words,
    }


def _counted(count: int, noun: str) -> str:
    return f"{count} {noun}{'' if count == 1 else 's'}"


def _printable(text: str) -> str:
    """Escape control characters in test names and error messages. Terminals interpret them, and XML forbids them."""
    return "".join(one if one.isprintable() else repr(one)[1:-1] for one in text)
