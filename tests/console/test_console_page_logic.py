"""The pure JavaScript modules of the console's page, run by Node.js without a browser or a cluster."""

import json
import shutil
import subprocess
from pathlib import Path

import pytest
from csv_samples import ITEMS, TEXTS

from cli.transfer.writers import CsvRows, json_line
from console.app import PAGE
from dynamo.values import Item

pytestmark = [pytest.mark.integration, pytest.mark.skipif(not shutil.which("node"), reason="needs Node.js")]

# Every character that could be special at the start of a text.
CHARACTERS: list[Item] = [{"pk": {"S": chr(code)}} for code in (*range(0x3100), *range(0xFE00, 0x10010))]
NAMES: list[Item] = [{"pk": {"S": "a"}} | {text: {"S": text} for text in TEXTS if text}]
WRITE_FILES = """
import { readFileSync } from "node:fs";
import { csvLines, jsonLines } from "./page/files.js";
const items = JSON.parse(readFileSync(0, "utf8"));
console.log(JSON.stringify([csvLines(items, ["pk"]).join(""), jsonLines(items).join("")]));
"""


@pytest.fixture
def modules(tmp_path: Path) -> Path:
    """A directory in which Node.js loads the page's scripts as ES modules."""
    shutil.copytree(PAGE, tmp_path / "page")
    (tmp_path / "package.json").write_text('{"type": "module"}')
    return tmp_path


def run_node(directory: Path, *arguments: str, given: str = "") -> str:
    done = subprocess.run(
        ["node", *arguments], cwd=directory, input=given, capture_output=True, encoding="utf-8", check=False
    )
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def test_javascript_unit_tests_of_the_page_pass(modules: Path) -> None:
    run_node(modules, str(shutil.copy(Path(__file__).parent / "page_logic.test.mjs", modules)))


@pytest.mark.parametrize("items", [ITEMS, CHARACTERS, NAMES], ids=["all types", "characters", "names"])
def test_console_download_matches_the_output_of_trizone_export(modules: Path, items: list[Item]) -> None:
    as_csv, as_json = json.loads(run_node(modules, "--input-type=module", "-e", WRITE_FILES, given=json.dumps(items)))
    rows = CsvRows(["pk", *sorted({name for item in items for name in item} - {"pk"})], ",", is_raw=False)
    exported = rows.header() + "".join(map(rows.row, items))
    assert as_csv == f"\ufeff{exported}"
    assert as_json == "".join(map(json_line, items))
