"""Import files in common real-world formats yield the right items, or errors with the cause, line and column."""

import csv
import gzip
import io
import json
import tracemalloc
from collections.abc import Callable
from compression import zstd
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
from amazon.ion import simpleion
from hypothesis import given, settings
from hypothesis import strategies as st
from property_tests import examples

from dynamo.ion_text import ion_struct
from dynamo.keys import KeyAttribute, KeySchema
from dynamo.records import record_json
from services.archive.folder_store import FolderStore
from services.archive.stores import ObjectInfo
from services.imports.batches import Batch, Batcher, ImportFailed, Position, Stopped, list_input
from services.imports.checks import CONDITION_MEMBERS, ItemRules, Put
from services.imports.csv_items import CsvOptions
from services.imports.entries import InputFault
from services.imports.files import FileReader
from services.imports.text import Encoding

pytestmark = pytest.mark.unit

JSON = "DYNAMODB_JSON"
RULES = ItemRules(KeySchema(KeyAttribute("id", "S")), (), CONDITION_MEMBERS)
ITEMS = [{"id": {"S": "a"}, "n": {"N": "1"}, "v": {"S": "é"}}, {"id": {"S": "b"}, "n": {"N": "2"}}]
RECORDS = [{"Item": item} for item in ITEMS]
LINES = {
    "CSV": ["id,n,v\na,1,é", "b,2,"],
    JSON: ["\n" + json.dumps(RECORDS[0], ensure_ascii=False), json.dumps(RECORDS[1])],
    "ION": ['$ion_1_0\n{Item:{id:"a",n:1.,v:"é"}}', '$ion_1_0 {Item:{id:"b",n:2}}'],
}


def reader(kind: str, encoding: str = "", **options: Any) -> FileReader:
    return FileReader(kind, RULES, CsvOptions(["id"], {"n": "N"}, **options), Encoding(encoding))


def read(kind: str, data: str | bytes, **options: Any) -> tuple[list[Any], list[str]]:
    content = io.BytesIO(data.encode(errors="surrogateescape") if isinstance(data, str) else data)
    found = list(reader(kind, **options).read(content))
    items = [json.loads(record_json(entry.record)) for entry in found if isinstance(entry, Put)]
    return items, [f"{entry.place}: {entry.reason}" for entry in found if isinstance(entry, InputFault)]


def binary(text: str) -> bytes:
    return simpleion.dumps(simpleion.load_python(io.StringIO(text), single_value=False), sequence_as_stream=True)


@pytest.mark.parametrize("kind", LINES)
@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16", "utf-16-be", "utf-32"])
def test_unicode_encodings_and_line_endings_are_detected(kind: str, encoding: str) -> None:
    for end in ("\n", "\r\n", "\r", "\n \n"):
        assert read(kind, "\n".join(LINES[kind]).replace("\n", end).encode(encoding)) == (ITEMS, [])


@pytest.mark.parametrize("kind", LINES)
@pytest.mark.parametrize("encoding", ["cp1252", "utf-8", "utf-8-sig", "utf-16"])
def test_configured_code_page_applies_only_to_files_that_are_not_unicode(kind: str, encoding: str) -> None:
    for gap in ("", "\n" * 70_000):
        first, _, rest = "\n".join(LINES[kind]).partition("\n")
        assert read(kind, f"{first}\n{gap}{rest}".encode(encoding), encoding="Windows-1252") == (ITEMS, [])


@pytest.mark.parametrize(("encoding", "value"), [("cp1252", "é"), ("shift_jis", "表示"), ("iso2022_jp", "表示")])
def test_non_utf8_file_without_a_final_newline_is_decoded_completely(encoding: str, value: str) -> None:
    assert read("CSV", f"id\n{value}".encode(encoding), encoding=encoding) == ([{"id": {"S": value}}], [])


VARIANTS = {
    "semicolons": ("CSV", "id;n;v\na;1;é\n;;\nb;2;\n\x1a"),
    "Excel's separator hint": ("CSV", "sep=:\nid:n:v\na:1:é\nb:2:"),
    "title lines": ("CSV", 'id\n"Stock, by size\nMay\t\t\n\nid\tn\tv\na\t1\té\nb\t2\t'),
    "padding": ("CSV", 'id, n, v\na, 1, "é"\nb, 2, '),
    "empty columns": ("CSV", ",id,n,v,\n,a,1,é,\n,b,2,"),
    "joined files": ("CSV", "id,n,v\na,1,é\n\ufeffid,n,v\nb,2,"),
    "an array": (JSON, json.dumps(RECORDS)),
    "indented items": (JSON, "\n".join(json.dumps(item, indent=2) for item in ITEMS)),
    "a scan": (JSON, json.dumps({"Items": ITEMS, "Count": 2, "ConsumedCapacity": None}, indent=4)),
    "comments": ("ION", "// {\n{Item:{id:'''a''', /* } */\n n:1e0, v:\"é\"}} {Item:{id:\"b\",n:2}}"),
    "joined binary files": ("ION", b"".join(map(binary, LINES["ION"]))),
}


@pytest.mark.parametrize("form", VARIANTS)
def test_variants_of_each_file_format_yield_the_same_items(form: str) -> None:
    assert read(*VARIANTS[form]) == (ITEMS, [])


@pytest.mark.parametrize("end", ["\n", "\r\n"])
@pytest.mark.parametrize(
    ("kind", "line", "column", "cause"),
    [
        ("CSV", "x,1,M\udcfcller", 3, "byte 0xfc; save the file as UTF-8"),
        ("CSV", 'x,1,"open', 3, "quote"),
        ("CSV", 'x,"1"2,', 2, "quote"),
        ("CSV", "x,1,5,", 4, "3 fields but this row has 4"),
        ("CSV", "3 rows", 2, "3 fields but this row has 1"),
        ("CSV", "x,one,", 2, "numeric value: one"),
        ("CSV", ",1,x", 1, "Missing the key id"),
        pytest.param("CSV", "x,1," + "v" * 410_000, 3, "Item size", id="large"),
        (JSON, '{"Item":{"id":{"S":"\udcfc"}}}', 21, "byte 0xfc"),
        (JSON, '{"Item":{"id":', 15, "not closed"),
        (JSON, '{"Item":{"id":{"S":"x"}}},"ConditionExpression":"a"}', 26, "closing brace"),
        (JSON, '{"Item":{"id":{"S":"x"}},"Condition":"a"}', 1, "unexpected field 'Condition'"),
        (JSON, '{"Item":{"id":{"S":"x"},"id":{"S":"y"}}}', 1, "duplicate name 'id'"),
        (JSON, '{"Item":{"id":{"N":"1"}}}', 10, "Type mismatch"),
        (JSON, '{"Item":{"id":{"S":"\\ud800"}}}', 1, "surrogates"),
        (JSON, '{"id":"x"}', 2, "expected a DynamoDB JSON value"),
        (JSON, '{"Metadata":{"WriteTimestampMicros":{"N":"1"}}}', 1, "incremental"),
        pytest.param(JSON, '{"Item":' + "[" * 200_000, 1, "nested", id="deep"),
        ("ION", '{Item:{id:"x"', 1, "unclosed quote or brace"),
        ("ION", '{Item:{id:"x",,}}', 15, "unexpected ','"),
        ("ION", '{Item:{id:"x",t:2020T}}', 15, "timestamp"),
        ("ION", '{Item:{id:"x",t:True}}', 15, "symbol"),
        ("ION", '{Item:{id:"x",t:(1 2)}}', 17, "sexp"),
        pytest.param("ION", "{Item:{n:" + "9" * 500_000 + "}}", 10, "too long", id="digits"),
        ("ION", '{Item:{id:"x",s:$dynamodb_SS::[1]}}', 15, "wrong type"),
        ("ION", '{Item:{id:"x",id:"y"}}', 1, "duplicate name 'id'"),
    ],
)
def test_invalid_record_is_skipped_and_reported_with_its_line_and_column(
    kind: str, line: str, column: int, cause: str, end: str
) -> None:
    items, (fault,) = read(kind, f"\n{line}\n".join(LINES[kind]).replace("\n", end))
    assert items == ITEMS
    assert fault.startswith(f"line 3, column {column}: ")
    assert cause in fault


@pytest.mark.parametrize(
    ("kind", "data", "reason"),
    [
        ("CSV", "ID,v\na,b", "the first line is 'ID,v'"),
        ("CSV", "id:v\na:b", "Delimiter ':'"),
        ("CSV", "id,v,v\na,b,c", "line 1, column 3: the header has 'v' twice"),
        ("CSV", "id,Größe\na,b".encode("cp1252"), "line 1, column 2: not valid UTF-8"),
        ("CSV", "id,v\na,b".encode("utf-16")[:-1], "line 2, column 2: not valid UTF-16"),
        ("CSV", ",id\n0,a", "no name"),
        ("CSV", "a,b\nid,v", "before the header"),
        ("CSV", "id;n\na;1.200", "thousands"),
        ("CSV", "id,n,v\nTotal,3,\n", "total"),
        ("CSV", b"PK\x03\x04", "Excel"),
        ("ION", binary(LINES["ION"][0])[:-1], "ends in the middle"),
        ("ION", binary("{Item:{t:1}}").replace(b"\x81t", b"\xbbt"), "not valid binary Ion"),
    ],
)
def test_malformed_or_ambiguous_import_file_is_rejected_with_the_reason(
    kind: str, data: str | bytes, reason: str
) -> None:
    items, (fault,) = read(kind, data)
    assert not items
    assert reason in fault


def test_csv_header_list_and_delimiter_options_are_applied() -> None:
    assert read("CSV", "a;1;é\nb;2;", names=["id", "n", "v"]) == (ITEMS, [])
    assert read("CSV", "id;n;v\na;1.000;é\nb;2;", delimiter=";") == (ITEMS, [])


@pytest.mark.parametrize("indent", [None, 2])
def test_json_array_import_skips_a_malformed_record_and_reports_a_truncated_file(indent: int | None) -> None:
    text = json.dumps([RECORDS[0], {"Item": {"l": {"L": [{"S": "?"}]}}}, RECORDS[1]], indent=indent)
    items, (broken, cut) = read(JSON, text.replace('"?"', "?")[:-1])
    assert (items, "Expecting value" in broken, "truncated" in cut) == (ITEMS, True, True)


TEXTS = st.text("a é😀\"',;\r\n\u2028\\{}/*", min_size=1, max_size=12)


@settings(max_examples=examples(40))
@given(st.lists(st.tuples(TEXTS, st.sampled_from([1, 170, 3000])), max_size=6), st.sampled_from(",;\t"))
def test_arbitrary_strings_round_trip_in_every_format(values: list[tuple[str, int]], delimiter: str) -> None:
    rows = [("k", text * times) for text, times in values]
    items = [{"id": {"S": key}, "v": {"S": text}} for key, text in rows]
    csv.writer(table := io.StringIO(), delimiter=delimiter).writerows([("id", "v"), *rows])
    assert read("CSV", table.getvalue()) == (items, [])
    assert read(JSON, json.dumps(items)) == (items, [])
    assert read("ION", "\n".join(f"{{Item:{ion_struct(item)}}}" for item in items)) == (items, [])


def test_ion_keeps_every_type_and_digit() -> None:
    numbers = [{"N": number} for number in ("9" * 38 + "0" * 88, "-1." + "23" * 18 + "7", "0." + "0" * 129 + "1", "0")]
    others = [{"NULL": True}, {"BOOL": False}, {"B": "//8="}, {"B": ""}, {"M": {}}, {"NS": ["1"]}, {"BS": ["AA=="]}]
    item = {"id": {"S": "\0"}, "$4": {"L": numbers + others}, "null": {"SS": ["", "a"]}}
    text = f"{{Item:{ion_struct(item)}}}"
    for data in (text, text.replace("'$4'", '"$4"'), binary(text)):
        assert read("ION", data) == ([item], [])


@pytest.mark.parametrize(
    ("kind", "start"),
    [("CSV", "x,1,"), ("CSV", '"'), pytest.param(JSON, '{"Item":"', marks=pytest.mark.slow), ("ION", "{a:'''")],
)
def test_very_long_line_is_skipped_with_bounded_memory(kind: str, start: str) -> None:
    first, last = LINES[kind]
    pieces = zstd.compress(f"{first}\n{start}".encode()), zstd.compress(b"x" * (1 << 20)) * 24
    content = zstd.ZstdFile(io.BytesIO(b"".join(pieces) + zstd.compress(f"\n{last}".encode())))
    tracemalloc.start()
    try:
        assert [type(entry) for entry in reader(kind).read(content)] == [Put, InputFault, Put]
        assert tracemalloc.get_traced_memory()[1] < 40 << 20
    finally:
        tracemalloc.stop()


def batches(store: FolderStore, start: Position, compression: str = "", *, is_stopped: bool = False) -> list[Batch]:
    batcher = Batcher(store, reader("CSV"), compression, records_max=2, bytes_max=1000, is_stopped=lambda: is_stopped)
    return [batch for batch in batcher.batches(list_input(store, "")[0], start) if isinstance(batch, Batch)]


@pytest.mark.parametrize(
    ("kind", "start", "filler"),
    [
        pytest.param("CSV", b"id\na\n", b"x", marks=pytest.mark.slow),
        pytest.param(JSON, b'{"id":{"S":"a"}}\n{"Item":"', b"x", marks=pytest.mark.slow),
        pytest.param("ION", b'{Item:{id:"a"}}', b" ", marks=pytest.mark.slow),
        ("ION", binary('{Item:{id:"a"}}') + b"\x8e\x7f\x7f\x7f\x7f\xff", b"x"),
    ],
    ids=["csv", "json", "ion spaces", "binary ion"],
)
def test_reading_a_file_stops_at_a_record_larger_than_32_mib(
    tmp_path: Path, kind: str, start: bytes, filler: bytes
) -> None:
    store = FolderStore(tmp_path)
    # A reader that decompressed all 5 GB would find the damage at the end, and yield no item.
    store.put("a", zstd.compress(start) + zstd.compress(filler * (1 << 20)) * 5000 + b"damage")
    batcher = Batcher(store, reader(kind), compression="", records_max=10, bytes_max=1000, is_stopped=lambda: False)
    *progress, batch = batcher.batches(list_input(store, "")[0], Position())
    item, fault = batch.records
    assert (type(item), fault.ends_file, "no record ends within 32 MiB" in fault.reason) == (Put, True, True)
    assert 0 < progress[0] <= progress[-1] <= batch.read_bytes


def test_import_lists_its_input_files_in_name_order() -> None:
    for listed in ([], [ObjectInfo("day/1.json", 1), ObjectInfo("day.json", 1)]):
        assert list_input(SimpleNamespace(list=lambda _, listed=listed: listed), "")[0] == listed[::-1]


def test_import_resumes_after_any_batch_unless_the_file_has_changed(tmp_path: Path) -> None:
    store, data = FolderStore(tmp_path), b"id,n\na,1\nb,x\nc,3\n\nd,4\ne,5"
    files = {"a": data, "b": b"", "c": gzip.compress(data), "d": zstd.compress(data), "AWSDynamoDB/Import/1/e": data}
    for name, content in files.items():
        store.put(name, content)
    all_batches = batches(store, Position())
    assert [len(batch.records) for batch in all_batches] == [2, 2, 1, 0, 2, 2, 1, 2, 2, 1]
    for number, batch in enumerate(all_batches, 1):
        assert batches(store, batch.end) == all_batches[number:]
    with pytest.raises(Stopped):
        batches(store, Position(), is_stopped=True)
    store.put("a", data.replace(b"a", b"z"))
    with pytest.raises(ImportFailed, match="a changed"):
        batches(store, all_batches[0].end)


@pytest.mark.parametrize(
    ("corrupt", "reason"),
    [
        (lambda data: data.replace(b"right", b"wrong", 1), "damaged"),
        (lambda data: data[:-20], "truncated"),
        (gzip.decompress, "InputCompressionType is GZIP"),
    ],
)
def test_damaged_gzip_file_yields_an_error_and_no_items(
    tmp_path: Path, corrupt: Callable[[bytes], bytes], reason: str
) -> None:
    store = FolderStore(tmp_path)
    store.put("a", corrupt(gzip.compress(b"id\n" + b"right\n" * 200_000, 0)))
    ((fault,),) = [batch.records for batch in batches(store, Position(), "GZIP")]
    assert reason in fault.reason
