"""Encodings, white space and value coercion, which cluster.yaml, workloads and scenarios have in common."""

from collections.abc import Callable

import pytest

from chaos import scenario_loader
from load import workload
from topology.settings.loader import load_settings
from topology.settings.values import Section, coerce

pytestmark = pytest.mark.unit

SETTINGS = """\
nodes:
  - {id: n1, az: az-a, port: 7101, metrics_port: 7201}
  - {id: n2, az: az-b, port: 7102, metrics_port: 7202}
  - {id: n3, az: az-c, port: 7103, metrics_port: 7203}
routers:
  - {id: r1, az: az-a, http_port: 8000, grpc_port: 8100, metrics_port: 7211}
partitions:
  count: 12
  leaders: one_az
fault_injection: {enabled: true}
"""
WORKLOAD = """\
name: carts
about: What the café does at noon.
records: 500
keys:
  distribution: hotspot
  hot_items: 0.5
operations: {read: 12}
"""
SCENARIO = """\
name: mine
about: A leader dies at the café.
seconds: 12
workload: {probes: {writes: 12}}
faults:
  - {fault: kill, victim: any leader, at: 2..5, for: 6, when_settled: true}
expect:
  elections: 12
"""
FILES: list[object] = [
    pytest.param(lambda data: load_settings(data, "f"), SETTINGS, id="cluster.yaml"),
    pytest.param(lambda data: workload.load(data, "f"), WORKLOAD, id="a workload"),
    pytest.param(lambda data: scenario_loader.load(data, "f"), SCENARIO, id="a scenario"),
]
Load = Callable[[str | bytes], Section]


@pytest.mark.parametrize(("load", "text"), FILES)
@pytest.mark.parametrize(
    "change",
    [
        pytest.param(lambda text: text.encode("utf-8-sig"), id="a byte-order mark"),
        pytest.param(lambda text: text.encode("utf-16"), id="UTF-16"),
        pytest.param(lambda text: text.replace("\n", "\r\n").encode(), id="Windows line ends"),
        pytest.param(lambda text: text.replace("\n", "\r").encode(), id="line ends of old Macs"),
        pytest.param(lambda text: text.replace(": ", ":\t").replace("\n", "\t\n"), id="tabs between values"),
        pytest.param(
            lambda text: text.replace("\n", "\n\t\n").replace("12\n", "12\t# a dozen\n"),
            id="tabs on blank lines and before comments",
        ),
        pytest.param(lambda text: text.replace("12", '"12"'), id="quoted numbers"),
        pytest.param(lambda text: text.replace("12", "12.0"), id="integers with a decimal point"),
        pytest.param(
            lambda text: text.replace("one_az", "One_AZ").replace("true", "'True'").replace("hotspot", "HOTSPOT"),
            id="other letter case",
        ),
        pytest.param(lambda text: text.replace("fault: kill", "fault: Kill"), id="other letter case of a fault"),
    ],
)
def test_config_files_parse_the_same_despite_encoding_white_space_and_letter_case(
    load: Load, text: str, change: Callable[[str], str | bytes]
) -> None:
    assert load(change(text)) == load(text)


@pytest.mark.parametrize(("load", "text"), FILES)
@pytest.mark.parametrize(
    ("old", "new", "reason"),
    [
        pytest.param(": ", ":\u00a0", r"line \d has the invisible character U\+00A0", id="a non-breaking space"),
        pytest.param("\n  ", "\n\t", "the line is indented with a tab; use spaces", id="tabs that indent"),
        pytest.param("12", "012", "012 is ambiguous .YAML reads it as 10", id="an octal number"),
        pytest.param("12", "true", "must be (a|a whole) number, not True", id="a boolean for a number"),
        pytest.param("12", "1.000", "1.000 is ambiguous", id="an ambiguous thousands separator"),
        pytest.param("12", '"1,2"', "must be (a|a whole) number, not '1,2'", id="a decimal comma"),
        pytest.param("12", "1\x0712", "the control character U\\+0007 is not allowed", id="a control character"),
    ],
)
def test_ambiguous_yaml_is_refused_with_its_line_number(load: Load, text: str, old: str, new: str, reason: str) -> None:
    wrong = text.replace(old, new)
    with pytest.raises(ValueError, match=rf"(?m)^f:\d+: .*{reason}") as raised:
        load(wrong)
    place = wrong.index(new) + (new[0] == "\n")
    assert str(raised.value).startswith(f"f:{wrong.count(chr(10), 0, place) + 1}: ") or "U+00A0" in str(raised.value)


@pytest.mark.parametrize(
    ("value", "kind", "expected"),
    [
        ("6", int, 6),
        (" -6 ", int, -6),
        ("1e3", int, 1000),
        ("0.5", float, 0.5),
        ("6", int | None, 6),
        ("6", str, "6"),
        ("6", str | int, "6"),
        ("YES", bool, True),
        (6, bool, 6),
        (0.5, int, 0.5),
        ("1e999", float, "1e999"),
        ("9007199254740993", int, 9007199254740993),
        ("١٢", int, "١٢"),
    ],
)
def test_config_value_is_coerced_to_the_declared_type_of_the_setting(
    value: object, kind: object, expected: object
) -> None:
    found = coerce(value, kind)
    assert (found, type(found)) == (expected, type(expected))
