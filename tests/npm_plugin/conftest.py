"""A JavaScript project outside the checkout, with the package that `npm pack` builds from plugins/npm."""

import shutil
import subprocess
from collections.abc import Callable
from pathlib import Path

import pytest
from npm_project import Project

HERE = Path(__file__).parent
PACKAGE = HERE.parents[1] / "plugins" / "npm"


@pytest.fixture(scope="session")
def package(npm_packages: Callable[[Path], Path], tmp_path_factory: pytest.TempPathFactory) -> Path:
    npm_packages(HERE)  # Skips the tests if Node is missing.
    directory = tmp_path_factory.mktemp("packed")
    subprocess.run(["npm", "pack", "--offline", "--silent", PACKAGE], cwd=directory, check=True, capture_output=True)
    [archive] = directory.glob("*.tgz")
    subprocess.run(["tar", "-xzf", archive], cwd=directory, check=True)
    return directory / "package"


@pytest.fixture
def project(
    request: pytest.FixtureRequest, package: Path, npm_packages: Callable[[Path], Path], tmp_path: Path
) -> Project:
    """The project has the latest runners, or with the indirect parameter "oldest" jest 29, vitest 3 and TypeScript 5.

    With "stacks", it is the application of that directory. That has vitest 4, so each supported major version is run.
    """
    name = getattr(request, "param", "newest")
    installed = npm_packages(HERE if name == "newest" else HERE / name)
    modules = tmp_path / "shop" / "node_modules"
    shutil.copytree(HERE / ("stacks/app" if name == "stacks" else "project"), modules.parent)
    shutil.copytree(package, modules / "trizone-test")
    for entry in (installed / "node_modules").iterdir():
        (modules / entry.name).symlink_to(entry)
    return Project(tmp_path)
