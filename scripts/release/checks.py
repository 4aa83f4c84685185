"""Checks of a release that only read files: its version, the contents of its wheels and the images' sources."""

import filecmp
import re
import tomllib
from pathlib import Path
from zipfile import ZipFile

from deploy.image import source_files

CHART = "deploy/helm/trizone"
PYTHON_PROJECTS = {"trizone_server": ".", "trizone": "client", "pytest_trizone": "plugins/pytest"}
# Each file that repeats the server's version, and how the first line that states it begins.
VERSION_LINES = (
    ("client/pyproject.toml", "version ="),
    ("client/trizone/aio.py", "VERSION ="),
    ("plugins/pytest/pyproject.toml", "version ="),
    ("plugins/npm/package.json", '  "version":'),
    (f"{CHART}/Chart.yaml", "version:"),
    (f"{CHART}/Chart.yaml", "appVersion:"),
    ("CHANGELOG.md", "##"),
)


class ReleaseError(Exception):
    """A check of the release failed. The message explains why."""


def release_version(root: Path, tag: str | None = None) -> str:
    """Return the version of the source tree. Raises ReleaseError if a file or the git tag has a different one."""
    version: str = tomllib.loads((root / "pyproject.toml").read_text(encoding="utf-8"))["project"]["version"]
    # Python spells pre-releases differently from npm and Helm.
    if not re.fullmatch(r"\d+\.\d+\.\d+", version):
        raise ReleaseError(f"the version {version} in pyproject.toml is not of the form MAJOR.MINOR.PATCH")
    problems = [] if tag in (None, f"v{version}") else [f"the tag is {tag!r} instead of 'v{version}'"]
    for name, start in VERSION_LINES:
        line = re.search(rf'^{start} "?(\d[^"\s]*)"?', (root / name).read_text(encoding="utf-8"), re.MULTILINE)
        if not line or line[1] != version:
            problems.append(f"{name} has `{line[0].strip()}`" if line else f"{name} has no `{start.strip()}` line")
    if problems:
        raise ReleaseError(f"the version in pyproject.toml is {version}, but {', and '.join(problems)}")
    return version


def check_wheel(wheel: Path, project: Path) -> None:
    """Raise ReleaseError unless the wheel has every file of the project's packages.

    hatchling silently omits a committed file that matches .gitignore.
    """
    settings = tomllib.loads((project / "pyproject.toml").read_text(encoding="utf-8"))
    target = settings["tool"]["hatch"]["build"]["targets"]["wheel"]
    expected = {
        f"{target.get('sources', {}).get(package, package)}/{path.relative_to(project / package)}"
        for package in target.get("only-include") or target["packages"]
        for path in (project / package).rglob("*")
        if path.is_file()
    }
    with ZipFile(wheel) as archive:
        if missing := sorted(expected.difference(archive.namelist())):
            raise ReleaseError(f"{wheel.name} lacks {', '.join(missing)}")


def check_image_sources(root: Path, exported: Path) -> None:
    """Raise ReleaseError unless the working tree, from which images are built, matches the exported commit."""
    paths = {*source_files(root), *source_files(exported)}
    _, changed, unmatched = filecmp.cmpfiles(root, exported, paths, shallow=False)
    if names := sorted(map(str, changed + unmatched)):
        raise ReleaseError(f"these sources of the images differ from the commit: {', '.join(names)}")
