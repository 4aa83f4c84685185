"""What an export writes: Ion text, lines, filters, files and manifests."""

import base64
import gzip
import json
from collections.abc import Iterator
from decimal import Decimal
from typing import Any

import pytest
from amazon.ion import simpleion
from hypothesis import given, settings
from hypothesis import strategies as st
from refusals import refusal

from dynamo.ion_text import ion_struct
from dynamo.keys import KeyAttribute, KeySchema
from dynamo.numbers import normalize
from dynamo.records import encode_record
from services.exports.export_filter import ExportFilter
from services.exports.files import STEP_BYTES, steps_of
from services.exports.layout import Layout, checksum
from services.exports.lines import Line, Lines

pytestmark = pytest.mark.unit

Json = dict[str, Any]
KEY = KeySchema(KeyAttribute("p", "S"), KeyAttribute("n", "N"))
TWO = {"ExpressionAttributeValues": {":two": {"N": "2.0"}}}
B_AND_TWO = {"ExpressionAttributeValues": {":b": {"S": "b"}, ":two": {"N": "2"}}}

texts = st.text(st.characters(exclude_categories=["Cs"]) | st.sampled_from("'\"\\\n\x85\u2028"), max_size=8)
names = texts.filter(bool) | st.sampled_from(["null", "nan", "true", "$0", "$10", "$ion_1_0", "a\n", "1a", "a_$"])
numbers = st.builds("{}E{}".format, st.integers(1 - 10**38, 10**38 - 1), st.integers(-130, 88)).map(normalize)
SCALARS = {"S": texts, "N": numbers, "B": st.binary(max_size=8).map(lambda data: base64.b64encode(data).decode())}
SETS = {f"{kind}S": st.lists(strategy, min_size=1, max_size=3, unique=True) for kind, strategy in SCALARS.items()}


def one_of(**kinds: st.SearchStrategy[Any]) -> st.SearchStrategy[Json]:
    return st.one_of([st.fixed_dictionaries({kind: inner}) for kind, inner in kinds.items()])


values = st.recursive(
    one_of(**SCALARS, **SETS, BOOL=st.booleans(), NULL=st.just(True)),
    lambda inner: one_of(L=st.lists(inner, max_size=3), M=st.dictionaries(names, inner, max_size=3)),
    max_leaves=6,
)


def from_ion(value: Any) -> Json:
    if value.ion_annotations:
        kind = value.ion_annotations[0].text.removeprefix("$dynamodb_")
        return {kind: [from_ion(element)[kind[0]] for element in value]}
    return {
        "STRUCT": lambda: {"M": {name: from_ion(element) for name, element in value.items()}},
        "LIST": lambda: {"L": [from_ion(element) for element in value]},
        "STRING": lambda: {"S": str(value)},
        "DECIMAL": lambda: {"N": format(Decimal(value), "f")},
        "BLOB": lambda: {"B": base64.b64encode(value).decode()},
        "BOOL": lambda: {"BOOL": bool(value)},
        "NULL": lambda: {"NULL": True},
    }[value.ion_type.name]()


@settings(deadline=None)
@given(st.dictionaries(names, values, max_size=4))
def test_exported_ion_item_is_readable_by_the_amazon_ion_library(item: Json) -> None:
    (line,) = ion_struct(item).splitlines()
    assert from_ion(simpleion.loads(line)) == {"M": item}


def test_ion_numbers_are_formatted_as_dynamodb_formats_them() -> None:
    given_numbers = [normalize(text) for text in ("0", "103", "600", "-10", "-0.001", "1E-130")]
    assert ion_struct({"n": {"NS": given_numbers}}) == "{n:$dynamodb_NS::[0.,103.,6d2,-1d1,-0.001,1d-130]}"


class Table:
    """Under each partition key a, b and c: item 1 was added, item 2 changed from 1 to 2, and item 3 (2) was deleted."""

    def differences(self, after: bytes) -> Iterator[tuple[bytes, int, bytes, bytes]]:
        rows = []
        for partition in "abc":
            for number, *states in (("1", "", "1"), ("2", "1", "2"), ("3", "2", "")):
                key = {"p": {"S": partition}, "n": {"N": number}}
                old, new = (encode_record({**key, "v": {"N": state}}) if state else b"" for state in states)
                rows.append((KEY.item_key_of_key(key), 17, old, new))
        return (row for row in sorted(rows) if row[0] > after)

    def items(self, after: bytes) -> Iterator[tuple[bytes, bytes]]:
        return ((key, new) for key, _, _, new in self.differences(after) if new)


def exported(specification: Json, view: str = "", form: str = "DYNAMODB_JSON") -> list[str]:
    period = {"IncrementalExportSpecification": {"ExportViewType": view}} if view else {}
    lines = Lines({"ExportFormat": form, "FilterSpecification": specification, **period}, KEY).read(Table(), b"")
    return b"".join(line.text for line in lines).decode().splitlines()


@pytest.mark.parametrize(
    ("view", "form", "line"),
    [
        ("", "DYNAMODB_JSON", '{"Item":{"v":{"N":"2"}}}'),
        ("", "ION", "$ion_1_0 {Item:{v:2.}}"),
        (
            "NEW_AND_OLD_IMAGES",
            "DYNAMODB_JSON",
            '{"Metadata":{"WriteTimestampMicros":{"N":"17"}},"Keys":{"n":{"N":"2"},"p":{"S":"b"}},'
            '"OldImage":{"v":{"N":"1"}},"NewImage":{"v":{"N":"2"}}}',
        ),
        (
            "NEW_IMAGE",
            "ION",
            '$ion_1_0 {Record:{Keys:{n:2.,p:"b"},Metadata:{WriteTimestampMicros:17.},NewImage:{v:2.}}}',
        ),
    ],
)
def test_export_line_has_dynamodbs_format(view: str, form: str, line: str) -> None:
    specification = {"KeyConditionExpression": "p = :b AND n = :two", "ProjectionExpression": "v", **B_AND_TWO}
    assert exported(specification, view, form) == [line]


@pytest.mark.parametrize(
    ("specification", "full", "incremental"),
    [
        ({"FilterExpression": "n < :two", **TWO}, "a1 b1 c1", "a1 b1 c1"),
        ({"KeyConditionExpression": "p = :b AND n > :two", **B_AND_TWO}, "", "b3"),
        ({"KeyConditionExpression": "p = :b", "FilterExpression": "v = :two", **B_AND_TWO}, "b2", "b2 b3"),
        ({"KeyConditionExpression": "p = :b", "FilterExpression": "v < :two", **B_AND_TWO}, "b1", "b1"),
    ],
)
def test_export_filter_is_evaluated_on_the_latest_version_of_an_item(
    specification: Json, full: str, incremental: str
) -> None:
    for view, member, expected in (("", "Item", full), ("NEW_IMAGE", "Keys", incremental)):
        keys = [json.loads(line)[member] for line in exported(specification, view)]
        assert sorted(key["p"]["S"] + key["n"]["N"] for key in keys) == expected.split()


@pytest.mark.parametrize(
    ("specification", "message"),
    [
        (TWO, "only be specified when using expressions"),
        ({"FilterExpression": "v ="}, "Invalid FilterExpression"),
        ({"FilterExpression": "v = :two", **B_AND_TWO}, "unused"),
        ({"KeyConditionExpression": "n = :two", **TWO}, "missed key schema element"),
        ({"KeyConditionExpression": "p = :b", "FilterExpression": "n = :two", **B_AND_TWO}, "non-primary key"),
        ({"ProjectionExpression": "p.x"}, "must be scalars"),
        ({"FilterExpression": "v = :v", "ExpressionAttributeValues": {":v": {"S": "x" * 70_000}}}, "larger than"),
    ],
)
def test_invalid_export_filter_is_rejected(specification: Json, message: str) -> None:
    assert message in str(refusal(ExportFilter, specification, KEY))


@settings(deadline=None)
@given(st.lists(st.binary(max_size=12), max_size=20))
def test_export_files_obey_the_size_limit_and_are_identical_after_a_resume(contents: list[bytes]) -> None:
    lines = [Line(bytes([number]), 1, text) for number, text in enumerate(contents)]
    files = list(steps_of(iter(lines), 10))
    assert b"".join(gzip.decompress(file.data) for file in files) == b"".join(contents)
    assert all(len(gzip.decompress(file.data)) <= 10 or file.items == 1 for file in files)
    assert sum(file.items for file in files) == sum(map(bool, contents))
    assert files[-1].is_last
    for done, file in enumerate(files[:-1], start=1):
        assert list(steps_of((line for line in lines if line.key > file.key), 10)) == files[done:]


def test_export_still_yields_regularly_when_all_items_are_filtered_out() -> None:
    assert len(list(steps_of(iter([Line(b"k", STEP_BYTES, b"")] * 3)))) == 4


@pytest.mark.parametrize(("prefix", "root"), [("", ""), ("a/b", "a/b/"), ("a/b/", "a/b/")])
def test_export_summary_is_written_last_and_under_the_prefix(prefix: str, root: str) -> None:
    request: Json = dict.fromkeys(("TableArn", "TableId", "S3Bucket", "ExportFormat", "ExportType"), "")
    request |= {"ExportArn": "t/export/1", "S3Prefix": prefix, "StartTime": 0, "ExportTime": 1604474914.028}
    objects = Layout(request).manifests([(0, checksum(b""))], {"EndTime": 0, "ItemCount": 0, "BilledSizeBytes": 0})
    name, summary = objects.popitem()
    assert name == f"{root}AWSDynamoDB/1/manifest-summary.json"
    assert json.loads(summary)["exportTime"] == "2020-11-04T07:28:34.028Z"
