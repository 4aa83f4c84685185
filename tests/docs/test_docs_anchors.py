"""Every link with an anchor points to an existing heading."""

import re
from pathlib import Path

import pytest

pytestmark = pytest.mark.unit

ROOT = Path(__file__).parents[2]
PAGES = [*sorted(ROOT.glob("*.md")), *sorted((ROOT / "docs").rglob("*.md"))]
LINK = re.compile(r"\]\(([^)#:]*)#([^)]+)\)")
HEADING = re.compile(r"^#+ (.+)$", re.MULTILINE)


def anchor(heading: str) -> str:
    """GitHub's anchor for a heading: in lowercase, without punctuation, and with hyphens for spaces."""
    return re.sub(r"[^\w\- ]", "", heading.lower()).replace(" ", "-")


def test_every_link_anchor_points_to_an_existing_heading() -> None:
    missing = []
    for page in PAGES:
        for file, name in LINK.findall(page.read_text(encoding="utf-8")):
            target = page.parent / file if file else page
            if name not in {anchor(found) for found in HEADING.findall(target.read_text(encoding="utf-8"))}:
                missing.append(f"{page.relative_to(ROOT)}: {file}#{name}")
    assert missing == []
