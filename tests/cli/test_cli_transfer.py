"""`trizone import` and `trizone export` on a real cluster."""

import csv
import gzip
import json
import runpy
import signal
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest
from in_process_cli import CommandResult, run_trizone
from table_builder import LocalIndex, create_table
from vector_table import VECTOR_TABLE, vector_item, wait_nearest

from testbed.harness.cluster import LocalCluster
from testbed.harness.waiting import wait_until

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(200), pytest.mark.rotating("cli")]

SHEET = "id;name;price\r\n1;bolt;5\r\n2;Müller €;7\r\n1;nut;6\r\n"


class User:
    def __init__(self, cluster: LocalCluster) -> None:
        self.data, self.db = cluster.data, cluster.dynamodb(retries=True)

    def run(self, *arguments: object, code: int = 0) -> CommandResult:
        result = run_trizone(*arguments, "--data", self.data)
        assert result.code == code, result
        return result

    def items(self, table: str) -> list[Any]:
        pages = self.db.get_paginator("scan").paginate(TableName=table, ConsistentRead=True)
        return sorted(pages.search("Items"), key=lambda item: str(item.get("id") or item["pk"]))


@pytest.fixture(scope="module")
def user(shared_cluster: LocalCluster) -> User:
    return User(shared_cluster)


@pytest.mark.fast
def test_windows_1252_csv_is_imported_only_with_the_encoding_option(user: User, tmp_path: Path) -> None:
    (sheet := tmp_path / "stock.csv").write_bytes(SHEET.encode("cp1252"))
    command = "import", "ExcelStock", sheet, "--key", "id:N"
    message = user.run(*command, code=1).err
    assert "stock.csv, line 3, column 2: not valid UTF-8: byte 0xfc" in message
    assert "--encoding" in message
    assert "ExcelStock" not in user.db.get_paginator("list_tables").paginate().search("TableNames")

    result = json.loads(user.run(*command, "--encoding", "Windows-1252", "--column", "price:N", "--json").out)
    assert (result["created"], result["items"], result["replaced"]) == (True, 2, 1)
    assert user.items("ExcelStock") == [
        {"id": {"N": "1"}, "name": {"S": "nut"}, "price": {"N": "6"}},
        {"id": {"N": "2"}, "name": {"S": "Müller €"}, "price": {"N": "7"}},
    ]
    user.run("export", "ExcelStock", sheet, "--encoding", "cp1252", "--delimiter", ";", "--force")
    assert sorted(sheet.read_text("cp1252").splitlines()) == ["1;nut;6;", "2;Müller €;7;", "id;name;price;(trizone)"]


@pytest.mark.parametrize("extension", ["json", "json.gz", "ion.zst", "csv"])
def test_export_and_import_preserve_every_item(
    user: User, new_table: Callable[..., str], tmp_path: Path, extension: str
) -> None:
    origin, copy = new_table(), new_table()
    values = [{"N": "9" * 38}, {"B": b"\xff"}, {"NULL": True}, {"SS": ["é"]}, {"M": {"a": {"L": [{"BOOL": False}]}}}]
    values += [{"S": ""}, {"S": "+15550100"}]
    for number, value in enumerate(values + [{"S": "😀\n" * 70_000}] * 4):
        user.db.put_item(TableName=origin, Item={"pk": {"S": str(number)}, "v": value})
    assert "exported 11 items" in user.run("export", origin, tmp_path / f"all.{extension}").out
    (tmp_path / f"all.{extension}").rename(tmp_path / "without-extension")
    user.run("import", copy, tmp_path)
    assert user.items(copy) == user.items(origin)


def test_large_item_is_imported_if_a_local_index_projects_only_its_keys(user: User, tmp_path: Path) -> None:
    create_table(user.db, "LargeIndexed", "pk, sk", LocalIndex("by_tag", "pk, tag", "KEYS_ONLY"))
    item = {"pk": {"S": "a"}, "sk": {"S": "b"}, "tag": {"S": "c"}, "text": {"S": "x" * 250_000}}
    (file := tmp_path / "items.json").write_text(json.dumps([item]))
    user.run("import", "LargeIndexed", file)
    assert user.items("LargeIndexed") == [item]


def test_csv_export_escapes_spreadsheet_formulas_unless_raw(user: User, new_table: Callable[..., str]) -> None:
    table = new_table()
    user.db.put_item(TableName=table, Item={"pk": {"S": "=1+1"}, "@n": {"N": "-1"}, "l": {"L": []}})
    escaped, raw = (user.run("export", table, "-", "--format", "csv", *more) for more in ([], ["--raw"]))
    assert list(csv.reader(escaped.out.splitlines())) == [
        ["pk", "'@n", "l", "(trizone)"],
        ["'=1+1", "-1", '{"L":[]}', ""],
    ]
    assert list(csv.reader(raw.out.splitlines())) == [["pk", "@n", "l"], ["=1+1", "-1", '{"L":[]}']]
    assert "--raw omits types" in raw.err


def test_export_fails_if_the_encoding_substitutes_a_character(user: User, new_table: Callable[..., str]) -> None:
    table = new_table()
    user.db.put_item(TableName=table, Item={"pk": {"S": "¥5"}})
    assert "cannot represent '¥'" in user.run("export", table, "-", "--encoding", "shift_jis", code=1).err


def test_a_failed_export_keeps_the_old_file(user: User, new_table: Callable[..., str], tmp_path: Path) -> None:
    table, file = new_table(), tmp_path / "old.csv"
    user.db.put_item(TableName=table, Item={"pk": {"S": "a"}, "v": {"S": "😀"}})
    file.write_text("old")
    assert "add --force" in user.run("export", table, file, code=2).err
    assert 'in the item {"pk":{"S":"a"}}' in user.run("export", table, file, "--force", "--encoding=cp1252", code=1).err
    assert [path.read_text() for path in tmp_path.iterdir()] == ["old"]


def test_import_fails_on_a_bad_row_unless_skip_invalid_is_given(
    user: User, new_table: Callable[..., str], tmp_path: Path
) -> None:
    table, file = new_table(), tmp_path / "rows.csv"
    file.write_text("a,1\nb,2,3\n")
    assert "--skip-invalid" in user.run("import", table, file, "--header", "pk,v", code=1).err
    assert user.items(table) == []
    assert "skipped: 1" in user.run("import", table, file, "--header", "pk,v", "--skip-invalid").out
    assert user.items(table) == [{"pk": {"S": "a"}, "v": {"S": "1"}}]


def test_truncated_file_fails_the_import_even_with_skip_invalid(
    user: User, new_table: Callable[..., str], tmp_path: Path
) -> None:
    table = new_table()
    (tmp_path / "a.csv").write_text("pk,v\ngood,1\n" + "bad,2,3\n" * 25)
    (tmp_path / "b.csv.gz").write_bytes(gzip.compress(b"pk,v\n" + b"key,1\n" * 5000)[:-12])
    message = user.run("import", table, tmp_path, "--skip-invalid", code=1).err
    assert "b.csv.gz could not be read completely" in " ".join(message.split())
    assert user.items(table) == []


def test_import_and_export_errors_name_the_cause(user: User, tmp_path: Path) -> None:
    create_table(user.db, "Shipments")
    (file := tmp_path / "a.csv").write_text("pk,price\na,1\n")
    for arguments, message, code in (
        (["import", "Shipmnts", file], 'did you mean "Shipments"?', 2),
        (["export", "Shipmnts", "-"], 'did you mean "Shipments"?', 2),
        (["import", "ab", file], "not a valid table name", 2),
        (["import", "Shipments", tmp_path / "none.csv"], "No such file", 2),
        (["import", "Shipments", file, "--key", "id"], "exists with the key pk:S", 2),
        (["import", "Shipments", file, "--encoding", "base64"], "unknown encoding 'base64'", 2),
        (["import", "Shipments", file, "--column", "prize:N"], 'did you mean "price"?', 1),
        (["export", "Shipments", tmp_path / "a.xlsx"], "add --format", 2),
        (["export", "Shipments", tmp_path / "none" / "a.csv"], "cannot write", 1),
    ):
        assert message in user.run(*arguments, code=code).err


def test_interrupted_import_reports_its_progress(user: User, new_table: Callable[..., str]) -> None:
    table = new_table()
    command = [sys.executable, "-P", "-m", "trizone_server", "import", table, "-", "--data", user.data]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stderr=subprocess.PIPE, text=True) as process:
        process.stdin.write("pk\n" + "\n".join(map(str, range(50_000))))
        process.stdin.close()
        wait_until(lambda: user.db.scan(TableName=table, Limit=1)["Items"], what="the first item", timeout_s=120)
        process.send_signal(signal.SIGINT)
        assert "of 50,000 items; it is safe to run the import again" in process.stderr.read()
        assert process.wait() == 130


def test_vector_attributes_are_validated_on_import_and_survive_a_table_copy(
    user: User, shared_cluster: LocalCluster, tmp_path: Path
) -> None:
    name = "ImportedVectors"
    user.db.create_table(TableName=name, **VECTOR_TABLE)
    wait_nearest(user.db, name)
    (file := tmp_path / "items.json").write_text(json.dumps([vector_item("a", 1, 0), vector_item("short", 1)]))
    assert "attribute 'v'" in user.run("import", name, file, code=1).err
    user.run("import", name, file, "--skip-invalid")
    other = shared_cluster.dynamodb(region="eu-north-1", retries=True)
    runpy.run_path(str(Path(__file__).parents[2] / "examples" / "copy_tables.py"))["copy"](user.db, other, name)
    for db in (user.db, other):
        wait_nearest(db, name, "a")
        db.delete_table(TableName=name)
