"""Third-party programs that tests run against Trizone, installed from conda-forge into the user's cache.

`make test-slow` installs them before it starts the tests (`make test-programs`); the fixture `program` of
tests/conftest.py only looks them up.
"""

import shutil
import sys
from pathlib import Path

from npm_packages import cache_root

from scripts.compose.prove import CannotRun
from scripts.kubernetes.programs import COMPLETE, HELM, environment_of, install

# The conda-forge package of each program.
PACKAGES = {
    "grpcurl": "grpcurl=1",
    "helm": HELM,
    "kubectl": "kubernetes-client=1.34",
    "nginx": "nginx=1",
    "terraform-provider-aws": "terraform-provider-aws=6",
    "tofu": "opentofu=1",
    "weed": "seaweedfs=4",
}


class NoProgram(Exception):
    """A program is not available on this machine; the message says why."""


def find_program(name: str) -> Path:
    """The path of a program of PACKAGES: the installed one, otherwise the one on the PATH. Raises NoProgram."""
    if name not in PACKAGES:
        raise ValueError(f"{name} is not one of {', '.join(PACKAGES)}")
    directory = environment_of(PACKAGES.values(), cache_root())
    if (directory / COMPLETE).exists():
        for path in (*directory.glob(f"bin/{name}"), *directory.glob(f"plugins/**/{name}_v*")):
            return path
    if on_path := shutil.which(name):
        return Path(on_path)
    raise NoProgram(f"needs {name}: put it on the PATH, or install micromamba and run `make test-programs`")


if __name__ == "__main__":
    if missing := ", ".join(name for name in PACKAGES if shutil.which(name) is None):
        try:
            install(PACKAGES.values(), cache_root())
        except CannotRun as reason:
            sys.stderr.write(f"the tests that need {missing} will be skipped: {reason}\n")
