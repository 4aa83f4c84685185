"""A JavaScript project outside the checkout, with the package that `npm pack` makes of plugins/npm."""

from __future__ import annotations

import shutil
import subprocess
from collections.abc import Callable
from pathlib import Path

import pytest
from npm_project import Project

HERE = Path(__file__).parent
PACKAGE = HERE.parents[1] / "plugins" / "npm"


@pytest.fixture(scope="session")
def node_modules(npm_packages: Callable[[Path], Path], tmp_path_factory: pytest.TempPathFactory) -> Path:
    installed = npm_packages(HERE) / "node_modules"
    folder = tmp_path_factory.mktemp("packed") / "node_modules"
    (folder / "trizone-test").mkdir(parents=True)
    for entry in installed.iterdir():
        (folder / entry.name).symlink_to(entry)
    subprocess.run(
        ["npm", "pack", "--offline", "--silent", PACKAGE], cwd=folder.parent, check=True, capture_output=True
    )
    [archive] = folder.parent.glob("*.tgz")
    subprocess.run(["tar", "-xzf", archive, "--strip-components=1"], cwd=folder / "trizone-test", check=True)
    return folder


@pytest.fixture
def project(node_modules: Path, tmp_path: Path) -> Project:
    shutil.copytree(HERE / "project", tmp_path / "shop")
    shutil.copytree(node_modules, tmp_path / "shop" / "node_modules", symlinks=True)
    return Project(tmp_path)
