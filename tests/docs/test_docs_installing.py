"""The manual describes only ways of installing that work in a user's project."""

import re
import tomllib
from pathlib import Path

import pytest
from packaging.specifiers import SpecifierSet

pytestmark = pytest.mark.unit

ROOT = Path(__file__).parents[2]
PAGES = [
    *(ROOT / name for name in ("README.md", "client/README.md", "docs/README.md")),
    *(ROOT / "docs" / name for name in ("quickstart.md", "troubleshooting.md")),
    *(page for group in ("testing", "chaos", "aws", "operations") for page in ROOT.glob(f"docs/{group}/*.md")),
    *ROOT.glob("docs/reference/*.md"),
    *ROOT.glob("examples/*.py"),
    *ROOT.glob("examples/*/README.md"),
    *ROOT.glob("plugins/*/README.md"),
]


def lines_with(pattern: str) -> list[str]:
    texts = {page.relative_to(ROOT): page.read_text(encoding="utf-8") for page in PAGES}
    return [f"{page}: {found}" for page, text in texts.items() for found in re.findall(pattern, text, re.MULTILINE)]


def test_no_page_tells_users_to_run_commands_from_the_repository_venv() -> None:
    """A clone's editable install shadows a user's packages, such as `services` and `cli`."""
    assert lines_with(r"^ *(?:\. |source )?\.venv/bin/(?!trizone ).*") == []


def test_no_page_runs_an_installed_trizone_after_make_up() -> None:
    """This also covers the blocks that the page runner skips."""
    assert lines_with(r"^make up\s(?s:.*?)^(trizone .*)") == []


def test_troubleshooting_names_every_package_that_holds_back_the_next_python() -> None:
    obstacles = re.findall(
        r"^# (.+ no wheels? for) Python (\S+)\.$", (ROOT / "pyproject.toml").read_text(), re.MULTILINE
    )
    page = (ROOT / "docs" / "troubleshooting.md").read_text(encoding="utf-8")
    assert re.findall(r"\. ([^.|]+ no wheels? for) (\S+)\. ", page) == obstacles


def test_the_readme_selects_a_supported_python() -> None:
    """The installer's own Python may be too new."""
    supported = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]["requires-python"]
    readme = (ROOT / "README.md").read_text(encoding="utf-8")
    (version,) = re.findall(r"pipx install --python python(\S+)", readme)
    assert f"uv tool install --python {version} " in readme
    assert version in SpecifierSet(supported)
    assert version == (ROOT / ".python-version").read_text().strip()


def test_no_page_installs_trizone_by_name_from_a_package_registry() -> None:
    """Trizone is not in any registry, so the name could resolve to an unrelated package."""
    name = r"(?:pytest-trizone|trizone(?:-server|-test)?)"
    assert lines_with(rf"(?:pipx?|npm|uv|uv tool) (?:install|add) (?:[^\s`#]+ )*?{name}(?=[\s`]|$)") == []
