"""The code that pages quote exists in the source files that the pages name."""

import re
from pathlib import Path

import pytest

pytestmark = pytest.mark.unit

ROOT = Path(__file__).parents[2]
PAGES = [ROOT / "docs" / "development" / "add_an_operation.md"]
# A block that begins with the path of its source file. A line of `...` stands for omitted code.
BLOCK = re.compile(r"^```python\n# (\S+/\S+\.py)\n(.*?)^```$", re.MULTILINE | re.DOTALL)


@pytest.mark.parametrize("page", PAGES, ids=lambda path: path.name)
def test_code_excerpts_match_their_source_files(page: Path) -> None:
    blocks = BLOCK.findall(page.read_text(encoding="utf-8"))
    assert blocks
    for source, shown in blocks:
        text = (ROOT / source).read_text(encoding="utf-8")
        for part in re.split(r"^\.\.\.\n", shown, flags=re.MULTILINE):
            assert part in text, f"{source} has changed: {page.name} shows\n{part}"
