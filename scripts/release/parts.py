"""Builds each part of a release, installs the built files as a user would, and runs tests/packaging/smoke with them."""

import gzip
import os
import re
import shutil
import sys
from collections.abc import Mapping
from contextlib import chdir
from dataclasses import dataclass
from functools import cached_property
from pathlib import Path

from deploy.docker import run
from deploy.image import check_image
from scripts.compose.prove import say
from scripts.release.checks import CHART, PYTHON_PROJECTS, ReleaseError, check_wheel

STEP_TIMEOUT_S = 900.0
TOOLS = ("build==1.6.1", "twine==7.0.0")
# The default level takes much longer and saves little.
GZIP_LEVEL = 6


@dataclass(frozen=True)
class Builder:
    """Builds from the exported commit in `source`, with `work` as scratch space.

    Each public method fills one output directory, and raises ReleaseError or EngineError.
    """

    version: str
    source: Path
    work: Path

    def python(self, output: Path) -> None:
        shutil.copytree(self._distributions, output, dirs_exist_ok=True)
        # Separate environments show that each package declares all that it needs.
        plugin = self._environment("pytest-trizone", self._wheel("pytest_trizone"), "boto3")
        sdk = self._environment("the SDK", self._wheel("trizone"))
        self._smoke_test(plugin / "pytest", "smoke_pytest.py")
        self._smoke_test("trizone", "run", "--", sdk / "python", "smoke_sdk.py")

    def npm(self, output: Path) -> None:
        self._run("npm", "pack", "--pack-destination", output, self.source / "plugins/npm")
        say("installing trizone-test with jest and vitest")
        for name in ("package.json", "package-lock.json"):
            shutil.copy(self.source / "tests/npm_plugin" / name, self._project)
        self._run("npm", "install", "--no-audit", "--ignore-scripts", output / f"trizone-test-{self.version}.tgz")
        self._smoke_test("node_modules/.bin/jest", "--env=trizone-test/jest")
        self._smoke_test("node_modules/.bin/vitest", "run", "--globals")

    def chart(self, output: Path, helm: Path) -> None:
        self._run(helm, "package", self.source / CHART, "--destination", output)
        package = output / f"trizone-{self.version}.tgz"
        self._run(helm, "lint", "--strict", package)
        images = set(re.findall(r'\bimage: "?([^"\s]+)', self._run(helm, "template", "trizone", package)))
        if images != {f"trizone:{self.version}"}:
            raise ReleaseError(f"the chart runs the images {sorted(images)} instead of trizone:{self.version}")

    def images(self, output: Path, built: Mapping[str, str]) -> None:
        """Check, tag and save the local images in `built`, whose keys are their repository names in the release."""
        program = (self._project / "smoke_image.py").read_text(encoding="utf-8")
        for image in built.values():
            say(f"running a cluster in {image}")
            check_image(image)
            container = ("docker", "run", "--rm", "--init", "--network", "none", "--entrypoint", "trizone", image)
            self._run(*container, "run", "--", "python", "-c", program, self.version)
        for repository, image in built.items():
            tag, saved = f"{repository}:{self.version}", self.work / "image.tar"
            say(f"saving {tag}")
            self._run("docker", "tag", image, tag)
            self._run("docker", "save", "--output", saved, tag)
            architecture = run(["docker", "image", "inspect", "--format", "{{.Architecture}}", tag]).strip()
            archive = output / f"{repository}-{self.version}-{architecture}.tar.gz"
            with saved.open("rb") as plain, gzip.open(archive, "wb", GZIP_LEVEL) as compressed:
                shutil.copyfileobj(plain, compressed)
            self._run("docker", "load", "--input", archive)

    @cached_property
    def _distributions(self) -> Path:
        tools, folder = self._environment("the build tools", *TOOLS), self.work / "distributions"
        for name, project in PYTHON_PROJECTS.items():
            say(f"building {name}")
            # This builds the wheel from the sdist, so the checks of the wheel cover both.
            self._run(tools / "pyproject-build", "--outdir", folder, self.source / project)
            check_wheel(folder / self._wheel_name(name), self.source / project)
        self._run(tools / "twine", "--no-color", "check", "--strict", *folder.iterdir())
        return folder

    def _wheel_name(self, name: str) -> str:
        return f"{name}-{self.version}-py3-none-any.whl"

    def _wheel(self, name: str) -> Path:
        return self._distributions / self._wheel_name(name)

    @cached_property
    def _server(self) -> Path:
        return self._environment("the server", self._wheel("trizone_server"))

    @cached_property
    def _project(self) -> Path:
        """A user's project. It is outside the source tree, whose modules and settings must not be found."""
        return Path(shutil.copytree(self.source / "tests/packaging/smoke", self.work / "project"))

    def _environment(self, title: str, *requirements: str | Path) -> Path:
        """Return bin/ of a new virtual environment. Users do not have requirements.lock, so it is not applied."""
        say(f"installing {title}")
        folder = self.work / title.replace(" ", "-")
        self._run(sys.executable, "-m", "venv", folder)
        self._run(folder / "bin/pip", "install", "--quiet", "--use-pep517", "--no-compile", *requirements)
        return folder / "bin"

    def _smoke_test(self, *command: str | Path) -> None:
        path = f"{self._server}{os.pathsep}{os.environ['PATH']}"
        say(f"running {' '.join(map(str, command)).replace(f'{self.work}/', '')}")
        self._run(*command, PATH=path)

    def _run(self, *command: str | Path, **variables: str) -> str:
        # With TRIZONE_CONNECT, a smoke test would reset the developer's own cluster.
        cleared = dict.fromkeys(("PYTHONPATH", "PYTEST_ADDOPTS", "TRIZONE_CONNECT", "TRIZONE_CONNECT_ENDPOINTS"), "")
        with chdir(self._project):
            return run(list(map(str, command)), timeout_s=STEP_TIMEOUT_S, environment=cleared | variables, merged=True)
