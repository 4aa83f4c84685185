"""The pages name the console's real controls, and those that produce their pictures."""

import re
from pathlib import Path

import pytest

pytestmark = pytest.mark.unit

ROOT = Path(__file__).parents[2]
# In these pages, capitalized words in italics are controls.
PAGES = ("README.md", "docs/chaos/raft.md", "docs/operations/console.md")


def controls_in(text: str) -> list[str]:
    return re.findall(r"(?<![*\w])\*([A-Z][\w ]*)\*", " ".join(text.split()))


@pytest.mark.parametrize("page", PAGES)
def test_controls_that_a_page_names_are_in_the_console(page: str) -> None:
    files = [path for suffix in ("html", "js") for path in (ROOT / "console" / "page").glob(f"*.{suffix}")]
    # The buttons of faults are labelled with the faults' names, such as slow-disk.
    console = "".join(path.read_text(encoding="utf-8") for path in files).lower().replace("-", " ")
    controls = controls_in((ROOT / page).read_text(encoding="utf-8"))
    assert controls
    assert [control for control in controls if control.lower() not in console] == []


@pytest.mark.parametrize("page", ["README.md", "docs/chaos/raft.md"])
def test_picture_of_conflicting_entries_follows_the_steps_that_produce_it(page: str) -> None:
    """tests/console/browser/partition.mjs takes the picture after these steps."""
    before, picture, _ = (ROOT / page).read_text(encoding="utf-8").partition("console_partition.png")
    assert picture
    assert controls_in(before)[:2] == ["Start load", "Isolate the leader"]
