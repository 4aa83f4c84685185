"""The results of an exploration as text, JSON and JUnit XML, and the list of accepted findings."""

from __future__ import annotations

import json
import posixpath
import re
from collections.abc import Callable, Iterator
from dataclasses import asdict, dataclass, field, replace
from itertools import groupby
from pathlib import Path
from typing import Any, Final
from xml.etree.ElementTree import Element, SubElement, tostring

from ..errors import InvalidUsage
from .findings import Finding, Problem, Verdict, labelled
from .injections import KINDS, LIMIT_BEFORE_FILTER

ACCEPTED_FILE: Final = "trizone-accepted.txt"
ACCEPTED_BYTES_MAX: Final = 1 << 20
OUT_OF_TIME: Final = "after the end of the budget or an interruption"
_BAR_WIDTH: Final = 30
# The number of similar results that the text shows, except for findings
SIMILAR_SHOWN_MAX: Final = 5
_ACCEPTABLE: Final = (*KINDS, "race", "crash", LIMIT_BEFORE_FILTER)
# The sections that follow the findings. Each has a heading, and a noun for the summary.
_SECTIONS: Final = {
    Verdict.ADVICE: ("Advice:", "advice on {}"),
    Verdict.NOT_HANDLED: ("Not handled (the injected error reached the test):", "{} not handled"),
    Verdict.FLAKY: ("Flaky tests, whose results vary between runs:", "{} flaky"),
    Verdict.ASSUMED: (
        "The tests themselves assume fresh reads, single pages, or complete and ordered batches:",
        "{} assumed by tests",
    ),
    Verdict.ACCEPTED: ("Accepted findings:", "{} accepted"),
}


def read_accepted(path: Path, *, may_be_missing: bool) -> frozenset[str]:
    """Return the names (Finding.name) in the file of accepted findings. Raises InvalidUsage."""
    try:
        with path.open("rb") as file:
            if len(data := file.read(ACCEPTED_BYTES_MAX + 1)) > ACCEPTED_BYTES_MAX:
                raise OSError(f"the file is larger than {ACCEPTED_BYTES_MAX >> 20} MiB")
        text = data.decode("utf-8-sig")
    except (OSError, UnicodeError) as error:
        if may_be_missing and isinstance(error, FileNotFoundError):
            return frozenset()
        raise InvalidUsage(f"cannot read the accepted findings in {path}: {error}") from None
    names = set()
    for number, line in enumerate(text.splitlines(), start=1):
        if words := re.sub(r"(^|\s)#.*", "", line).split():
            if len(words) < 3 or words[0] not in _ACCEPTABLE:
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
class Coverage:
    """How much of the application an exploration could see."""

    # The application's requests in tests that pass, and those of them whose calling line is known
    requests: int = 0
    requests_with_line: int = 0
    # The functions through which tests make calls that write, and those of them that were repeated
    writing_functions: int = 0
    repeated_functions: int = 0

    def __str__(self) -> str:
        lines = f"requests of the application with a known line: {self.requests_with_line} of {self.requests}"
        repeats = f"; functions that write and were repeated: {self.repeated_functions} of {self.writing_functions}"
        return lines + repeats * bool(self.writing_functions)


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
    # The path from the working directory to the project's root, to which the paths of results are relative.
    root: str = "."
    coverage: Coverage = field(default_factory=Coverage)
    # Why the exploration could not look for bugs, and the remedy
    blind: str | None = None
    _results: dict[tuple[object, ...], Finding] = field(default_factory=dict)

    def add(self, result: Finding) -> None:
        if result.verdict in (Verdict.FINDING, Verdict.ADVICE) and not self.accepted.isdisjoint(_names(result)):
            result = replace(result, verdict=Verdict.ACCEPTED)
        # It is often the caller of a shared helper that fails to await it.
        if result.verdict not in (Verdict.FINDING, Verdict.ACCEPTED) and result.problem is not Problem.NOT_AWAITED:
            result = replace(result, is_shared=False)
        is_about_test = result.verdict is Verdict.FLAKY and result.test
        self._results.setdefault((result.verdict, result.test if is_about_test else result.identity), result)

    def covers(self, result: Finding) -> bool:
        """Whether there is a finding for the same fault and line, and for the same caller if `result` has one."""
        known = self._all_of(Verdict.FINDING, Verdict.ACCEPTED)
        return any(one.identity[: len(result.identity)] == result.identity for one in known)

    def leave_out(self, what: str, count: int = 1) -> None:
        if count:
            self.left_out[what] = self.left_out.get(what, 0) + count

    @property
    def failures(self) -> int:
        """The number of reasons to fail the run."""
        return len(self.of(Verdict.FINDING)) + bool(self.blind)

    def of(self, verdict: Verdict) -> list[Finding]:
        """Return the results with a verdict, worst first, and each bug once."""
        results = sorted(self._all_of(verdict), key=_order)
        if verdict is Verdict.ADVICE:
            known = (*results[::-1], *self._all_of(Verdict.FINDING, Verdict.ACCEPTED))
            worst = {result.topic: result for result in known}
            return [result for result in results if worst[result.topic] is result]
        bugs: list[list[Finding]] = []
        for result in results:
            same = (bug for bug in bugs if verdict is Verdict.FINDING and any(map(result.is_same_bug, bug)))
            if (bug := next(same, None)) is None:
                bugs.append(bug := [])
            bug.append(result)
        # A rerun's advice on the request of a finding is not listed separately, so it belongs here.
        for advice in self._all_of(Verdict.ADVICE) if verdict is Verdict.FINDING else ():
            for bug in bugs:
                kinds = {result.kind for result in bug if result.is_same_request(advice)}
                if advice.replay and kinds and advice.kind not in kinds:
                    bug.append(advice)
                    break
        return [replace(first, also=tuple(others)) for first, *others in bugs]

    def _all_of(self, *verdicts: Verdict) -> list[Finding]:
        return [result for result in self._results.values() if result.verdict in verdicts]

    def progress(self, done: int, total: int) -> str:
        filled = _BAR_WIDTH * done // max(total, 1)
        return f"exploring [{'#' * filled}{'.' * (_BAR_WIDTH - filled)}] {done}/{total}, {self.count()}"

    def count(self) -> str:
        return _counted(len(self.of(Verdict.FINDING)), "finding")

    def lines(self) -> list[str]:
        lines = [f"The exploration was blind: {self.blind}", ""] if self.blind else []
        for finding in self.of(Verdict.FINDING):
            lines += [*self._in_full(finding), ""]
        for verdict, (heading, _) in _SECTIONS.items():
            if results := self.of(verdict):
                lines += [heading, *(f"  {line}" for line in self._in_brief(results)), ""]
        lines += [f"left out: {what} ({count})" for what, count in self.left_out.items()]
        found = {name for one in self.of(Verdict.ACCEPTED) for name in _names(one)}
        lines += [f"accepted, but not found in this run: {name}" for name in sorted(self.accepted - found)]
        lines += [str(self.coverage)] * bool(self.coverage.requests)
        return [printable(line) for line in (*lines, self._summary())]

    def _headline(self, result: Finding) -> str:
        return f"{self._local(result.line)}: {result.description}" if result.line else result.description

    def _in_full(self, result: Finding) -> list[str]:
        headline = self._headline(result)
        if not result.replay:
            return [headline, *labelled({"fix": result.fix})]
        # A command's failure cannot be attributed to one of several findings.
        unnoticed = "passed without noticing" if result.test else ""
        about = {
            "request": "" if result.line else result.request.text,
            "caller": self._local(result.caller),
            "call": result.http_request,
            "test": ": ".join(filter(None, (self._local(result.test), result.symptom or unnoticed))),
        }
        closing = {"fix": result.fix, "replay": result.replay, "accept": result.name}
        lines = [headline, *labelled(about), *result.evidence.lines(), *labelled(closing)]
        for other in result.also:
            what = "the same" if other.headline == result.headline else self._headline(other)
            what += f", called from {self._local(other.caller)}" * (other.caller not in ("", result.caller))
            what += f", in {other.http_request}" * (other.http_request not in ("", result.http_request))
            lines += labelled({"also": what, "replay": other.replay, "accept": other.name})
        return lines

    def _in_brief(self, results: list[Finding]) -> Iterator[str]:
        for similar in _groups(results, lambda one: (one.problem, one.kind)):
            for result in similar[:SIMILAR_SHOWN_MAX]:
                if result.verdict is Verdict.FLAKY:
                    yield f"{self._local(result.test) or result.replay}: {result.symptom}"
                    continue
                yield self._headline(result) + f": {result.symptom}" * bool(result.symptom and not result.replay)
                if result.replay and result.verdict in (Verdict.ADVICE, Verdict.NOT_HANDLED):
                    yield f"  replay: {result.replay}"
            if len(similar) > SIMILAR_SHOWN_MAX:
                yield f"and {len(similar) - SIMILAR_SHOWN_MAX} more like these, which the JSON report lists"
            if similar[0].verdict is Verdict.ADVICE:
                yield f"  fix: {similar[0].fix}"

    def _local(self, place: str) -> str:
        """Make the path at the start of a line or a test's name relative to the working directory, as in a replay."""
        path, colon, rest = place.partition(":")
        return posixpath.normpath(posixpath.join(self.root, path)) + colon + rest if colon else place

    def _summary(self) -> str:
        if self.tests == 0:
            return "nothing was explored"
        done = [_counted(self.requests, "request"), _counted(self.reruns, "rerun")]
        others = [noun.format(count) for verdict, (_, noun) in _SECTIONS.items() if (count := len(self.of(verdict)))]
        tests = [] if self.tests is None else [_counted(self.tests, "test")]
        found = "could not look for bugs" if self.blind and not self.of(Verdict.FINDING) else self.count()
        results = ", ".join([found, *others])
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
        seen = {"coverage": asdict(self.coverage), "blind": self.blind, "left_out": self.left_out}
        return json.dumps({**totals, **seen, "results": results}, indent=2).encode() + b"\n"

    def _junit(self) -> bytes:
        """Render JUnit XML, in which findings are failures and the other results are skipped cases."""
        root = Element("testsuites")
        suite = SubElement(root, "testsuite", name="trizone-explore", time=f"{self.seconds:.3f}")
        summary = SubElement(suite, "testcase", classname="trizone", name="exploration")
        if self.blind:
            SubElement(summary, "failure", message=printable(self.blind))
        SubElement(summary, "system-out").text = "\n".join(self.lines())
        for result in (one for verdict in Verdict for one in self.of(verdict)):
            name = printable(f"{result.kind} {result.request.operation} {result.line or result.request.shape}")
            case = SubElement(suite, "testcase", classname=f"trizone.{result.verdict.value}", name=name)
            tag = "failure" if result.verdict is Verdict.FINDING else "skipped"
            detail = SubElement(case, tag, message=printable(result.description))
            detail.text = "\n".join(map(printable, self._in_full(result)))
        counts = {"tests": len(suite), "failures": self.failures, "skipped": len(suite.findall("*/skipped"))}
        suite.attrib |= {name: str(count) for name, count in counts.items()}
        return bytes(tostring(root, encoding="utf-8", xml_declaration=True))


def _names(result: Finding) -> list[str]:
    return [" ".join(name.split()) for name in result.names]


def _order(result: Finding) -> tuple[object, ...]:
    line = re.sub(r"\d+$", lambda number: number[0].zfill(9), result.line)
    return result.rank, result.kind, line, result.request.operation, not result.caller, result.caller


def _groups(results: list[Finding], key: Callable[[Finding], object]) -> Iterator[list[Finding]]:
    return (list(group) for _, group in groupby(results, key))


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
        "callers": list(result.path[1:]),
        "http_request": result.http_request or None,
        **words,
        **asdict(result.evidence),
        "also": [_as_json(other) for other in result.also],
    }


def _counted(count: int, noun: str) -> str:
    return f"{count} {noun}{'' if count == 1 else 's'}"


def printable(text: str) -> str:
    """Escape control characters in test names and error messages. Terminals interpret them, and XML forbids them."""
    return "".join(one if one.isprintable() else repr(one)[1:-1] for one in text)
