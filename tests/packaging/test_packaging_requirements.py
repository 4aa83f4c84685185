"""The requirements and the lock file agree on every platform, and heavy packages are imported only when needed."""

import subprocess
import sys
import tomllib
from importlib.metadata import version
from pathlib import Path
from typing import get_args

import pytest
from packaging.requirements import Requirement
from packaging.utils import canonicalize_name

from dynamo.requests.model import MODELS, Service
from scripts.check_wheels import LOCK, PLATFORMS, applies, missing_wheels
from scripts.generate_models import model_text

ROOT = Path(__file__).parents[2]
PINS = [Requirement(line) for line in LOCK.read_text().splitlines()]
SERVER, SDK = (
    [Requirement(line) for line in tomllib.loads((directory / "pyproject.toml").read_text())["project"]["dependencies"]]
    for directory in (ROOT, ROOT / "client")
)
IMPORT_EVERYTHING = """
import importlib, pkgutil, sys
for package in ("cli", "console", "node", "server", "services"):
    for module in pkgutil.walk_packages(importlib.import_module(package).__path__, package + "."):
        if not module.name.endswith((".ion_items", ".ion_values", ".vector_scores", ".__main__")):
            importlib.import_module(module.name)
print(*sys.modules)
import services.imports.ion_items
print(*sys.modules)
"""


def required(name: str, system: str, machine: str) -> list[Requirement]:
    return [entry for entry in SERVER + SDK if entry.name == name and applies(entry, system, machine)]


@pytest.mark.unit
def test_lock_file_satisfies_every_requirement_on_every_platform() -> None:
    for system, machine in PLATFORMS:
        pins = [pin for pin in PINS if applies(pin, system, machine)]
        locked = {canonicalize_name(pin.name): str(pin.specifier).removeprefix("==") for pin in pins}
        assert len(locked) == len(pins)
        for requirement in SERVER + SDK:
            assert (
                not applies(requirement, system, machine)
                or locked[canonicalize_name(requirement.name)] in requirement.specifier
            )


@pytest.mark.unit
@pytest.mark.parametrize("pin", ["grpcio==1.85.1", "protobuf==7.37.1", "boto3==1.40.61", "botocore==1.40.61"])
def test_requirements_allow_commonly_pinned_versions_of_boto3_grpcio_and_protobuf(pin: str) -> None:
    name, pinned = pin.split("==")
    assert {pinned in requirement.specifier for requirement in required(name, "linux", "x86_64")} == {True}


@pytest.mark.unit
def test_requirements_exclude_versions_without_a_wheel_for_the_platform() -> None:
    assert required("uvloop", "win32", "AMD64") == []
    for name, first_without in (("cbor2", "6.0.0"), ("cryptography", "49.0.0")):
        assert not all(first_without in requirement.specifier for requirement in required(name, "darwin", "x86_64"))
        assert all(first_without in requirement.specifier for requirement in required(name, "darwin", "arm64"))


@pytest.mark.unit
def test_a_missing_wheel_is_reported_with_its_platform() -> None:
    files = [
        "a_b-1.0-cp39-abi3-macosx_10_9_universal2.whl",
        "a_b-1.0-cp311-abi3-manylinux2014_x86_64.manylinux_2_17_x86_64.whl",
        "a_b-1.0-cp313-cp313-manylinux_2_28_aarch64.whl",
        # A glibc that is too new, a free-threaded build, source, and another version.
        "a_b-1.0-cp314-cp314-manylinux_2_34_aarch64.whl",
        "a_b-1.0-cp314-cp314t-manylinux_2_28_aarch64.whl",
        "a_b-1.0.tar.gz",
        "a_b-1.0.1-py3-none-any.whl",
    ]
    listings = {"a-b": "".join(f'<a href="../{name}#sha256=0">' for name in files), "c": "/c-1%212-py3-none-any.whl"}
    pins = [Requirement("a-b==1.0; python_version >= '3.13' and sys_platform != 'win32'"), Requirement("c==1!2")]
    assert list(missing_wheels(pins, listings)) == ["a-b==1.0 has no wheel for Python 3.14 on linux aarch64"]


@pytest.mark.integration
@pytest.mark.slow
def test_bundled_service_models_match_the_locked_botocore_version() -> None:
    if f"botocore=={version('botocore')}" not in map(str, PINS):
        pytest.skip("the installed botocore is not the locked one")
    for service in get_args(Service):
        is_current = (MODELS / f"{service}.json").read_text() == model_text(service)
        assert is_current, "run `python -m scripts.generate_models`"


@pytest.mark.integration
@pytest.mark.slow
def test_amazon_ion_and_numpy_are_imported_lazily() -> None:
    printed = subprocess.check_output([sys.executable, "-c", IMPORT_EVERYTHING], text=True)
    before, after = (set(line.split()) for line in printed.splitlines())
    assert {"cli.transfer.inputs", "services.imports.files", "services.exports.job", "node.process.startup"} <= before
    assert "amazon.ion" in after - before
    assert "numpy" not in after


@pytest.mark.unit
def test_dockerfile_does_not_uninstall_a_required_package() -> None:
    (line,) = [line for line in (ROOT / "deploy" / "Dockerfile").read_text().splitlines() if " uninstall " in line]
    assert [requirement.name for requirement in SERVER if requirement.name in line.split()] == []
