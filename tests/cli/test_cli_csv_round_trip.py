"""A CSV file from `trizone export` is read back as the same items, and files from elsewhere are read literally."""

import csv
import io
import json
from typing import Any

import pytest
from csv_samples import ITEMS, TEXTS
from hypothesis import example, given, settings
from hypothesis import strategies as st
from property_tests import examples

from cli.transfer.writers import CsvRows
from dynamo.keys import KeyAttribute, KeySchema
from dynamo.records import record_json
from dynamo.values import Item
from services.imports.checks import ItemRules, Put
from services.imports.csv_items import CsvOptions
from services.imports.files import FileReader

pytestmark = pytest.mark.unit

texts = st.lists(st.sampled_from(TEXTS) | st.text(max_size=4), max_size=3).map("".join)
names = texts.filter(bool)


def exported(items: list[Item], key: str = "pk", delimiter: str = ",") -> str:
    rows = CsvRows([key, *sorted({name for item in items for name in item} - {key})], delimiter, is_raw=False)
    return rows.header() + "".join(map(rows.row, items))


def imported(text: str, key: str = "pk", **options: Any) -> list[Item | str]:
    """Return the item or the error of each row."""
    csv_options = CsvOptions([key], {key: "S"})._replace(**options)
    reader = FileReader("CSV", ItemRules(KeySchema(KeyAttribute(key, "S"))), csv_options)
    records = reader.read(io.BytesIO(text.encode()))
    return [json.loads(record_json(record.record)) if isinstance(record, Put) else record.reason for record in records]


@settings(max_examples=examples(500))
@given(
    names, st.lists(st.tuples(names, st.dictionaries(names, texts, max_size=3)), max_size=4), st.sampled_from(",;\t|")
)
@example("pk", [("pk", {"v": "v"}), ("(trizone)", {"v": "pk", "(trizone)": "(trizone)"}), ("Total", {})], ",")
@example("pk", [("pk|a", {})], ",")
@example("pk", [("a", {"b ": " c ", "d": "e"})], "|")
def test_any_text_survives_export_and_import_and_is_no_formula(key, rows, delimiter) -> None:
    items = [{name: {"S": text} for name, text in (others | {key: value}).items()} for value, others in rows]
    text = exported(items, key, delimiter)
    assert imported(text, key) == items
    for cells in csv.reader(io.StringIO(text, newline=""), delimiter=delimiter):
        assert not [cell for cell in cells if cell.lstrip(" ").startswith(tuple("=+-@\t\r\n"))]


@pytest.mark.parametrize("delimiter", ",;\t|: ")
def test_all_types_survive_export_and_import(delimiter: str) -> None:
    given_delimiter = delimiter if delimiter in ": " else ""
    assert imported(exported(ITEMS, delimiter=delimiter), delimiter=given_delimiter) == ITEMS


@pytest.mark.parametrize("text", ["'+1", "''", "007", "true", "null", "{", "(trizone)"])
def test_file_without_the_mark_is_read_literally(text: str) -> None:
    found = imported(f"pk,'v\n{text},{text}\n")
    assert found == [{"pk": {"S": text}, "'v": {"S": text}}]


def test_exported_file_can_be_rearranged_and_saved_by_a_spreadsheet() -> None:
    found = imported("\ufeffdone;(trizone);pk;n\r\nTRUE;;'007;5\r\n;;;\r\n")
    assert found == [{"pk": {"S": "007"}, "done": {"BOOL": True}, "n": {"N": "5"}}]


@pytest.mark.parametrize(
    ("text", "options", "reason"),
    [
        ("pk,(trizone)\n7,\n", {}, "Type mismatch for key pk"),
        ("pk,(trizone)\na,b\n", {}, "has a value but no name"),
        ("pk,v,(trizone)\na,'7\n", {"types": {"v": "N"}, "required": ["v"]}, "a type other than N"),
        ("pk,v,(trizone)\na,{b}\n", {}, "valid JSON"),
        ("pk;v;(trizone)\na;1,5\n", {}, "'1,5' is neither a plain number"),
        ("pk,v,n,(trizone)\nTotal,,5,\n", {}, "a spreadsheet's total"),
        ("pk,v,(trizone)\n", {"names": ["pk", "v"]}, "a header of `trizone export`"),
        ("pk,v\npk,v,(trizone)\n", {}, "a header of `trizone export`"),
        ("pk,v,(trizone)\npk,w,(trizone)\n", {}, "a header of `trizone export`"),
    ],
)
def test_exported_file_is_refused_where_it_would_be_misread(text: str, options: dict[str, Any], reason: str) -> None:
    [found] = imported(text, **options)
    assert reason in found
