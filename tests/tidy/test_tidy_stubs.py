"""mypy ignores errors in the generated protobuf stubs. Otherwise they would stop mypyc during the image build."""

import tomllib
from pathlib import Path

import pytest

pytestmark = pytest.mark.unit

ROOT = Path(__file__).parents[2]


def test_mypy_ignores_errors_in_every_generated_protobuf_module() -> None:
    overrides = tomllib.loads((ROOT / "pyproject.toml").read_text())["tool"]["mypy"]["overrides"]
    ignored = {module for override in overrides if override.get("ignore_errors") for module in override["module"]}
    assert {f"wire.{proto.stem}_pb2" for proto in ROOT.glob("proto/*.proto")} <= ignored
