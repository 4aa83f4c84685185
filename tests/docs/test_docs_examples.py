"""The code and the tests that pages cite exist in the source files that the pages name."""

import re
from pathlib import Path

import pytest

pytestmark = pytest.mark.unit

ROOT = Path(__file__).parents[2]
PAGES = [ROOT / "docs" / "development" / "add_an_operation.md"]
# A block that begins with the path of its source file. A line of `...` stands for omitted code.
BLOCK = re.compile(r"^```python\n# (\S+/\S+\.py)\n(.*?)^```$", re.MULTILINE | re.DOTALL)

# A test that a page links to by its name.
TEST = re.compile(r"\[`(test_\w+)`\]\(\.\./\.\./(tests/[\w/]+\.py)\)")


@pytest.mark.parametrize("page", PAGES, ids=lambda path: path.name)
def test_code_excerpts_match_their_source_files(page: Path) -> None:
    blocks = BLOCK.findall(page.read_text(encoding="utf-8"))
    assert blocks
    for source, shown in blocks:
        text = (ROOT / source).read_text(encoding="utf-8")
        for part in re.split(r"^\.\.\.\n", shown, flags=re.MULTILINE):
            assert part in text, f"{source} has changed: {page.name} shows\n{part}"


def test_regression_tests_cited_on_the_track_record_page_exist() -> None:
    named = TEST.findall((ROOT / "docs" / "development" / "track_record.md").read_text(encoding="utf-8"))
    assert named
    assert [name for name, file in named if f"def {name}(" not in (ROOT / file).read_text(encoding="utf-8")] == []
