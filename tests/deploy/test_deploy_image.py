"""The image's file list and tags, checked without a Docker engine."""

import os
import re
import shutil
import subprocess
import sys
from pathlib import Path
from zipfile import ZipFile

import pytest

from deploy.docker import EngineError
from deploy.image import ROOT, _drop_old_images, check_image, file_problems, source_files

PACKAGES = "/opt/trizone/lib/python3.14/site-packages"


@pytest.fixture
def output(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """The file that a fake `docker` prints. The fake appends its arguments to `calls` in the same directory."""
    (tmp_path / "docker").write_text(f'#!/bin/sh\ncd {tmp_path}\necho "$@" >> calls\ncat output\n')
    (tmp_path / "docker").chmod(0o755)
    monkeypatch.setenv("PATH", f"{tmp_path}:{os.environ['PATH']}")
    return tmp_path / "output"


@pytest.mark.slow
@pytest.mark.rotating("deploy", "pyproject.toml", "scripts/wheel_hook.py")
@pytest.mark.integration
def test_server_wheel_does_not_include_the_offline_dependency_wheels(tmp_path: Path) -> None:
    # Like the image's build context, this copy has no .gitignore that would hide files from hatchling.
    for path in source_files():
        (tmp_path / path).parent.mkdir(parents=True, exist_ok=True)
        shutil.copyfile(ROOT / path, tmp_path / path)
    (tmp_path / "deploy" / "wheelhouse" / "rich-14.0.0-py3-none-any.whl").touch()
    subprocess.run([sys.executable, "-m", "hatchling", "build", "--target", "wheel"], cwd=tmp_path, check=True)
    [wheel] = (tmp_path / "dist").iterdir()
    with ZipFile(wheel) as archive:
        assert file_problems([f"{PACKAGES}/{name}" for name in archive.namelist()]) == []


@pytest.mark.unit
def test_final_images_copy_only_the_install_directory_onto_the_base_image() -> None:
    stages = re.split(r"(?m)^FROM ", (ROOT / "deploy" / "Dockerfile").read_text())
    copies = {stage.splitlines()[0]: re.findall(r"(?m)^(?:COPY|ADD) (.*)", stage) for stage in stages}
    assert copies["${BASE}"] == copies["${BASE} AS single"] == ["--from=build /opt/trizone /opt/trizone"]


@pytest.mark.unit
@pytest.mark.parametrize(
    "path",
    [
        f"{PACKAGES}/trizone_server/deploy/wheelhouse/rich.whl",
        f"{PACKAGES}/trizone_server/deploy/keys/root.key",
        f"{PACKAGES}/trizone_server/deploy/helm/trizone.tgz",
        f"{PACKAGES}/trizone_server/node/.mypy_cache/cache.db",
        f"{PACKAGES}/trizone_server/extensions/native.o",
        f"{PACKAGES}/mypy/main.py",
        "/source/pyproject.toml",
    ],
)
def test_image_check_fails_if_the_image_contains_keys_or_build_leftovers(output: Path, path: str) -> None:
    output.write_text(path)
    with pytest.raises(EngineError, match=f"contains .*, such as {re.escape(path)}$"):
        check_image("trizone:test")


@pytest.mark.unit
def test_image_check_fails_if_the_image_lacks_the_server_package(output: Path) -> None:
    output.write_text(f"/usr/share/python-wheels/pip.whl\n{PACKAGES}/botocore/cacert.pem\n{PACKAGES}/rich/__main__.py")
    with pytest.raises(EngineError, match=r"the image python:3 lacks trizone_server/__main__\.py") as caught:
        check_image("python:3")
    assert "contains" not in str(caught.value)


@pytest.mark.unit
def test_image_cleanup_removes_older_builds_but_keeps_release_tags(output: Path) -> None:
    old, new = "0a" * 8, "0b" * 8
    output.write_text(f"trizone:{old} trizone:{new} trizone:1.0.0 trizone-single:{old} trizone:<none>")
    _drop_old_images("trizone", new)
    assert output.with_name("calls").read_text().splitlines()[1:] == [f"image rm trizone:{old}"]
